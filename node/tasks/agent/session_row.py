"""Session entry for an agent that runs a task here, since the transcript files in the task's home are not watched."""

from __future__ import annotations

from node.base.agents.prompt_text import as_written
from node.base.agents.transcript import one_line
from node.base.messages.tasks import WaitingBody
from node.base.projects.identity import identity_of_roots
from node.sessions.status.summary import SessionBody, SessionState
from node.tasks.state.task import Task


def session_of(task: Task, asked: WaitingBody | None) -> SessionState:
    """Build the session entry of a running agent task.

    Args:
        task: Running task with an agent.
        asked: Oldest request of the agent that waits for a person; None while it works.
    """
    agent_request = task.spec.agent
    assert agent_request is not None, "only agents are sessions"
    since_ms = asked.since_ms if asked else task.started_ms or task.created_ms
    body = SessionBody(
        session=task.text_id,
        agent=agent_request.agent[:16],
        project=task.spec.project or "-",
        cwd=None,
        branch=None,
        model=one_line(agent_request.model, 64) or None,
        title=one_line(task.spec.step.label if task.spec.step else as_written(agent_request.prompt), 120),
        status="needs_you" if asked else "working",
        since_ms=since_ms,
        waiting_for=one_line(asked.command, 240) if asked else None,
        input=None,
        output=None,
        cache_read=None,
        cache_write=None,
        cost_micro=None,
        context_pct=None,
        limit=None,
        health=(),
        task=task.text_id,
        last_active_ms=since_ms,
        source="task",
        repository=identity_of_roots(task.spec.repository),
    )
    return SessionState(body, alive=True, source="task")

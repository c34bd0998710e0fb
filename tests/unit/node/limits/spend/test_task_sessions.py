"""The agents of tasks, as they are shown among the sessions."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

from node.base.agents.pricing import PRICES
from node.base.messages.agents import AgentSpec
from node.limits.spend.task_meter import TaskWatch
from node.limits.spend.task_sessions import TaskSessions
from node.sessions.transcripts.transcript_state import TranscriptState
from node.tasks.agent.session_row import session_of
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.worker import open_worker


async def test_the_title_and_the_model_of_a_tasks_session_have_no_secret(tmp_path: Path) -> None:
    with open_worker(tmp_path) as worker:
        agent = AgentSpec("claude", f"Log in with password={CANARY}")
        task = await worker.record(worker.task(state="running", agent=agent), started_ms=1)
        sessions = TaskSessions(worker.context, SimpleNamespace(prices=SimpleNamespace(table=PRICES)), None)
        [found] = sessions.find(task.text_id)
        assert ("Log in" in found.known.title, CANARY in found.known.title) == (True, False)

        read = SimpleNamespace(helper=False, last_ms=1, state=TranscriptState(model=f"small?token={CANARY}"))
        sessions._running[task.text_id] = TaskWatch(task, "claude", "", positions={"main": read})
        model = sessions.with_usage(session_of(task, None)).body.model
        assert ("small" in model, CANARY in model) == (True, False)

"""The agents of this machine's tasks as sessions: their conversations, and the figures in their rows."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

import trio

from hive.redaction.redact import redact
from node.base.agents.pricing import cost_of
from node.base.agents.prompt_text import as_written
from node.base.agents.transcript import one_line
from node.base.messages.sessions import KnownSession
from node.limits.spend.ledger import FleetLedger
from node.limits.spend.task_meter import TaskWatch
from node.sessions.status.summary import SessionState, context_pct, usage_fields
from node.sessions.transcripts.confined import confined
from node.sessions.transcripts.sandbox_home import SandboxSession
from node.sessions.watcher import Watcher
from node.tasks.agent.conversations import CONVERSATION_FILE, SESSION_FILES, earlier_tasks
from node.tasks.agent.session_row import session_of
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key, Task

PERIOD_S = 2.0
"""Seconds between two readings of a running task's transcripts for its row."""


@dataclass(slots=True)
class TaskSessions:
    """Shows the agents of tasks. It books nothing: the ledger has their use under the task."""

    context: TaskContext
    ledger: FleetLedger
    watcher: Watcher
    _running: dict[str, TaskWatch] = field(default_factory=dict)

    def _shows_text(self, task: Task) -> bool:
        """The values of variables are masked in a task's output, but not in its transcript, which follow-ups repeat."""
        chain = [task, *earlier_tasks(self.context, task)]
        if (first := chain[-1].spec.agent) is None or first.continues is not None:
            return False  # An earlier task was removed, and may have had variables.
        return self.context.is_mine(task.key.requester) and not any(one.spec.env for one in chain)

    def find(self, prefix: str) -> list[SandboxSession]:
        """List the last attempt of the owner's tasks whose id has a prefix; without one, of the newest tasks."""
        store, found = self.context.store, {}
        for task in sorted(store.find(prefix) if prefix else store.recent(0), key=lambda task: task.key.attempt):
            if task.key.side == WORKED and task.started_ms and self.context.is_mine(task.key.requester):
                found[task.text_id] = task
        return [self._session(task, task.spec.agent.prompt) for task in found.values() if task.spec.agent]

    def _session(self, task: Task, prompt: str) -> SandboxSession:
        body, folder = session_of(task, None).body, self.context.folder_of(task.key)
        title = one_line(redact(task.spec.step.label if task.spec.step else as_written(prompt)[:500]), 120)
        last_ms = task.ended_ms or self.context.now_ms()
        known = KnownSession(body.agent, body.session, task.spec.project or None, title, last_ms, body.repository)
        session = SandboxSession(known, prompt=prompt, since_ms=task.created_ms)
        if not self._shows_text(task):
            return session
        home = folder / (SESSION_FILES if task.final else "home")
        return replace(session, home=home, copy=confined(folder, CONVERSATION_FILE))

    async def follow(self, key: Key) -> None:
        """Keep the row of a task current until the task has ended."""
        task = self.context.store.get(key)
        if task is None or task.spec.agent is None or task.final:
            return
        watch = self._running[task.text_id] = TaskWatch(task, task.spec.agent.agent, task.spec.agent.model)
        try:
            while (now := self.context.store.get(key)) is not None and not now.final:
                before = watch.positions
                watch.tally.take(await trio.to_thread.run_sync(watch.read_transcripts, self.context.folder_of(key)))
                if watch.positions != before:
                    self.watcher.announce()
                await trio.sleep(PERIOD_S)
        finally:
            if self._running.get(task.text_id) is watch:  # Else the next attempt has begun.
                del self._running[task.text_id]

    def with_usage(self, state: SessionState) -> SessionState:
        """Add model, tokens, cost and last words to the row of a task."""
        watch, prices = self._running.get(state.body.session), self.ledger.prices.table
        own = [one for one in watch.positions.values() if not one.helper] if watch else []
        if watch is None or not own:
            return state
        seen, totals = max(own, key=lambda one: one.last_ms).state, watch.tally.totals(None, watch.model)
        usage = usage_fields(seen, totals, cost_of(totals, prices, seen.costs), redact)
        usage["model"] = usage["model"] or state.body.model
        words = seen.last_words if self._shows_text(watch.task) else None
        body = replace(state.body, **usage, context_pct=context_pct(seen, prices), last_words=words)
        return replace(state, body=body)

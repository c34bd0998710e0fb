"""Copies pauses and reached limits to the gates of delegated tasks and sandboxed terminals, which see no file of the
home.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any

from node.base.agents.catalog import GATE
from node.hooks.gate.compiled import read_compiled
from node.hooks.gate.pauses import EVERY_SESSION, LIMITS, PAUSES
from node.limits.budgets.limit_lines import Subject
from node.limits.pauses import Pauses, store_brakes
from node.sessions.status.summary import SessionState
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key, Task
from node.terminals.host.sandboxed_agent import HOOKS_FOLDER
from node.terminals.service import Terminals


def subject_of(task: Task) -> Subject:
    """Return a task of an agent as a subject of limits."""
    assert task.spec.agent is not None
    return Subject(task.spec.agent.agent, task.text_id, task.spec.project or None, task=True)


class Sandboxes:
    """The gates that are not the home's. Its methods that write raise ``OurFault``."""

    def __init__(
        self, context: TaskContext, terminals: Terminals, pauses: Pauses, sessions: Callable[[], list[SessionState]]
    ) -> None:
        self._sessions = sessions
        self._context, self._terminals, self._pauses = context, terminals, pauses
        self._running: set[tuple[str, Key]] = set()
        self._limits: dict[Key, tuple[list[str], list[str]]] = {}
        self._copied: dict[str, dict[str, Any]] = {}

    def tasks(self) -> list[Task]:
        """List the tasks of agents that run here."""
        found = [
            task for task in self._context.store.live(WORKED) if task.state == "running" and task.spec.agent is not None
        ]
        running = {(self._gate_of(task), task.key) for task in found}
        for gate, _ in self._running - running:  # The next task of a workspace has the same gate.
            self._copied.pop(gate, None)
        self._running = running
        self._limits = {task.key: self._limits[task.key] for task in found if task.key in self._limits}
        return found

    def waiting(self) -> list[Task]:
        """List the tasks of agents that wait for their start here."""
        return [
            task
            for task in self._context.store.live(WORKED)
            if task.state == "accepted" and task.spec.agent is not None
        ]

    def is_asking(self, task: Task) -> bool:
        """Return whether a call of a task waits for a person."""
        return any(
            state.body.session == task.text_id and state.body.status == "needs_you" for state in self._sessions()
        )

    def _gate_of(self, task: Task) -> str:
        return f"{self._context.folder_of(task.key)}/home/{GATE}/gate"

    def first_limits(self, task: Task) -> tuple[list[str], list[str]]:
        """Return the limit lines with which a task began: those of this machine, and those of its tree."""
        if task.key not in self._limits:
            if (compiled := read_compiled(self._gate_of(task))) is None:
                return [], []
            of_tree = [rule["text"] for rule in (compiled["tree"] or {}).get("rules", ()) if rule["action"] == "limit"]
            self._limits[task.key] = [rule["text"] for rule in compiled.get("limits", ())], of_tree
        return self._limits[task.key]

    def has_count(self, task: Task) -> bool:
        """Return whether a task's gate has a file of limits."""
        return os.path.lexists(f"{self._gate_of(task)}/{LIMITS}")

    def write_count(self, task: Task, fields: dict[str, Any]) -> None:
        """Give a task's hook its count."""
        if os.path.isdir(gate := self._gate_of(task)):
            store_brakes(gate, LIMITS, fields, durable=False)

    def is_sandboxed(self, session: str) -> bool:
        """Return whether a session is that of a sandboxed terminal."""
        return any(one.sandboxed and one.session == session for one in self._terminals.local())

    def copy_pauses(self) -> None:
        """Bring the pauses in all these gates up to date."""
        wanted = {self._gate_of(task): self._pauses.of(*subject_of(task)[:2]) for task in self.tasks()}
        for one in self._terminals.local():
            if one.alive and one.sandboxed:
                wanted[f"{self._terminals.folder(one.id)}/{HOOKS_FOLDER}/gate"] = self._pauses.of(
                    one.agent, one.session
                )
        self._copied = {gate: pauses for gate, pauses in self._copied.items() if gate in wanted}
        for gate, pauses in wanted.items():
            if self._copied.get(gate) != pauses and os.path.isdir(gate):
                # A power cut ends the sandbox too, and each start copies the pauses again.
                store_brakes(gate, PAUSES, {EVERY_SESSION: pauses} if pauses else {}, durable=False)
                self._copied[gate] = pauses

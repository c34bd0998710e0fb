"""Copies rules, pauses and reached limits to the gates of delegated tasks and sandboxed terminals, which see no file of
the home. All other agents read the home's own gate.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any

from mesh.base.errors import MeshError
from node.base.agents.catalog import GATE
from node.base.agents.registry import names_with
from node.hooks.gate.compiled import read_compiled
from node.hooks.gate.pauses import EVERY_SESSION, LIMITS, PAUSES
from node.limits.budgets.limit_lines import Subject
from node.limits.pauses import Pauses, store_brakes
from node.sessions.status.summary import SessionState
from node.tasks.agent.task_gate import with_present_rules
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key, Task
from node.terminals.host.sandboxed_agent import HOOKS_FOLDER
from node.terminals.service import Terminals


def subject_of(task: Task) -> Subject:
    """Return a task of an agent as a subject of limits."""
    assert task.spec.agent is not None
    return Subject(task.spec.agent.agent, task.text_id, task.spec.project or None, task=True)


class Sandboxes:
    """The gates that are not the home's. Its methods that write counts and pauses raise ``OurFault``.

    Attributes:
        outdated: For each task or terminal that lacks the present rules, by its id, the cause.
    """

    def __init__(
        self, context: TaskContext, terminals: Terminals, pauses: Pauses, sessions: Callable[[], list[SessionState]]
    ) -> None:
        self._sessions = sessions
        self._context, self._terminals, self._pauses = context, terminals, pauses
        self._running: set[tuple[str, Key]] = set()
        self.outdated: dict[str, str] = {}
        self._limits: dict[Key, list[str]] = {}
        self._reached: dict[str, list[dict[str, Any]]] = {}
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
        inner = f"home/{GATE}" if task.spec.terminal is None else HOOKS_FOLDER
        return f"{self._context.folder_of(task.key)}/{inner}/gate"

    def _terminal_gates(self) -> dict[str, Subject]:
        return {
            self._gate_of(self._terminals.task(one.id)): Subject(one.agent, one.session, one.project or None)
            for one in self._terminals.local()
            if one.alive and one.sandboxed
        }

    def copy_rules(self) -> None:
        """Give this machine's present lines to all these gates, also those of agents that are about to start."""
        store, outdated = self._context.store, {}
        tasks = [task for task in store.live(WORKED) if task.spec.agent is not None]
        tasks += [self._terminals.task(one.id) for one in self._terminals.local() if one.sandboxed]
        for task in (task for task in tasks if task.state in ("starting", "running")):
            gate = self._gate_of(task)
            # A gate that is made later gets the rules of that moment, and a damaged one lets no call pass.
            if (compiled := read_compiled(gate)) is None:
                if task.spec.cluster and task.state == "running":
                    outdated[task.text_id] = "its folder in the cluster cannot be read"
                continue
            try:
                if (present := with_present_rules(self._context, task, compiled)) != compiled:
                    # Each start of the node copies them again.
                    store_brakes(gate, "rules.json", present, durable=False)
            except MeshError as fault:
                outdated[task.text_id] = fault.message
        self.outdated = outdated

    def without_gate(self) -> list[str]:
        """List the short ids of the tasks of ``run`` whose command is an agent. Their home has no hooks, unless it is
        the user's own.
        """
        return [
            task.text_id[:12]
            for task in self._context.store.live(WORKED)
            if task.state == "running"
            and task.spec.agent is None
            and not task.spec.access.as_me
            and any(os.fsdecode(os.path.basename(word)) in names_with("hook") for word in task.spec.argv[:1])
        ]

    def tree_limits(self, task: Task) -> list[str]:
        """Return the limit lines that a task's tree had at its start."""
        if task.key not in self._limits:
            if (compiled := read_compiled(self._gate_of(task))) is None:
                return []
            of_tree = (compiled["tree"] or {}).get("rules", ())
            self._limits[task.key] = [rule["text"] for rule in of_tree if rule["action"] == "limit"]
        return self._limits[task.key]

    def has_count(self, task: Task) -> bool:
        """Return whether a task's gate has a file of limits."""
        return os.path.lexists(f"{self._gate_of(task)}/{LIMITS}")

    def write_count(self, task: Task, fields: dict[str, Any]) -> None:
        """Give a task's hook its count."""
        if os.path.isdir(gate := self._gate_of(task)):
            store_brakes(gate, LIMITS, fields, durable=False)

    def copy_reached(self, reached_of: Callable[[Subject], list[dict[str, Any]]]) -> None:
        """Give each sandboxed terminal its reached limits, by which its hook refuses prompts."""
        gates = self._terminal_gates()
        self._reached = {gate: reached for gate, reached in self._reached.items() if gate in gates}
        for gate, subject in gates.items():
            if self._reached.get(gate) != (reached := reached_of(subject)) and os.path.isdir(gate):
                store_brakes(gate, LIMITS, {"reached": reached} if reached else {}, durable=False)
                self._reached[gate] = reached

    def copy_pauses(self) -> None:
        """Bring the pauses in all these gates up to date."""
        wanted = {self._gate_of(task): self._pauses.of(*subject_of(task)[:2]) for task in self.tasks()}
        wanted |= {gate: self._pauses.of(one.agent, one.session) for gate, one in self._terminal_gates().items()}
        self._copied = {gate: pauses for gate, pauses in self._copied.items() if gate in wanted}
        for gate, pauses in wanted.items():
            if self._copied.get(gate) != pauses and os.path.isdir(gate):
                # A power cut ends the sandbox too, and each start copies the pauses again.
                store_brakes(gate, PAUSES, {EVERY_SESSION: pauses} if pauses else {}, durable=False)
                self._copied[gate] = pauses

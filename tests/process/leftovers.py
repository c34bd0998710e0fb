"""Fails the test that leaves something in a shared fleet, instead of a later test that meets it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from node.tasks.state.task import FINAL
from tests.process.coordination import operate
from tests.process.nodes import Node, until
from tests.process.settle import settle
from tests.support.queue.time_out import TimedOut

END_S = 30.0
"""Time in which what a test has ended must be gone. A node notices the end of an agent only after some seconds."""
TIMED_OFFER = "Let a model find what you keep telling your agents"
"""A node makes this offer by its own timer once it knows enough sessions, so no single test has left it."""


def list_open(nodes: Sequence[Node]) -> dict[str, str]:
    """Describe the running sessions, unfinished tasks and inbox items of some machines, by their ids."""
    settle(nodes)
    found = {}
    for node in nodes:
        for row in operate(node, "fleet", own=True, without_git=True):
            if row["status"] not in ("ended", "unknown"):
                found[row["session"]] = f"a session on {row['name']} that is {row['status']}"
        for task in operate(node, "tasks"):
            if task["state"] not in FINAL:
                found[task["task"]] = f"a task on {task['name']} that is {task['state']}"
        for item in operate(node, "inbox"):
            if not item["what"].startswith(TIMED_OFFER):
                found[item["id"]] = f"an item on {item['name']}: {item['what']}"
    return found


@dataclass(frozen=True)
class SharedFleet:
    """Nodes that several tests use. An autouse fixture ``shared_fleet`` returns this, and each test is then checked.

    Attributes:
        end_sessions: Ends the sessions that the fixtures have started for a test.
    """

    nodes: Sequence[Node]
    end_sessions: Callable[[], None] = lambda: None

    @contextmanager
    def leaving_nothing(self) -> Iterator[None]:
        """Fail if a block leaves a session, task or item. What an earlier block has left does not count again."""
        before = list_open(self.nodes)
        try:
            yield
        finally:
            self.end_sessions()

        def left() -> list[str]:
            return [what for id_, what in list_open(self.nodes).items() if id_ not in before]

        try:
            until("the test has left nothing", lambda: not left(), END_S)
        except TimedOut as error:
            error.add_note("\n".join(left()))
            raise

"""Signals from the task code to the keeper of the disk budget, which stands above it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from functools import partial

import trio

from mesh.base.names import NodeId
from mesh.base.recent import put_newest
from node.base.git.repository import Repository
from node.base.messages.output import LeftOutput
from node.base.operations.caller import CallingAgent
from node.base.wakeup import Wakeup
from node.tasks.state.task import Key, Task

_CHECKED_MAX = 1_024


@dataclass(slots=True)
class SpaceSignals:
    """The state that the task code shares with :class:`node.tasks.space.keeper.SpaceKeeper`.

    Attributes:
        changed: Set when something may have been stored.
        is_urgent: The next check must not wait for its usual pause.
        make_room: Checks the budget now, and returns when all that can go is deleted.
        forecast: Adds to the report of a task what the budget will do to its output.
        untold: Set when a notice of deleted output waits to be sent.
        declined: Set when the deletion of declined files must be tried again.
        drop_declined: Carries out a no in a clone, which may name some paths, and returns notes.
        checked: The tasks whose files were chosen or checked after the last no. A no replaces this table.
        news: A sentence about deleted output, for the user of the next task.
        removable: On a full disk, what only a person deletes, each with its size and the command.
        sessions: The agents here that have a workspace, by its worker and its ``caller``.
        new_session: Set when that table gets an entry.
        ended_callers: The ``caller`` of each workspace here whose session has ended, until it is given up.
    """

    changed: Wakeup = field(default_factory=Wakeup)
    is_urgent: bool = False
    make_room: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
    forecast: Callable[[Task, LeftOutput], Awaitable[LeftOutput]] | None = None
    untold: Wakeup = field(default_factory=Wakeup)
    declined: Wakeup = field(default_factory=Wakeup)
    drop_declined: Callable[[Repository, Collection[str]], Awaitable[list[str]]] | None = None
    checked: dict[Key, None] = field(default_factory=dict)
    news: str = ""
    removable: list[tuple[str, str]] = field(default_factory=list)
    sessions: dict[tuple[NodeId, bytes], CallingAgent] = field(default_factory=dict)
    new_session: Wakeup = field(default_factory=Wakeup)
    ended_callers: set[str] = field(default_factory=set)

    def note_change(self, *, is_urgent: bool = False) -> None:
        """Ask for a check of the budget."""
        self.is_urgent |= is_urgent
        self.changed.set()

    def begin_check(self, key: Key) -> Callable[[], None]:
        """Return the function that marks a task as checked, which counts unless a no comes first."""
        return partial(put_newest, self.checked, key, None, _CHECKED_MAX)

    def ways_to_free(self) -> str:
        """Return the end of a refusal for a full disk."""
        return "".join(f"; {found}, for the largest: {command}" for found, command in self.removable)

    def take_news(self) -> str:
        """Return the news once."""
        news = self.news
        self.news = ""
        return news


def caller_name(requester: NodeId, caller: bytes) -> str:
    """Name the agent's session that a workspace belongs to; empty for a person."""
    return (requester + caller).hex() if caller else ""

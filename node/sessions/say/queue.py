"""Durable queue of the messages for this machine's sessions.

A message is on disk before it is acknowledged, and is deleted after the agent has it. So none is lost, and one can
arrive twice only if the node is killed between these two. If the sender has chosen its id, its outcome stays: the
sender can ask for it after any outage, and a repeat is not taken.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import takewhile

import trio

from mesh.base.db import Connection, Database
from mesh.base.errors import Refused
from node.base.journal.journal import Journal
from node.base.messages.say import CHOSEN_ID_CHARS, QUEUED_MAX, TEXT_BYTES_MAX
from node.base.system.build import IS_TRIAL
from node.base.wakeup import Wakeup
from node.sessions.delivery.service import Key
from node.sessions.say import store
from node.sessions.say.store import Message, Outcome

SESSION_QUEUED_MAX = 10
"""Messages that wait for one session; a further one is refused."""


@dataclass(slots=True, eq=False)
class Entry:
    """A message in the queue.

    Attributes:
        state: As in :class:`node.base.messages.say.MessageState`.
        reason: Cause of its drop, or of the failure of its last delivery.
        taken: It is being delivered or dropped, so nothing else may take it.
        way: As in :class:`node.base.messages.say.MessageState`; empty until that is settled.
        steers: It was handed to a running turn.
        stored_state: The state that the disk has.
    """

    message: Message
    state: str = "queued"
    reason: str = ""
    taken: bool = False
    way: str = ""
    steers: bool = False
    stored_state: str = "queued"


def _store_end(message: Message, state: str, reason: str, way: str, connection: Connection) -> None:
    store.delete(message, connection)
    if len(message.id) == CHOSEN_ID_CHARS:
        outcome = Outcome(message.id, message.agent, message.session, message.at_ms, state, reason, way)
        store.put_outcome(outcome, connection)
        store.prune_outcomes(message.at_ms, connection)


def _restored(outcome: Outcome) -> Entry:
    message = Message(outcome.id, outcome.agent, outcome.session, "", "", None, "", outcome.at_ms)
    if outcome.state == "handed":  # Only its text could tell when it is read.
        return Entry(message, "unknown", "it was delivered, but the agent may not have read it", way=outcome.way)
    return Entry(message, outcome.state, outcome.reason, way=outcome.way)


class MessageQueue:
    """The queue; its methods that write raise ``StorageFull``, ``Damaged`` or ``OurFault``.

    Attributes:
        changed: Set at each change.
    """

    def __init__(self, database: Database, journal: Journal) -> None:
        self._database = database
        self._journal = journal
        # If an update is taken back, so is this database, and what the trial has delivered would arrive again.
        self._entries = [] if IS_TRIAL else [Entry(message) for message in store.read_all(database.reader)]
        self._ended: deque[Entry] = deque(maxlen=QUEUED_MAX)
        self._writing = trio.Lock()
        self.changed = Wakeup()

    def notify(self) -> None:
        """Wake all that wait for a change."""
        self.changed.set()

    def waiting(self, key: Key | None = None) -> list[Entry]:
        """List the messages that wait, for one session or for all, oldest first."""
        return [entry for entry in self._entries if entry.state == "queued" and key in (None, entry.message.key)]

    def handed(self) -> list[Entry]:
        """List the last messages that agents have, but whose arrival was not seen."""
        return [entry for entry in (*self._ended, *self._entries) if entry.state == "handed"]

    def find(self, message: str) -> Entry | None:
        """Return a message by its id, if it waits, is one of the last that have ended, or has a stored outcome."""
        for entry in (*self._entries, *self._ended):
            if entry.message.id == message:
                return entry
        outcome = store.read_outcome(self._database.reader, message)
        return _restored(outcome) if outcome else None

    async def add(self, message: Message) -> Entry:
        """Add a message, unless its id is known; returns once it is on disk.

        Raises:
            Refused: Too many wait.
        """
        async with self._writing:
            if known := self.find(message.id):
                return known
            for key, most, where in (
                (message.key, SESSION_QUEUED_MAX, "for this session"),
                (None, QUEUED_MAX, "on its machine"),
            ):
                if len(self.waiting(key)) >= most:
                    raise Refused(f"{most} messages already wait {where}; see `hivemesh say list`", reason="limit")
            with trio.CancelScope(shield=True):
                await self._database.write(partial(store.insert, message))
            entry = Entry(message)
            self._entries.append(entry)
            self.settle(entry, "queued")
            self._record(entry)
        return entry

    def take(self, key: Key, fits: Callable[[Entry], bool]) -> list[Entry]:
        """Take a session's oldest messages for one delivery, up to the first that does not fit it; none while another
        delivery is under way, which keeps the order.
        """
        waiting, room = self.waiting(key), TEXT_BYTES_MAX
        if any(entry.taken for entry in waiting):
            return []
        for entry in takewhile(fits, waiting):
            room -= len(entry.message.text.encode())
            entry.taken = room >= 0
        return [entry for entry in waiting if entry.taken]

    def settle(self, entry: Entry, state: str, reason: str = "") -> None:
        """End a message, or put it back with ``queued``; :meth:`flush` makes an end durable."""
        entry.state, entry.reason, entry.taken = state, reason, False
        if state != "queued":
            self._record(entry)
        self.notify()

    async def drop(self, message: str, reason: str) -> Entry:
        """Delete a waiting message by its id; returns once that is on disk.

        Raises:
            Refused: It no longer waits.
        """
        entry = next((entry for entry in self.waiting() if entry.message.id == message and not entry.taken), None)
        if entry is None:
            raise Refused("too late: this message no longer waits", reason="too_late")
        entry.taken, outcome = True, ("queued", entry.reason)
        try:
            with trio.CancelScope(shield=True):
                await self._database.write(partial(_store_end, entry.message, "dropped", reason, entry.way))
            outcome = ("dropped", reason)
        finally:
            self.settle(entry, *outcome)
        return entry

    async def rule_out(self, message: str, now_ms: int) -> Entry | None:
        """Count a message that has not arrived as dropped, since it may still be on its way; None if it has arrived."""
        async with self._writing:
            if self.find(message):
                return None
            unseen = Message(message, "-", "-", "", "", None, "", now_ms)
            with trio.CancelScope(shield=True):
                await self._database.write(partial(_store_end, unseen, "dropped", "it did not arrive", ""))
        return self.find(message)

    async def _flush_end(self, entry: Entry) -> None:
        state = entry.state
        await self._database.write(partial(_store_end, entry.message, state, entry.reason, entry.way))
        entry.stored_state = state

    async def flush(self) -> None:
        """Delete the messages that have ended, and store those again that an agent has given back."""
        async with self._writing:
            for entry in [entry for entry in self._entries if entry.state != "queued"]:
                await self._flush_end(entry)
                self._entries.remove(entry)
                self._ended.append(entry)
            for entry in [entry for entry in self._ended if entry.state not in ("queued", entry.stored_state)]:
                await self._flush_end(entry)
            for entry in [entry for entry in reversed(self._ended) if entry.state == "queued"]:
                with trio.CancelScope(shield=True):
                    await self._database.write(partial(store.insert, entry.message))
                self._ended.remove(entry)
                self._entries.insert(0, entry)
                self.notify()

    def _record(self, entry: Entry) -> None:
        one = entry.message
        fields = {"agent": one.agent, "session": one.session, "project": one.project, "by": one.sender_name}
        self._journal.record(f"say.{entry.state}", message=one.id, reason=entry.reason or None, **fields)

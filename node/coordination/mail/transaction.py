"""One transaction on ``mail.db``: each change of a message is committed together with the post and the news that it
causes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from mesh.base.db import Connection
from mesh.base.errors import Refused, Usage
from node.coordination.mail import state, store
from node.coordination.mail.message import ENDS, INTERRUPTS, Message
from node.coordination.roles.proven_caller import Party

UNREAD_MAX = 500
"""Unread messages for one role or session, at the sender and at the reader; a further one is refused, unless it is a
person's interrupt.
"""
RATE_MAX = 60
"""Messages of one session in a minute; a further one is refused."""
STORED_MAX = 50_000
"""Messages on one machine; the oldest that have ended are deleted, and without such ones a further message is refused.
"""
STEP_MAX = 100
"""Messages that one transaction routes or ends; the others follow in the next."""

Change = tuple[Message | None, Message]


@dataclass(slots=True)
class Transaction:
    """The changes of one transaction.

    Attributes:
        me: This machine, by its first key.
        node: The sender of notices.
        changes: Each message before and after.
        deleted: Messages that were deleted.
    """

    connection: Connection
    me: str
    node: Party
    now_ms: int
    changes: list[Change] = field(default_factory=list)
    deleted: list[Message] = field(default_factory=list)

    def add(self, message: Message, whole: bytes = b"") -> Message:
        """Store a new message of this machine, or return the one that it repeats.

        Raises:
            Refused: A limit is reached.
        """
        if known := store.get(self.connection, message.id) or (
            message.dedupe and store.unread_with_key(self.connection, message)
        ):
            return known
        if (
            message.sender.session
            and store.count_sent(self.connection, message.sender, self.now_ms - 60_000, self.now_ms + 60_000)
            >= RATE_MAX
        ):
            raise Refused(
                f"this session has sent {RATE_MAX} messages within a minute",
                reason="rate",
                hint="wait a minute, and put several things into one message",
            )
        if full := self._why_full(message):
            raise Refused(full, reason="limit", hint="see hivemesh mail --peek")
        message = self._put(None, message)
        if whole:
            store.put_text(self.connection, message.id, whole)
        return message

    def _why_full(self, message: Message) -> str:
        if message.kind in INTERRUPTS and not message.sender.session:
            return ""
        if store.count_unread(self.connection, message.to) >= UNREAD_MAX:
            return f"{UNREAD_MAX} unread messages already wait for {message.to}"
        return "" if self._make_room() else f"{STORED_MAX} messages already wait on {self.node.name}"

    def _make_room(self) -> bool:
        if store.count(self.connection) < STORED_MAX:
            return True
        for message in (closed := store.oldest_closed(self.connection, STEP_MAX)):
            self._delete(message)
        return bool(closed)

    def change(self, id_: str, apply: Callable[[Message], Message]) -> Message:
        """Change a message by a function of :mod:`node.coordination.mail.state`.

        Raises:
            Usage: It has been deleted.
        """
        if (old := store.get(self.connection, id_)) is None:
            raise Usage(f"no message {id_}", hint="see hivemesh mail --peek")
        return self._put(old, apply(old))

    def _put(self, old: Message | None, new: Message, *, reporter: str = "") -> Message:
        if new == old:
            return new
        if new.home != self.me:
            store.put(self.connection, new, self.me)
            if old is not None and state.is_ahead(new, old):
                store.enqueue(self.connection, new.home, new)
        else:
            new = self._put_at_home(old, new, reporter)
        if old is not None and old.taken_ms and not new.taken_ms:
            store.delete_views(self.connection, new.id)
        self.changes.append((old, new))
        if old is not None and new.home == self.me and new.state != old.state:
            news = state.news_of(new, self.node, self.now_ms)
            if news is not None and store.get(self.connection, news.id) is None:
                self._put(None, news)
        return new

    def _put_at_home(self, old: Message | None, new: Message, reporter: str) -> Message:
        if new.state in ENDS:
            new = replace(new, places=())
        elif self.me in new.places and not new.any:
            new = state.arrive(new, self.now_ms)
        new = replace(new, version=old.version + 1 if old else 1)
        store.put(self.connection, new, self.me)
        if old is None or _decided(old) != _decided(new):
            for machine in {*(old.places if old else ()), *new.places} - {self.me, reporter}:
                store.enqueue(self.connection, machine, new)
        return new

    def receive_original(self, original: Message, whole: bytes, *, has_reader: bool) -> None:
        """Store or update the copy of another machine's message, however often and in whichever order its versions
        come.

        Args:
            original: With deadlines by this machine's clock.
            whole: The text of a long message.
            has_reader: A session here could take it, if it is ``--any`` work.
        """
        old = store.get(self.connection, original.id)
        if (old is None and not store.is_offered(original, self.me)) or (old is not None and old.home != original.home):
            return
        new = state.tick(state.merge_original(old, original) if old else original, self.now_ms)
        if old is None and (full := self._why_full(original)):
            if not self._make_room():
                raise Refused(full, reason="limit")
            new, whole = state.end(replace(new, text=""), "refused", full, self.now_ms), b""
        if store.is_offered(new, self.me) and (has_reader or not new.any):
            new = state.arrive(new, self.now_ms)
        if new != old:
            store.put(self.connection, new, self.me)
            self.changes.append((old, new))
            if old is not None and (old.taken_ms or old.attempt != new.attempt) and not new.taken_ms:
                store.delete_views(self.connection, new.id)
        if whole:
            store.put_text(self.connection, new.id, whole)
        # A first report also lets the home correct an original that came late.
        if old is None or state.is_ahead(new, original):
            store.enqueue(self.connection, new.home, new)

    def receive_report(self, report: state.Report, machine: str) -> None:
        """Apply the state of a copy, and correct a machine that still offers a message, or whose result
        came too late.
        """
        old = store.get(self.connection, report.id)
        if old is None or old.home != self.me or old.held:
            return
        new = state.merge_report(old, report, machine)
        new = self._put(old, new, reporter=machine if report.state == new.state else "")
        if (report.state == "done" and report.attempt != new.attempt) or (
            report.state not in ENDS and machine not in new.places
        ):
            store.enqueue(self.connection, machine, new)

    def route(self, route: str, places: tuple[str, ...], project: str) -> bool:
        """Send some messages of a group to other places; returns whether there may be more."""
        for message in (found := store.on_route(self.connection, route, STEP_MAX)):
            self._put(message, state.place(message, places, project))
        return len(found) == STEP_MAX

    def tick(self) -> None:
        """Make some of the changes whose time has come."""
        for message in store.due(self.connection, self.now_ms, STEP_MAX):
            if (new := state.tick(message, self.now_ms)) == message:
                self._delete(message)
            else:
                self._put(message, new)

    def _delete(self, message: Message) -> None:
        store.delete(self.connection, message.id)
        self.deleted.append(message)


def _decided(message: Message) -> tuple[object, ...]:
    """Return the fields that copies must learn from the home."""
    return (
        message.places,
        message.project,
        message.attempt,
        message.taken_ms,
        message.taken_until_ms,
        message.state in ENDS,
        store.is_new(message),
    )

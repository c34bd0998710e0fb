"""The open ``mail.db``: runs transactions, and tells the journal and the observers what they changed."""

from __future__ import annotations

import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Concatenate, ParamSpec, TypeVar

import trio

from mesh.base.db import Connection, Database
from node.base.journal.journal import Journal
from node.base.supervisor import contained
from node.base.wakeup import Wakeup
from node.coordination.mail import store
from node.coordination.mail.message import ENDS, Message
from node.coordination.mail.transaction import Transaction
from node.coordination.roles.proven_caller import Party

P = ParamSpec("P")
T = TypeVar("T")

_log = logging.getLogger(__name__)


class MailDatabase:
    """Its methods raise ``StorageFull``, ``Damaged`` or ``OurFault``.

    Attributes:
        me: This machine, by its first key.
        on_arrival: Called with each message that this machine newly offers.
        on_change: Called with each message that has changed.
        after_commit: The same for those who store something; the write returns after them.
        changed: Set, and replaced, after the next transaction.
    """

    def __init__(
        self,
        database: Database,
        folder: Path,
        me: str,
        node: Callable[[], Party],
        now_ms: Callable[[], int],
        journal: Journal,
    ) -> None:
        self._database, self._folder, self._journal = database, folder, journal
        self.me, self.node, self.now_ms = me, node, now_ms
        self.on_arrival: list[Callable[[Message], None]] = []
        self.on_change: list[Callable[[Message], None]] = []
        self.after_commit: list[Callable[[Message], Awaitable[None]]] = []
        self.changed = Wakeup()

    def read(self, statement: Callable[Concatenate[Connection, P], T], *args: P.args, **options: P.kwargs) -> T:
        """Run a statement of :mod:`node.coordination.mail.store` that reads."""
        return self._database.read(statement, *args, **options)

    async def write(self, work: Callable[[Transaction], T]) -> T:
        """Run a transaction in a thread; once begun, it is not cancelled."""
        node, now_ms = self.node(), self.now_ms()

        def run(connection: Connection) -> tuple[Transaction, T]:
            transaction = Transaction(connection, self.me, node, now_ms)
            return transaction, work(transaction)

        with trio.CancelScope(shield=True):
            transaction, result = await self._database.write(run)
        for message in transaction.deleted:
            if message.size:
                with suppress(OSError):
                    self._path_of(message).unlink()
        for old, new in transaction.changes:
            self._record(old, new)
            is_arrival = self._is_waiting(new) and not (old and self._is_waiting(old) and old.project == new.project)
            for observe in (*(self.on_arrival if is_arrival else ()), *self.on_change):
                with contained("mail"):
                    observe(new)
        self.announce()
        for _, new in transaction.changes:
            for follow in self.after_commit:
                with contained("mail"), trio.CancelScope(shield=True):
                    await follow(new)
        return result

    def announce(self) -> None:
        """Wake all that wait for a change."""
        self.changed.set()

    def _is_waiting(self, message: Message) -> bool:
        return store.is_offered(message, self.me) and store.is_new(message)

    def _record(self, old: Message | None, new: Message) -> None:
        steps = {
            "sent": old is None and new.home == self.me,
            "held": old is None and bool(new.held),
            "arrived": new.arrived_ms and not (old and old.arrived_ms),
            "shown": new.shown_ms and not (old and old.shown_ms),
            "taken": new.attempt > (old.attempt if old else 0),
            **{end: new.state == end and not (old and old.state == end) for end in ENDS},
        }
        for step in (step for step, is_new in steps.items() if is_new):
            by = new.reader if step in ("shown", "taken", "done") and new.reader else new.sender
            fields = {
                "agent": by.agent,
                "session": by.session,
                "task": by.task,
                "reason": new.held if step == "held" else new.reason if step in ENDS else "",
            }
            self._journal.record(
                f"mail.{step}",
                message=new.id,
                kind=new.kind,
                to=str(new.to),
                by=by.name,
                project=by.project or new.project or None,
                took_ms=max(0, self.now_ms() - new.created_ms),
                **{name: value for name, value in fields.items() if value},
            )

    def _path_of(self, message: Message) -> Path:
        return self._folder / f"{message.id}.txt"

    def file_of(self, message: Message) -> Path | None:
        """Return the file with the whole text of a long message, which is written at its first use; None if there is
        none.
        """
        if not message.size:
            return None
        path = self._path_of(message)
        try:
            if not path.exists() or path.stat().st_size != message.size:
                if not (text := self.read(store.text_of, message.id)):
                    return None
                self._folder.mkdir(0o700, exist_ok=True)
                with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "wb") as file:
                    file.write(text)
        except OSError as error:
            _log.warning("the text of the message %s cannot be written: %s", message.id, error.strerror)
            return None
        return path

"""Machines that consist of a mail database in memory, and the post between them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import count
from typing import Any

import apsw

from node.coordination.mail import state, store, wire
from node.coordination.mail.message import TTL_MS, Address, Message
from node.coordination.mail.transaction import Transaction
from node.coordination.roles.proven_caller import Party

START_MS = 1_800_000_000_000


def session(machine: str, name: str = "one", role: str = "impl") -> Party:
    """Make a session."""
    return Party("session", machine, machine, "claude", f"{machine}-{name}", role=role, project="shop")


class Machine:
    """One machine; its name is its id."""

    def __init__(self, name: str, now_ms: int = START_MS) -> None:
        self.name, self.now_ms = name, now_ms
        self.connection = apsw.Connection(":memory:")
        self.connection.execute(f"PRAGMA foreign_keys=ON; {store.SCHEMA[0]}")
        self._numbers = count()

    def write(self, work: Callable[[Transaction], Any]) -> Any:
        """Run one transaction."""
        with self.connection:
            return work(Transaction(self.connection, self.name, Party("node", self.name, self.name), self.now_ms))

    def send(self, *places: str, ttl_ms: int = TTL_MS, **fields: Any) -> Message:
        """Add a message for these machines."""
        id_ = state.id_from(self.name, str(next(self._numbers)))
        sender = session(self.name, role="planner")
        message = Message(
            id_,
            "mail",
            sender,
            Address("impl", "shop"),
            "hello",
            self.now_ms,
            self.now_ms + ttl_ms,
            id_,
            project="shop",
            places=places,
            home=self.name,
        )
        return self.write(lambda transaction: transaction.add(replace(message, **fields)))

    def get(self, message: Message) -> Message | None:
        """Read this machine's state of a message."""
        return store.get(self.connection, message.id)

    def change(self, message: Message, apply: Callable[..., Message], *args: object) -> Message:
        """Apply a function of the state logic, whose last argument is the time."""
        return self.write(
            lambda transaction: transaction.change(message.id, lambda old: apply(old, *args, self.now_ms))
        )

    def post_for(self, other: Machine) -> tuple[list[int], list[bytes], int]:
        """Return a batch: its entries, its bytes, and this machine's time."""
        post = store.post_for(self.connection, other.name, 64)
        return (
            [serial for serial, _ in post],
            [wire.encode_message(one)[0] if one.home == self.name else wire.encode_report(one) for _, one in post],
            self.now_ms,
        )

    def receive(self, sender: Machine, batch: list[bytes], sent_ms: int) -> None:
        """Commit a batch."""

        def commit(transaction: Transaction) -> None:
            for item in map(wire.decode_untrusted, batch):
                if isinstance(item, Message):
                    transaction.receive_original(state.by_own_clock(item, self.now_ms - sent_ms), b"", has_reader=True)
                else:
                    transaction.receive_report(item, sender.name)

        self.write(commit)

    def advance(self, time_ms: int) -> None:
        """Let time pass."""
        self.now_ms += time_ms
        while store.due(self.connection, self.now_ms, 1):
            self.write(Transaction.tick)


def level(*machines: Machine) -> None:
    """Exchange post until none is left."""
    for _ in range(30):
        pairs = [
            (one, other)
            for one in machines
            for other in machines
            if other.name in store.machines_with_post(one.connection)
        ]
        if not pairs:
            return
        for one, other in pairs:
            serials, batch, sent_ms = one.post_for(other)
            other.receive(one, batch, sent_ms)
            store.dequeue(one.connection, serials)
    raise AssertionError("the post never ends")

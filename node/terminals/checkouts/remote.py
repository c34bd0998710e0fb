"""Exchange of git states between the owner's machines: sealed records, and the request to read them anew because
somebody looks.

Versions that do not know the kind keep 64 records of all unknown kinds together, so one record holds several checkouts,
and the keys are the numbers from 0.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

import trio

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.crypto import digest
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import Channels, Entry, Incoming, Sealer
from mesh.records.kinds import CHECKOUT, DAY_MS
from mesh.replica.replica import Replica
from node.base.messages.git import (
    LOOK_BYTES_MAX,
    LOOK_MESSAGES,
    PLAIN_BYTES_MAX,
    TAG_BYTES,
    TAGS_MAX,
    Checkout,
    Checkouts,
    GitState,
    Look,
    Looked,
)
from node.base.peers.asking import ask
from node.base.peers.purposes import PURPOSE_LOOK
from node.base.peers.serving import request_of
from node.base.supervisor import Supervisor, contained

RECORDS_MAX = 16
"""Records with the git states of one machine; other machines show none for the rows that do not fit, ended ones first.
"""

RENEW_MS = DAY_MS
"""Age from which an unchanged record is published again at the next occasion; it expires after seven days."""
ANSWER_S = PURPOSE_LOOK.serve_s
"""Time limit for a look at another machine."""
PROMPT_S = 0.25
"""Longest duration of a machine's last answer with which a look waits for the next one."""
WATCH_RENEW_S = 20.0
"""Seconds between two requests to a machine during a watch."""


def row_tag(row_id: str) -> bytes:
    """Return the short hash by which a record names a session or a terminal."""
    return digest(row_id.encode(errors="replace"), size=16, person=b"hivemesh-git")[:TAG_BYTES]


def pack(states: Mapping[str, GitState]) -> list[bytes]:
    """Encode the states of sessions and terminals, given by their ids with the most important first."""
    by_state: dict[GitState, list[bytes]] = {}
    for row_id, state in states.items():
        by_state.setdefault(state, []).append(row_tag(row_id))
    records: list[tuple[Checkout, ...]] = []
    for state, tags in by_state.items():
        for start in range(0, len(tags), TAGS_MAX):
            checkout = Checkout(state, tuple(sorted(tags[start : start + TAGS_MAX])))
            if records and len(encode(Checkouts((*records[-1], checkout)))) <= PLAIN_BYTES_MAX:
                records[-1] += (checkout,)
            else:
                records.append((checkout,))
    return [encode(Checkouts(record)) for record in records[:RECORDS_MAX]]


def unpack_untrusted(plain: bytes) -> Iterable[tuple[bytes, GitState]]:
    """Decode the body of a record into the state of each tag.

    Raises:
        Malformed: It is no such body.
    """
    found = decode_untrusted(Checkouts, plain, bytes_max=PLAIN_BYTES_MAX)
    return [(tag, checkout.state) for checkout in found.checkouts for tag in checkout.tags]


class GitRecords:
    """The records of kind CHECKOUT.

    Args:
        replica: This machine's copy of the records.
        sealer: Encrypts for the owner's machines.
    """

    def __init__(self, replica: Replica, sealer: Sealer) -> None:
        self._replica = replica
        self._sealer = sealer
        self._publishing = trio.Lock()
        self._decoded: dict[bytes, Iterable[tuple[bytes, GitState]]] = {}

    def remote(self) -> dict[NodeId, dict[bytes, GitState]]:
        """Return the states that the owner's other machines have published, by machine and tag; invalid records are
        ignored.
        """
        me, known, self._decoded = self._replica.me, self._decoded, {}
        found: dict[NodeId, dict[bytes, GitState]] = {}
        for entry in reversed(self._replica.entries(CHECKOUT)):
            if (
                entry.author != me.node
                and entry.owner == me.owner
                and (states := known.get(entry.record_id) or self._decode(entry))
            ):
                self._decoded[entry.record_id] = states
                found.setdefault(entry.author, {}).update(states)
        return found

    def _decode(self, entry: Entry) -> Iterable[tuple[bytes, GitState]]:
        try:
            return unpack_untrusted(self._sealer.unseal(entry.body, entry.author) or b"")
        except Malformed:
            return ()

    async def publish(self, bodies: Callable[[], list[bytes]]) -> bytes:
        """Make this machine's records equal to some bodies, and return the id of its newest record, or nothing.

        Raises:
            Refused, OurFault: A record cannot be published.
        """
        async with self._publishing:
            entries = self._replica.entries(CHECKOUT, self._replica.me.node)
            held, newest = {entry.key: entry for entry in entries}, entries[0].record_id if entries else b""
            for number, plain in enumerate(bodies()):
                old = held.pop(bytes([number]), None)
                if (
                    not old
                    or self._sealer.unseal(old.body, old.author) != plain
                    or old.received_ms < self._replica.now_ms() - RENEW_MS
                ):
                    newest = await self._replica.publish(CHECKOUT, bytes([number]), self._sealer.seal(plain))
            for key in held:
                await self._replica.withdraw(CHECKOUT, key)
        return b"" if any(entry.record_id == newest for entry in held.values()) else newest

    async def wait_for(self, author: NodeId, record_id: bytes) -> None:
        """Wait until a record has arrived, or any other of its kind."""
        with self._replica.changes({CHECKOUT}) as changes:
            if all(entry.record_id != record_id for entry in self._replica.entries(CHECKOUT, author)):
                await changes.receive()


@dataclass(slots=True)
class RemoteLooks:
    """Asks other machines to read their checkouts; each is asked once at a time.

    Attributes:
        channels: Opens channels to them.
        records: Receives their states.
        nursery: Runs the requests, which outlast a look that does not wait for them.
    """

    channels: Channels
    records: GitRecords
    nursery: Supervisor
    _open: dict[NodeId, trio.Event] = field(default_factory=dict)
    _slow: set[NodeId] = field(default_factory=set)
    _watched_s: dict[NodeId, float] = field(default_factory=dict)

    def ask(self, machines: Collection[NodeId], *, watch: bool) -> list[trio.Event]:
        """Send the requests, and return an event for the answer of each machine that was prompt last time."""
        now_s = trio.current_time()
        self._watched_s = {node: at_s for node, at_s in self._watched_s.items() if node in machines}
        self._slow &= set(machines)
        for node in machines:
            if node not in self._open and not (watch and now_s < self._watched_s.get(node, -math.inf) + WATCH_RENEW_S):
                self._watched_s |= {node: now_s} if watch else {}
                self._open[node] = trio.Event()
                self.nursery.start_soon(self._ask, node, Look(watch))
        return [answered for node, answered in self._open.items() if node not in self._slow]

    async def _ask(self, node: NodeId, look: Look) -> None:
        started_s = trio.current_time()
        with trio.move_on_after(ANSWER_S), contained("the state of checkouts"), suppress(MeshError):
            answer = await ask(self.channels, node, PURPOSE_LOOK, LOOK_MESSAGES, look, Looked, bytes_max=LOOK_BYTES_MAX)
            if answer.record:
                with trio.move_on_after(2 * PROMPT_S):
                    await self.records.wait_for(node, answer.record)
        self._slow = self._slow | {node} if trio.current_time() - started_s > PROMPT_S else self._slow - {node}
        self._open.pop(node).set()


async def answer_look(look: Callable[[bool], Awaitable[bytes]], incoming: Incoming) -> None:
    """Answer the look of another machine.

    Args:
        look: Reads the checkouts, or begins to watch them; returns the id of the newest record.
        incoming: Its channel.
    """
    request = request_of(incoming, LOOK_MESSAGES, Look, bytes_max=LOOK_BYTES_MAX)
    await incoming.channel.send(LOOK_MESSAGES.encode(Looked(await look(request.watch))))

"""The ``waiting`` records, in which a machine publishes its open requests, encrypted for those who may see them."""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager

import trio

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.names import NodeId, base32
from mesh.base.ports import AddressedSealer, Directory, Entry, Member, Records
from node.base.journal.journal import Journal
from node.base.messages.tasks import AnswerBody, WaitingBody
from node.inbox.history import answer_fields, item_fields

WAITING_KIND = 33
"""Kind of the records with open requests."""
BODY_BYTES_MAX = 2_048
"""Size of a request in a record; a larger one from another machine is not shown."""
REQUEST_BYTES = 16
"""Length of a request's id, with which the key of its record begins."""
QUOTA = 64
"""Records of this kind that the mesh keeps of one machine, the newest ones; withdrawn records count too."""
READERS_MAX = 8
"""Machines that see the requests of a worker without the group key, the requester first."""
RETRY_S = 10.0
"""Pause after a write that the disk refused."""

_log = logging.getLogger(__name__)


def encode_fitting(body: WaitingBody) -> bytes:
    """Encode a request with as much of its advice as its record has room for."""
    while len(plain := encode(body)) > BODY_BYTES_MAX and (advice := body.advice) is not None:
        body = dataclasses.replace(
            body, advice=dataclasses.replace(advice, because=advice.because[:-1]) if advice.because else None
        )
    # Only a task's question with dozens of choices is still too long; it is then answered in words.
    return plain if len(plain) <= BODY_BYTES_MAX else encode(dataclasses.replace(body, asked=()))


class WaitingRecords:
    """Publishes, withdraws and reads the records of open requests.

    Args:
        directory: Members of the mesh.
        records: Records of the mesh.
        sealer: Encrypts for the owner's machines, or for one machine.
        answer_from: Returns the machines of that setting.
    """

    def __init__(
        self,
        directory: Directory,
        records: Records,
        sealer: AddressedSealer,
        answer_from: Callable[[], Sequence[NodeId]],
    ) -> None:
        self._directory = directory
        self._records = records
        self._sealer = sealer
        self._answer_from = answer_from
        self._open: dict[bytes, WaitingBody] = {}
        self._unwritten: set[bytes] = set()
        self._failed = trio.Event()
        self._lock = trio.Lock()

    def is_open(self, request: bytes) -> bool:
        """Return whether this run of the node has published a request and not withdrawn it."""
        return request in self._open

    def own(self) -> list[Entry]:
        """List the records of this machine."""
        return [entry for entry in self._records.entries(WAITING_KIND) if entry.author == self._directory.me.node]

    def of_others(self) -> list[tuple[NodeId, WaitingBody]]:
        """List the requests of other machines that this one can read, each with its machine."""
        found = []
        for entry in self._records.entries(WAITING_KIND):
            author = self._directory.member(entry.author)
            is_other = entry.author != self._directory.me.node and not (author and author.left)
            if is_other and (body := self.read(entry)) is not None:
                found.append((entry.author, body))
        return found

    async def publish(self, body: WaitingBody) -> None:
        """Publish a request, or publish it again before its record expires."""
        async with self._lock:
            new = body.request not in self._open
            self._open[body.request] = body
            await self._write(body)
            # A request that waits long is pushed out of the quota by later ones, even if those were answered.
            if (
                new
                and 1 < len(self._open) < QUOTA
                and self._open.keys() - {entry.key[:REQUEST_BYTES] for entry in self.own()}
            ):
                for waiting in self._open.values():
                    await self._write(waiting)

    def _readers(self, body: WaitingBody) -> Sequence[NodeId | None]:
        """List the machines that get a copy of a request; None stands for all that have the group key."""
        me, named = self._directory.me, self._answer_from()
        if body.of_session is not None:
            return [None] if "member" in me.roles else []
        if named or me.is_reader:
            return named or [None]
        members = (one for one in self._directory.members() if one.is_reader and one.is_in)
        return [
            one.node
            for one in sorted(
                members, key=lambda one: (one.node != body.requester, "member" not in one.roles, one.state != "live")
            )
        ][:READERS_MAX]

    async def _write(self, body: WaitingBody) -> None:
        """Write a request's record; with the setting ``answer_from`` each machine in it gets its own copy of a task's
        request.
        """
        for reader in self._readers(body):
            mine = reader is None or ((member := self._directory.member(reader)) is not None and member.mine)
            plain = encode_fitting(body if mine else dataclasses.replace(body, advice=None))
            try:
                await self._records.publish(
                    WAITING_KIND, body.request + (reader or b""), self._sealer.seal(plain, reader)
                )
            except (Refused, OurFault) as error:
                _log.warning(
                    "the inbox item %s could not be published to all machines: %s", base32(body.request), error
                )
                self._retry_later(body.request, error)

    async def withdraw(self, request: bytes) -> None:
        """Withdraw a request on all machines."""
        async with self._lock:
            self._open.pop(request, None)
            await self._delete(request)

    async def _delete(self, request: bytes) -> None:
        for entry in self.own():
            if entry.key[:REQUEST_BYTES] == request:
                try:
                    await self._records.withdraw(WAITING_KIND, entry.key)
                except (Refused, OurFault) as error:
                    _log.warning("an inbox item could not be withdrawn on the other machines: %s", error)
                    self._retry_later(request, error)

    def _retry_later(self, request: bytes, error: Refused | OurFault) -> None:
        if isinstance(error, OurFault):
            self._unwritten.add(request)
            self._failed.set()

    async def run_retrying(self) -> None:
        """Repeat the writes that the disk refused, until cancelled; else other machines would miss open requests and
        list ended ones.
        """
        while True:
            await self._failed.wait()
            await trio.sleep(RETRY_S)
            async with self._lock:
                requests, self._unwritten, self._failed = self._unwritten, set(), trio.Event()
                for request in requests:
                    await (self._write(self._open[request]) if request in self._open else self._delete(request))

    def read(self, entry: Entry) -> WaitingBody | None:
        """Decrypt a record; returns None if it is not for this machine or malformed."""
        plain = self._sealer.unseal(entry.body, entry.author)
        if plain is None:
            return None
        try:
            body = decode_untrusted(WaitingBody, plain, bytes_max=BODY_BYTES_MAX)
        except Malformed:
            return None
        if body.request != entry.key[:REQUEST_BYTES]:
            return None
        # Another person or a worker can address a record to this machine, and must not pass it off as one of the
        # owner's sessions.
        author = self._directory.member(entry.author)
        return (
            body
            if entry.author == self._directory.me.node
            or (author is not None and author.mine and "member" in author.roles)
            else dataclasses.replace(body, of_session=None, advice=None)
        )


class Publisher:
    """Publishes the requests of one source, and records the start and the end of each once."""

    def __init__(self, records: WaitingRecords, journal: Journal) -> None:
        self._records = records
        self._journal = journal
        self._unanswered: dict[bytes, dict[str, object]] = {}

    async def publish(self, body: WaitingBody, more_fields: Mapping[str, object]) -> None:
        """Publish a request, or publish it again before its record expires; ``more_fields`` go into its rows."""
        if not self._records.is_open(body.request):
            fields = self._unanswered[body.request] = {**item_fields(body), **more_fields}
            # An earlier run of the node may have written the row.
            if not self._journal.latest("inbox.asked", since_ms=body.since_ms, id=base32(body.request)):
                self._journal.record("inbox.asked", **fields)
        await self._records.publish(body)

    async def withdraw(self, request: bytes, *, timed_out: bool) -> None:
        """Withdraw a request on all machines; one without an answer is recorded as expired."""
        if (fields := self._unanswered.pop(request, None)) is not None:
            self._journal.record("inbox.expired", **fields, reason="timed_out" if timed_out else "withdrawn")
        await self._records.withdraw(request)

    @asynccontextmanager
    async def answering(self, answer: AnswerBody, answerer: Member, task: bytes) -> AsyncIterator[None]:
        """Record an answer once the block has applied it; after a ``MeshError`` the request stays unanswered."""
        # Taken out first, because the withdrawal that follows from the answer would else be recorded as an expiry.
        fields = self._unanswered.pop(answer.request, {"id": base32(answer.request), "task": base32(task)})
        try:
            yield
        except MeshError:
            self._unanswered[answer.request] = fields
            raise
        self._journal.record("inbox.answered", **fields, **answer_fields(answer, answerer))
        await self._journal.flush()

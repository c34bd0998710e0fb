"""Carries messages and reports between the owner's machines.

An entry of the outbox is deleted only after the other machine has confirmed its commit. So everything arrives at least
once, and the receiver stores it once.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace

import trio

from mesh.base.codec import Malformed
from mesh.base.errors import MeshError, PeerFault, Unreachable
from mesh.base.names import base32
from mesh.base.ports import Channel, Channels, Incoming, Member
from node.base.agents.transcript import fit
from node.base.messages import mail as wire
from node.base.messages.mail import MAIL_MESSAGES
from node.base.peers.asking import Silent, closed_with, open_channel, remote_error
from node.base.peers.on_demand import is_reachable, link_s
from node.base.peers.purposes import PURPOSE_MAIL
from node.base.supervisor import contained
from node.base.wakeup import Wakeup
from node.coordination.mail import state, store
from node.coordination.mail import wire as codec
from node.coordination.mail.database import MailDatabase
from node.coordination.mail.directory import MailDirectory
from node.coordination.mail.message import Message
from node.coordination.mail.transaction import Transaction
from node.coordination.roles.proven_caller import PERSON, SUPERVISOR

POST_S = PURPOSE_MAIL.serve_s
"""Time in which a batch must be confirmed; then it is sent again."""
ASK_S = 10.0
"""Time in which another machine must answer a request; then it counts as unreachable."""
RETRY_S = (0.25, 5.0)
"""First and longest pause after a batch was not confirmed."""
AWAY_S = 30.0
"""Interval at which a machine without a link is looked for, unless it is heard of earlier."""

Answer = Callable[[wire.Order | wire.Search], Awaitable[list[Message]]]

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class Transport:
    """Sends the outbox, asks other machines, and serves their channels.

    Attributes:
        has_reader: Tells whether a session here could take a message.
        answer: Carries out the request of another machine.
    """

    database: MailDatabase
    directory: MailDirectory
    channels: Channels
    has_reader: Callable[[Message], bool]
    answer: Answer
    _sending: set[str] = field(default_factory=set)
    _heard: Wakeup = field(default_factory=Wakeup)

    def wake(self) -> None:
        """Try the machines again that were away."""
        self._heard.set()

    async def run(self) -> None:
        """Send the outbox until cancelled; a machine that is away delays no other."""
        self._sending.clear()
        async with trio.open_nursery() as nursery:
            while True:
                changed = self.database.changed.next()
                try:
                    for machine in set(self.database.read(store.machines_with_post)) - self._sending:
                        self._sending.add(machine)
                        nursery.start_soon(self._send_to, machine)
                except MeshError as error:
                    _log.error("the outbox cannot be read: %s", error.message)
                await changed.wait()

    async def _send_to(self, machine: str) -> None:
        pause_s = RETRY_S[0]
        while True:
            heard, member = self._heard.next(), self.directory.others().get(machine)
            try:
                with contained("sending mail", but=(MeshError,)):
                    if not self.database.read(store.post_for, machine, 1):
                        self._sending.remove(machine)
                        return
                    if member is not None and not self.directory.refusal(member):
                        await self._post(machine, member)
                        pause_s = RETRY_S[0]
                        continue
            except MeshError as error:
                _log.debug("mail for %s waits: %s", machine, error.message)
            await trio.sleep(RETRY_S[0])
            with trio.move_on_after(pause_s if member is not None and is_reachable(member) else AWAY_S):
                await heard.wait()
            pause_s = min(2 * pause_s, RETRY_S[1])

    async def _post(self, machine: str, member: Member) -> None:
        with trio.move_on_after(POST_S):
            request = MAIL_MESSAGES.encode(wire.Post(self.database.now_ms()))
            async with open_channel(self.channels, member.node, PURPOSE_MAIL, request) as channel:
                post = self.database.read(store.post_for, machine, wire.BATCH_MAX)
                for _, message in post:
                    for data in self._encoded(message):
                        await channel.send(data)
                await channel.send(MAIL_MESSAGES.encode(wire.End()))
                if not isinstance(await _receive(channel), wire.Stored):
                    raise PeerFault(f"{member.label} did not confirm")
            return await self.database.write(
                lambda transaction: store.dequeue(transaction.connection, [serial for serial, _ in post])
            )
        raise Unreachable(f"{member.label} did not confirm in time")

    def _encoded(self, message: Message) -> list[bytes]:
        try:
            if message.home != self.database.me:
                return [codec.encode_report(message)]
            return codec.encode_message(
                message,
                self.database.read(store.text_of, message.id) if message.size and store.is_new(message) else b"",
            )
        except Malformed as error:
            _log.error("the message %s cannot be sent: %s", message.id, error.message)
            return []

    async def ask(self, member: Member, request: wire.Order | wire.Search, timeout_s: float = ASK_S) -> list[Message]:
        """Have another machine carry out a request, and return the messages of its reply, as it has them.

        Raises:
            Unreachable: It may or may not have been done.
            Refused, Usage, PeerFault: It was not done.
        """
        found: list[Message] = []
        with trio.move_on_after(timeout_s + link_s(member)):
            try:
                async with open_channel(
                    self.channels, member.node, PURPOSE_MAIL, MAIL_MESSAGES.encode(request)
                ) as channel:
                    while isinstance(reply := await _receive(channel), Message) and len(found) <= wire.LISTED_MAX:
                        found.append(reply)
            except Unreachable as error:
                if closed_with(error, wire.NO_MAIL):
                    return []
                raise Unreachable(
                    f"{member.label}, which keeps this message, cannot be reached",
                    hint="try again when it is back; see hivemesh machine list",
                ) from None
            if isinstance(reply, wire.Failed):
                raise remote_error(reply.reason, reply.message)
            if not isinstance(reply, wire.End):
                raise PeerFault(f"{member.label} sent an invalid reply")
            return found
        raise Silent(f"{member.label} did not answer in time", hint="try again")

    async def serve(self, incoming: Incoming) -> None:
        """Serve one channel; the table of purposes admits only the owner's machines."""
        try:
            request = codec.decode_untrusted(incoming.request)
            if isinstance(request, wire.Post):
                await self._store(incoming.channel, self.database.now_ms() - request.now_ms)
            elif isinstance(request, wire.Order | wire.Search):
                await self._reply(incoming.channel, request)
        except MeshError as error:
            incoming.channel.close_nowait(error.kind)
            raise

    async def _reply(self, channel: Channel, request: wire.Order | wire.Search) -> None:
        if isinstance(request, wire.Order) and request.party.node != base32(channel.peer):
            raise PeerFault("a machine speaks only for its own sessions")
        try:
            replies = [
                *(data for message in await self.answer(request) for data in codec.encode_message(message)),
                MAIL_MESSAGES.encode(wire.End()),
            ]
        except MeshError as error:
            replies = [MAIL_MESSAGES.encode(wire.Failed(error.cause, fit(error.message, wire.REASON_BYTES_MAX)))]
        for data in replies:
            await channel.send(data)

    async def _store(self, channel: Channel, lead_ms: int) -> None:
        machine, whole = self.directory.machine_of(channel.peer), b""
        received: list[tuple[Message, bytes, bool]] = []
        reports: list[state.Report] = []
        for _ in range(wire.BATCH_MAX * (1 + wire.FILE_BYTES_MAX // wire.PIECE_BYTES) + 1):
            try:
                item = await _receive(channel)
            except Malformed as error:  # Left out, because it would block all later mail of that machine.
                _log.warning("a message of another machine is left out: %s", error.message)
                item = None
            if isinstance(item, wire.End):
                break
            if isinstance(item, Message) and item.home == machine and item.to.role not in (PERSON, SUPERVISOR):
                original = state.by_own_clock(self.directory.with_proven_sender(item), lead_ms)
                received.append(
                    (original, whole if len(whole) == item.size else b"", item.any and self.has_reader(item))
                )
            elif isinstance(item, state.Report):
                reports.append(replace(item, reader=self.directory.proven_reader(item.reader, machine)))
            whole = whole + item.data if isinstance(item, wire.Piece) else b""
        else:
            raise PeerFault("too many letters on one channel")

        def commit(transaction: Transaction) -> None:
            for original, text, has_reader in received:
                transaction.receive_original(original, text, has_reader=has_reader)
            for report in reports:
                transaction.receive_report(report, machine)

        await self.database.write(commit)
        await channel.send(MAIL_MESSAGES.encode(wire.Stored()))


async def _receive(channel: Channel) -> object:
    if (data := await channel.receive()) is None:
        raise Unreachable("the channel was closed")
    return codec.decode_untrusted(data)

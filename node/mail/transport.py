"""Carries letters and reports between the owner's machines.

An entry of the outbox is deleted only after the other machine has confirmed its commit. So everything arrives at least once, and the
ledger stores it once.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from mesh.base.codec import Malformed
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.names import base32
from mesh.base.ports import NOT_SERVED, Channel, Channels, Incoming, Member
from node.agents.transcript import fit
from node.mail import letters, state, store
from node.mail.database import MailDatabase
from node.mail.directory import MailDirectory, without_mail
from node.mail.ledger import Ledger
from node.mail.message import Message
from node.messages import mail as wire
from node.messages.mail import MAIL_MESSAGES
from node.messages.purposes import PURPOSE_MAIL
from node.roles.party import PERSON, SUPERVISOR
from node.supervisor import contained

POST_S = 60.0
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
    _heard: trio.Event = field(default_factory=trio.Event)

    def wake(self) -> None:
        """Try the machines again that were away."""
        self._heard.set()
        self._heard = trio.Event()

    async def run(self) -> None:
        """Send the outbox until cancelled; a machine that is away delays no other."""
        self._sending.clear()
        async with trio.open_nursery() as nursery:
            while True:
                changed = self.database.changed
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
            heard, member = self._heard, self.directory.others().get(machine)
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
            with trio.move_on_after(pause_s if member is not None and (member.linked or member.state == "live") else AWAY_S):
                await heard.wait()
            pause_s = min(2 * pause_s, RETRY_S[1])

    async def _post(self, machine: str, member: Member) -> None:
        with trio.move_on_after(POST_S):
            channel = await self.channels.open_channel(member.node, PURPOSE_MAIL, MAIL_MESSAGES.encode(wire.Post(self.database.now_ms())))
            try:
                post = self.database.read(store.post_for, machine, wire.BATCH_MAX)
                for _, message in post:
                    for data in self._encoded(message):
                        await channel.send(data)
                await channel.send(MAIL_MESSAGES.encode(wire.End()))
                if not isinstance(await _receive(channel), wire.Stored):
                    raise PeerFault(f"{member.name} did not confirm")
            finally:
                channel.close_nowait("done")
            return await self.database.write(lambda ledger: store.dequeue(ledger.connection, [serial for serial, _ in post]))
        raise Unreachable(f"{member.name} did not confirm in time")

    def _encoded(self, message: Message) -> list[bytes]:
        try:
            if message.home != self.database.me:
                return [letters.encode_report(message)]
            return letters.encode_letter(message, self.database.read(store.text_of, message.id) if message.size and store.is_new(message) else b"")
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
        with trio.move_on_after(timeout_s):
            try:
                channel = await self.channels.open_channel(member.node, PURPOSE_MAIL, MAIL_MESSAGES.encode(request))
                try:
                    while isinstance(reply := await _receive(channel), Message) and len(found) <= wire.LISTED_MAX:
                        found.append(reply)
                finally:
                    channel.close_nowait("done")
            except Unreachable as error:
                if wire.NO_MAIL in error.message:
                    return []
                if NOT_SERVED in error.message:
                    raise without_mail(member.name) from None
                raise Unreachable(f"{member.name}, which keeps this message, cannot be reached", hint="try again when it is back; see hivemesh peers") from None
            if isinstance(reply, wire.Failed):
                raise Usage(reply.message) if reply.reason == Usage.kind else Refused(reply.message, reason=reply.reason)
            if not isinstance(reply, wire.End):
                raise PeerFault(f"{member.name} sent an invalid reply")
            return found
        raise Unreachable(f"{member.name} did not answer in time", hint="try again")

    async def serve(self, incoming: Incoming) -> None:
        """Serve one channel; the table of purposes admits only the owner's machines."""
        channel, reason = incoming.channel, "failed"
        try:
            with trio.move_on_after(POST_S):
                request = letters.decode_untrusted(incoming.request)
                if isinstance(request, wire.Post):
                    await self._store(channel, self.database.now_ms() - request.now_ms)
                elif isinstance(request, wire.Order | wire.Search):
                    await self._reply(channel, request)
                await channel.aclose()
        except MeshError as error:
            reason = error.kind
            _log.info("mail of another machine failed: %s", error.message)
        finally:
            channel.close_nowait(reason)

    async def _reply(self, channel: Channel, request: wire.Order | wire.Search) -> None:
        if isinstance(request, wire.Order) and request.party.node != base32(channel.peer):
            raise PeerFault("a machine speaks only for its own sessions")
        try:
            replies = [*(data for message in await self.answer(request) for data in letters.encode_letter(message)), MAIL_MESSAGES.encode(wire.End())]
        except MeshError as error:
            replies = [MAIL_MESSAGES.encode(wire.Failed(error.reason if isinstance(error, Refused) else error.kind, fit(error.message, wire.REASON_BYTES_MAX)))]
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
                letter = state.by_own_clock(self.directory.with_proven_sender(item), lead_ms)
                received.append((letter, whole if len(whole) == item.size else b"", item.any and self.has_reader(item)))
            elif isinstance(item, state.Report):
                reports.append(item)
            whole = whole + item.data if isinstance(item, wire.Piece) else b""
        else:
            raise PeerFault("too many letters on one channel")

        def commit(ledger: Ledger) -> None:
            for letter, text, has_reader in received:
                ledger.receive_letter(letter, text, has_reader=has_reader)
            for report in reports:
                ledger.receive_report(report, machine)

        await self.database.write(commit)
        await channel.send(MAIL_MESSAGES.encode(wire.Stored()))


async def _receive(channel: Channel) -> object:
    if (data := await channel.receive()) is None:
        raise Unreachable("the channel was closed")
    return letters.decode_untrusted(data)

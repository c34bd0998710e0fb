"""The mail of this machine: sending, reading, taking and acknowledging. Every method that writes returns after its
commit.
"""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from dataclasses import replace
from enum import IntEnum
from functools import partial
from typing import Any

import trio

from mesh.base.errors import Refused, Unreachable, Usage
from mesh.base.names import base32
from mesh.base.ports import Channels
from node.base.agents.transcript import fit
from node.base.messages import mail as wire
from node.base.projects.identity import differs
from node.base.ranked_callbacks import Ranked
from node.base.supervisor import contained
from node.base.wakeup import Wakeup
from node.coordination.mail import state, store
from node.coordination.mail import wire as codec
from node.coordination.mail.check_draft import check_draft, clean_text, id_prefix
from node.coordination.mail.database import MailDatabase
from node.coordination.mail.directory import MailDirectory
from node.coordination.mail.loop_guard import HOPS_MAX, STREAK_MAX, LoopGuard
from node.coordination.mail.message import ENDS, Draft, Message, address_of, is_for_namesake
from node.coordination.mail.remote import Transport
from node.coordination.mail.transaction import Transaction
from node.coordination.roles.proven_caller import PERSON, SUPERVISOR, Party

SUBSCRIPTIONS_MAX = 500
"""Subscriptions on one machine; for a further one the oldest is dropped."""
READER_SUBSCRIPTIONS_MAX = 16
"""Subscriptions of one role or session; a further one is refused."""
LOOK_S = 60.0
"""Longest time between two looks at the deadlines, because timers stand still while a machine sleeps."""
RETRY_S = 5.0
"""Pause after the database failed."""


class DraftRank(IntEnum):
    """The order of the checks of a draft."""

    SENDER = 1
    """Refuses a sender, before a check of the kind opens a folder in its name."""
    APPROVAL = 2
    """Asks a person before a check of the kind starts work."""
    KIND = 3
    """Checks and completes the drafts of some kinds; no kind has two such checks."""


class Mail:
    """Its methods raise ``StorageFull``, ``Damaged`` or ``OurFault`` if the database fails.

    Attributes:
        before_send: May refuse or change a draft; gets the sender and the arguments of the operation too.
        before_remote_take: May refuse a reader on another machine a message whose home is here.
        before_ack, after_take: Run by the operations; the latter adds fields to the reply.
        withheld: Tell whether a message must not be given to a session at the moment.
        on_arrival, on_change, after_commit: See :class:`MailDatabase`.
        on_handed: Called with the messages that a session has read by command or tool.
    """

    def __init__(self, database: MailDatabase, directory: MailDirectory, channels: Channels) -> None:
        self.database, self.directory = database, directory
        self.transport = Transport(database, directory, channels, self._has_reader, self.carry_out)
        self.loop_guard = LoopGuard()
        self.before_send: Ranked[Callable[[Party, Draft, Mapping[str, Any]], Awaitable[Draft]]] = Ranked()
        self.before_remote_take: list[Callable[[Party, Message], Awaitable[None]]] = []
        self.before_ack: list[Callable[[Party, Message], Awaitable[None]]] = []
        self.after_take: list[Callable[[Party, Message, Mapping[str, Any]], Awaitable[Mapping[str, Any]]]] = []
        self.withheld: list[Callable[[Message], bool]] = []
        self.on_arrival, self.on_change = database.on_arrival, database.on_change
        self.after_commit = database.after_commit
        self.on_handed: list[Callable[[Party, list[Message]], None]] = []
        self._subscriptions = database.read(store.subscriptions)
        self._to_route = Wakeup()
        self.on_change.append(self._note_unrouted)

    @property
    def me(self) -> Party:
        """This node, as a sender or reader."""
        return self.database.node()

    @property
    def changed(self) -> trio.Event:
        """An event that is set at the next change."""
        return self.database.changed.next()

    # Sending ---------------------------------------------------------------------------------------------------

    async def send(self, sender: Party, draft: Draft, args: Mapping[str, Any] | None = None) -> Message:
        """Store a message and start it on its way; a repeated one is returned as it stands.

        Raises:
            Usage: The draft is invalid.
            Refused: A limit or a guard forbids it, or the reader's machine has no mail.
        """
        earlier = self.find(draft.reply_to, sender) if draft.reply_to else None
        to = draft.to
        if to is None and earlier is not None:
            to = earlier.to if self._is_sender(earlier, sender) else address_of(earlier.sender)
        if to is None:
            raise Usage("the message has no address", hint="name a role, a session or person")
        check_draft(draft := replace(draft, to=to, reply_to=earlier.id if earlier else ""))
        for check in self.before_send:
            draft = await check(sender, draft, args or {})
        check_draft(draft)
        whole = await _cleaned(draft.text, "message", wire.FILE_BYTES_MAX)
        if earlier is not None:
            self.note_seen(sender, [earlier])
        message = self._compose(sender, draft, whole, earlier)
        codec.encode_message(message)
        self.directory.check_reachable(message)
        stored = await self.database.write(
            lambda transaction: transaction.add(message, whole.encode() if message.size else b"")
        )
        if stored.state == "refused" and stored.hops > HOPS_MAX:
            raise Refused(
                stored.reason, reason="hops", hint="tell your user instead; mail goes on after their next prompt"
            )
        if stored.id == message.id and not stored.held:
            self.loop_guard.sent(sender.session, stored.to, stored.streak)
        if store.is_new(stored) and not stored.held and self.directory.route(stored) != (stored.places, stored.project):
            self._to_route.set()  # The role has moved during the commit.
        return stored

    def _compose(self, sender: Party, draft: Draft, whole: str, earlier: Message | None) -> Message:
        assert draft.to is not None
        id_, now_ms, text = (
            draft.id or base32(secrets.token_bytes(state.ID_BYTES)),
            self.database.now_ms(),
            fit(whole, wire.TEXT_BYTES_MAX),
        )
        hops, streak = self.loop_guard.next_counts(sender.session, draft.to) if sender.session else (1, 1)
        held = (
            ""
            if draft.to.role == PERSON
            else "person"
            if draft.when == "person"
            else "loop"
            if streak > STREAK_MAX
            else ""
        )
        message = Message(
            id_,
            draft.kind,
            sender,
            draft.to,
            text,
            now_ms,
            now_ms + draft.ttl_ms,
            earlier.thread if earlier else id_,
            draft.reply_to,
            draft.to.project or sender.project,
            draft.when,
            draft.priority,
            draft.any,
            draft.dedupe,
            draft.data,
            0 if text == whole else len(whole.encode()),
            hops,
            streak,
            held=held,
            home=self.database.me,
        )
        if hops > HOPS_MAX and draft.to.role != PERSON:
            return state.end(
                replace(message, dedupe=""),
                "refused",
                f"this mail was passed on by {HOPS_MAX} sessions without a word from a person",
                now_ms,
            )
        message = message if held else state.place(message, *self.directory.route(message))
        return state.arrive(message, now_ms) if message.any and not held and self._has_reader(message) else message

    async def release(self, id_: str) -> None:
        """Let a message go on that waited for a person, whose word also starts its counts again."""
        message = await self._change(id_, lambda one: replace(one, held="", streak=1) if one.held else one)
        self.loop_guard.file_changed(message.sender.session)

    async def withdraw(self, id_: str, reason: str) -> Message:
        """Let a message of this machine expire now, unless it is taken or has ended."""
        reason = fit(reason, wire.REASON_BYTES_MAX)
        return await self._change(
            id_, lambda one: one if one.taken_ms else state.end(one, "expired", reason, self.database.now_ms())
        )

    async def wait(self, id_: str, until: Callable[[Message], bool]) -> Message:
        """Wait until a message fulfils a condition or has ended."""
        while (message := self.get(id_)) is not None:
            if message.state in ENDS or until(message):
                return message
            await self.changed.wait()
        raise Usage(f"no message {id_}")

    # Reading ---------------------------------------------------------------------------------------------------

    def get(self, id_: str) -> Message | None:
        """Read a message of this machine, or its copy here."""
        return self.database.read(store.get, id_)

    def find(self, prefix: str, party: Party) -> Message:
        """Find a message here by the start of its id; an agent finds only its own mail and that of its project.

        Raises:
            Usage: There is none, or several.
        """
        found = [one for one in self.database.read(store.find, id_prefix(prefix)) if self.may_read(one, party)]
        if len(found) != 1:
            raise Usage(
                f"{'several messages begin with' if found else 'no message'} {id_prefix(prefix)}",
                hint="see hivemesh mail --peek, or hivemesh mail list --sent",
            )
        return found[0]

    def is_home(self, message: Message) -> bool:
        """Tell whether a message was sent on this machine."""
        return message.home == self.database.me

    def _is_sender(self, message: Message, party: Party) -> bool:
        return state.is_same(self._renamed(message.sender), party)

    def _renamed(self, party: Party | None) -> Party | None:
        """Give a session of this machine the id that it has now."""
        return party and replace(party, session=self.directory.roles.current(party.session))

    def is_for(self, message: Message, party: Party) -> bool:
        """Tell whether a party may take and acknowledge a message; a person and the node may with all."""
        if party.kind in ("person", "node") or (
            message.attempt and state.is_same(self._renamed(message.reader), party)
        ):
            return True
        if message.held or message.to.role in (PERSON, SUPERVISOR):
            return False
        if message.to.session:
            return party.session == self.directory.roles.current(message.to.session) or party.task == message.to.session
        return store.box_of(message.to.role, message.project, is_any=message.any) in self._role_boxes(
            party
        ) and not is_for_namesake(message, party)

    def may_read(self, message: Message, party: Party) -> bool:
        """Tell whether a party may see a message's text."""
        is_own_project = (
            bool(party.project)
            and message.sender.project == party.project == message.project
            and not message.held
            and message.to.role != PERSON
        )
        is_own_project = is_own_project and not any(
            differs(one.repository, party.repository) for one in (message.sender, message.to)
        )
        return is_own_project or self.is_for(message, party) or self._is_sender(message, party)

    def _own_box(self, party: Party) -> str:
        return store.box_of(party.role, party.project, "" if party.role else party.session)

    def subscriptions(self, party: Party) -> list[str]:
        """List the roles whose ``--any`` work a party gets without holding them."""
        own = (self._own_box(party), store.box_of("", "", party.session))
        current = self.directory.roles.current
        return sorted(
            {
                role
                for box, role in self._subscriptions
                if box in own or (box[0] == "#" and current(box[1:]) == party.session)
            }
        )

    def _role_boxes(self, party: Party) -> set[str]:
        roles = [*self.subscriptions(party), *([party.role] if party.role else [])]
        shared = {store.box_of(role, project, is_any=True) for role in roles for project in (party.project, "")}
        return shared | ({store.box_of(party.role, party.project)} if party.role else set())

    def _has_reader(self, message: Message) -> bool:
        roles = self.directory.roles
        return any(
            self.is_for(
                message,
                Party("session", one.node, "", one.agent, one.session, "", one.role, one.project, one.repository),
            )
            for one in roles.sessions()
            if one.node == roles.node and one.running
        )

    def _in_boxes(
        self, reader: Party, start: str, steps: Collection[str], kinds: Collection[str], limit: int
    ) -> list[Message]:
        earlier = [
            one
            for one in self.database.read(store.sessions_with_mail, start)
            if self.directory.roles.current(one) == reader.session
        ]
        boxes = self._role_boxes(reader) | {
            store.box_of("", "", one) for one in (reader.session, reader.task, *earlier) if one
        }
        wanted = limit
        while True:
            found = self.database.read(
                store.in_boxes, [start + box for box in boxes], reader.session, steps, kinds, wanted
            )
            visible = [one for one in found if self._is_visible(one, reader)]
            if len(visible) >= limit or len(found) < wanted:
                return visible[:limit]
            wanted *= 4

    def _is_visible(self, message: Message, reader: Party) -> bool:
        if is_for_namesake(message, reader):
            return False
        if message.any and (
            self._is_sender(message, reader)
            or (message.taken_ms and not state.is_same(self._renamed(message.reader), reader))
        ):
            return False
        is_alive = message.taken_ms or self.database.now_ms() < message.expires_ms
        return bool(is_alive) and not any(is_withheld(message) for is_withheld in self.withheld)

    def unread(self, reader: Party, limit: int = 20, kinds: Collection[str] = ()) -> list[Message]:
        """List the messages that a session has yet to be shown, interrupts and high priority first, then the oldest."""
        return self._in_boxes(reader, store.NEW, ("", "offered", "handed"), kinds, limit)

    def unacked(self, reader: Party, limit: int = 20, kinds: Collection[str] = ()) -> list[Message]:
        """List the messages that were shown or taken, and not acknowledged."""
        return self._in_boxes(reader, store.READ, ("", "offered", "handed", "shown"), kinds, limit)

    def to_hand(self, reader: Party, limit: int, kinds: Collection[str] = ()) -> list[Message]:
        """List what a session gets when it asks: unread messages that it was not yet handed, and those that were
        offered to it again.
        """
        again = (
            self._in_boxes(reader, store.READ, ("offered",), kinds, limit)
            if self.database.read(store.has_offer, reader.session)
            else []
        )
        return [*self._in_boxes(reader, store.NEW, ("", "offered"), kinds, limit), *again][:limit]

    def has_unread(self) -> bool:
        """Tell whether this machine has any mail to show."""
        return self.database.read(store.has_new)

    def open_here(self, kinds: Collection[str] = ()) -> list[Message]:
        """List the messages that this machine offers and that have not ended, oldest first."""
        return self.database.read(store.offered_here, kinds)

    def offers(self, id_: str, reader: Party | None = None) -> int:
        """Count how often a message was offered to one session, or to all here."""
        return self.database.read(store.count_offers, id_, reader.session if reader else None)

    def note_seen(self, reader: Party, messages: Iterable[Message]) -> None:
        """Let a session's next messages count on from those that it sees for the first time."""
        for message in messages:
            if (
                reader.session
                and self.is_for(message, reader)
                and not self.database.read(store.has_view, message.id, reader.session)
            ):
                self.loop_guard.saw(reader.session, message)

    async def _step(self, reader: Party, ids: Iterable[str], step: str) -> None:
        messages = [message for id_ in ids if (message := self.get(id_))]
        self.note_seen(reader, messages)

        def commit(transaction: Transaction) -> None:
            for message in messages:
                if step == "shown":
                    transaction.change(
                        message.id, lambda one: one if one.held else state.show(one, reader, transaction.now_ms)
                    )
                store.put_view(transaction.connection, message.id, reader.session, step, offers=int(step != "shown"))

        if messages:
            await self.database.write(commit)

    async def offered(self, reader: Party, ids: Iterable[str]) -> None:
        """Count an offer of messages to a session."""
        await self._step(reader, ids, "offered")

    async def handed(self, reader: Party, messages: list[Message]) -> None:
        """Note that a session has asked for messages and gets them; only its transcript proves that they were shown."""
        await self._step(reader, [one.id for one in messages], "handed")
        for observe in self.on_handed if messages else ():
            observe(reader, messages)

    async def mark_shown(self, reader: Party, ids: Iterable[str]) -> None:
        """Note that a reader has seen messages."""
        await self._step(reader, ids, "shown")

    # Taking and acknowledging ----------------------------------------------------------------------------------

    async def _change(self, id_: str, apply: Callable[[Message], Message]) -> Message:
        return await self.database.write(lambda transaction: transaction.change(id_, apply))

    def _own(self, reader: Party, id_: str) -> tuple[Message, Party]:
        """Return a message that is for a reader, and the reader under the id with which it has taken it."""
        message = self.find(id_, reader)
        if not self.is_for(message, reader):
            raise Refused(f"this message is for {message.to}", reason="not_yours")
        return message, message.reader if message.reader and state.is_same(
            self._renamed(message.reader), reader
        ) else reader

    async def take(self, reader: Party, id_: str) -> Message:
        """Take a message, or renew that. Its home decides, so there is one taker in the fleet.

        Raises:
            Refused: It is another's, or has ended.
            Unreachable: Its home cannot be asked.
            Usage: There is no such message.
        """
        message, taker = self._own(reader, id_)
        self.note_seen(reader, [message])
        if self.is_home(message):
            return await self._change(message.id, lambda one: state.take(one, taker, self.database.now_ms()))
        state.check_open(message)
        if (home := self.directory.others().get(message.home)) is None:
            raise Unreachable("the machine that keeps this message has left the mesh", hint="see hivemesh machine list")
        asked_ms = self.database.now_ms()
        original = next(
            (
                one
                for one in await self.transport.ask(home, codec.order_of("take", [message.id], taker))
                if one.id == message.id
            ),
            None,
        )
        if original is None:
            raise Refused(f"{home.name} no longer knows this message", reason="expired")
        original = replace(
            original,
            expires_ms=message.expires_ms,
            taken_until_ms=original.taken_until_ms and asked_ms + state.TAKEN_MS,
        )
        await self.database.write(lambda transaction: transaction.receive_original(original, b"", has_reader=True))
        return self.get(message.id) or original

    async def ack(self, reader: Party, id_: str, result: str = "") -> Message:
        """End a message with a result for its sender; ``--any`` work that is free is taken first. Raises as
        :meth:`take` does.
        """
        result = await _cleaned(result, "result", wire.TEXT_BYTES_MAX)
        message, taker = self._own(reader, id_)
        self.note_seen(reader, [message])
        if message.any and state.tick(message, self.database.now_ms()).state not in (*ENDS, "taken"):
            _, taker = self._own(reader, (await self.take(reader, message.id)).id)
        return await self._change(message.id, lambda one: state.finish(one, taker, result, self.database.now_ms()))

    async def refuse(self, id_: str, reason: str) -> Message:
        """End a message that this machine will not act on."""
        reason = fit(reason, wire.REASON_BYTES_MAX)
        return await self._change(id_, lambda one: state.end(one, "refused", reason, self.database.now_ms()))

    async def subscribe(self, reader: Party, role: str, *, is_on: bool) -> None:
        """Let a role, or a session without one, get the ``--any`` work of another role, or end that.

        Raises:
            Refused: It has too many subscriptions.
        """
        box, known = self._own_box(reader), self._subscriptions
        if is_on and len({*self.subscriptions(reader), role}) > READER_SUBSCRIPTIONS_MAX:
            raise Refused(
                f"a session can have {READER_SUBSCRIPTIONS_MAX} subscriptions",
                reason="limit",
                hint="end one: hivemesh mail unsubscribe ROLE",
            )
        current = self.directory.roles.current
        dropped = (
            known[: 1 - SUBSCRIPTIONS_MAX]
            if is_on
            else [one for one in known if one[1] == role and (one[0] == box or current(one[0][1:]) == reader.session)]
        )

        def commit(transaction: Transaction) -> list[tuple[str, str]]:
            for one in dropped:
                store.unsubscribe(transaction.connection, *one)
            if is_on:
                store.subscribe(transaction.connection, box, role, transaction.now_ms)
            return store.subscriptions(transaction.connection)

        self._subscriptions = await self.database.write(commit)
        self.database.announce()
        for message in self.unread(reader, 1) if is_on else ():
            for observe in self.on_arrival if message.any else ():
                observe(message)

    async def carry_out(self, request: wire.Order | wire.Search) -> list[Message]:
        """Carry out a request of this or another machine on the messages here."""
        if isinstance(request, wire.Search):
            return self.database.read(
                store.search, request.role, request.project, request.kinds, unread=request.unread, limit=request.limit
            )
        party = codec.party_of(request)
        if request.verb == "take":
            homed = [one for id_ in request.ids[:1] if (one := self.get(id_)) and self.is_home(one)]
            for check in self.before_remote_take if homed else ():
                await check(party, homed[0])
            return [
                await self._change(one.id, lambda old: state.take(old, party, self.database.now_ms())) for one in homed
            ]
        if party.kind != "person" or not request.ids:
            raise Refused("only a person reads the mail of other machines", reason="agent_caller")
        if request.verb == "shown":
            await self.mark_shown(party, request.ids)
            return []
        if request.verb == "ack":
            return [await self.ack(party, request.ids[0], request.result)]
        return self.database.read(store.find, id_prefix(request.ids[0]))

    # In the background -----------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Send, route and expire messages until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.transport.run)
            nursery.start_soon(repeat, self._route)
            nursery.start_soon(repeat, self._keep_time)
            with self.directory.roles.changes() as changes:
                async for _ in changes:
                    self.wake()

    def wake(self) -> None:
        """Look at the routes and the outbox again, after a change in the fleet."""
        self._to_route.set()
        self.transport.wake()

    def _note_unrouted(self, message: Message) -> None:
        """Have news and released messages routed; :meth:`send` routes its own."""
        if (
            self.is_home(message)
            and store.is_new(message)
            and not message.places
            and (message.reply_to or message.version > 1)
        ):
            self._to_route.set()

    async def _route(self) -> None:
        for route in self.database.read(store.routes):
            for message in self.database.read(store.on_route, route, 1):
                places, project = self.directory.route(message)
                while (places, project) != (message.places, message.project) and await self.database.write(
                    partial(Transaction.route, route=route, places=places, project=project)
                ):
                    pass
            await trio.lowlevel.checkpoint()
        await self._to_route.wait()

    async def _keep_time(self) -> None:
        changed, due_ms = self.changed, self.database.read(store.next_due_ms)
        if due_ms is not None and due_ms <= self.database.now_ms():
            return await self.database.write(Transaction.tick)
        with trio.move_on_after(
            float("inf") if due_ms is None else min(LOOK_S, max(0, due_ms - self.database.now_ms()) / 1000)
        ):
            await changed.wait()
        return None


async def repeat(step: Callable[[], Awaitable[None]]) -> None:
    """Run a step again and again, with a pause after an error."""
    while True:
        with contained("mail") as failure:
            await step()
        if failure.error is not None:
            await trio.sleep(RETRY_S)


async def _cleaned(text: str, what: str, bytes_max: int) -> str:
    return (
        await trio.to_thread.run_sync(clean_text, text, what, bytes_max)
        if len(text) > 1_000
        else clean_text(text, what, bytes_max)
    )

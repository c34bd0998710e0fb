"""Handlers of ``say`` to sessions, for this machine's commands and for the owner's other machines."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any

import trio

from hive.redaction.redact import redact
from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import AMBIGUOUS, NOT_FOUND, MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import NodeId, base32
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channels, Directory, Incoming, Member
from node.base.agents.transcript import encodable, fit
from node.base.config.settings import REPLY_AS_USER
from node.base.features import Node
from node.base.messages import say as wire
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.base.operations.call import Call
from node.base.peers.asking import ask_all, check_reachable, open_channel, remote_error, why_missing
from node.base.peers.machine_names import find_machine
from node.base.peers.on_demand import link_s
from node.base.peers.purposes import PURPOSE_SAY
from node.base.peers.rights import SPEAK, may
from node.base.peers.serving import serve
from node.base.storage.databases import open_database
from node.base.supervisor import open_supervisor
from node.hooks.server import Hooks
from node.sessions.delivery.mods import Mods
from node.sessions.delivery.service import HOOK_START_S, Delivery, Key
from node.sessions.say.delivery import OUTCOME_S, SayDelivery, check_text, open_say_delivery
from node.sessions.say.queue import Entry, MessageQueue
from node.sessions.say.store import Message
from node.sessions.say.typed import BY_MOD, TYPED, approval_note, text_note
from node.sessions.transcripts.failures_and_corrections import mute_corrections
from node.sessions.watcher import Watcher

REPLY_S = OUTCOME_S + 10.0
"""Seconds that another machine has to reply; then it counts as unreachable."""
LOOK_S = 0.25
DRAFT = "draft"
"""Id and text of a message that is not sent, and only asks which way it would go."""
NOT_SENT = "not_sent"
"""The reason of an ``Unreachable`` after which a message certainly does not arrive."""
_CHOSEN_ID = re.compile(rf"[a-z0-9]{{{wire.CHOSEN_ID_CHARS}}}")

Request = wire.Say | wire.ListQueued | wire.DropQueued


@dataclass(slots=True)
class SayHandlers:
    """Handlers of ``say SESSION``, ``say list`` and ``say drop``.

    Attributes:
        end_stop: Ends the pause that a Stop has put on an agent's session, and returns whether there was one. Holds
            set it.
    """

    delivery: SayDelivery
    directory: Directory
    channels: Channels
    end_stop: Callable[[str, str], Awaitable[bool]] | None = None

    async def _say(self, call: Call) -> object:
        """Send a message; with ``typed`` it is a person's, and with ``resume`` it also ends the pause of a Stop."""
        text = call.text("text", bytes_max=3 * PROMPT_BYTES_MAX)
        check_text(text)
        member = find_machine(call.text("node", bytes_max=256), self._machines())
        request = _say_request(call, text)
        # The message comes first: a sender who may not write to the session is refused before anything goes on.
        message = (await self._ask(member, request))[0]
        if not call.flag("resume"):
            return message
        if message["state"] == "dropped" or self.end_stop is None:
            return message | {"resumed": False}
        try:
            is_resumed = await self.end_stop(request.agent, request.session)
        except MeshError as error:  # Not raised, or the person would send the message again.
            return message | {"resumed": False, "reason": f"the session stays paused: {error.message}"}
        if is_resumed:
            message = await self._latest_state(member, message)
        return message | {"resumed": is_resumed}

    async def _latest_state(self, member: Member, message: dict[str, Any]) -> dict[str, Any]:
        """Give a message a moment to reach a session that has just been resumed, and to begin its turn."""
        began_s = trio.current_time()
        with trio.CancelScope() as scope, suppress(MeshError):
            while message["state"] in ("queued", "handed"):
                scope.deadline = began_s + (OUTCOME_S if message["state"] == "handed" else HOOK_START_S)
                await trio.sleep(LOOK_S)
                rows = await self._ask(member, wire.ListQueued("", message["message"]))
                message = next((row for row in rows if row["message"] == message["message"]), message)
        return message

    async def _list(self, call: Call) -> object:
        """List the messages that wait; or one ``message`` in any state, as long as its ``node`` knows it.

        With ``draft``, list instead the message that the arguments of ``say.session`` would make. With
        ``unread``, also list those that an agent has, but has not read.
        """
        if call.flag("draft"):
            member = find_machine(call.text("node", bytes_max=256), self._machines())
            rows = await self._ask(member, wire.ListQueued("", DRAFT, _say_request(call, DRAFT)))
            return {"messages": [row for row in rows if row["message"] == DRAFT], "unheard": []}
        if message := encodable(call.optional_text("message", bytes_max=16) or ""):
            member = find_machine(call.text("node", bytes_max=256), self._machines())
            rows = await self._ask(member, wire.ListQueued("", message))
            return {"messages": rows, "unheard": []}
        messages, unheard = await self._gather(call, encodable(call.optional_text("session", bytes_max=64) or ""))
        return {"messages": messages, "unheard": unheard}

    async def _drop(self, call: Call) -> object:
        prefix = _name(call, "message", 64).lower()
        if _CHOSEN_ID.fullmatch(prefix) and (named := call.optional_text("node", bytes_max=256)):
            return (await self._ask(find_machine(named, self._machines()), wire.DropQueued(prefix)))[0]
        messages, unheard = await self._gather(call, "")
        found = find_by_id("messages", prefix, messages, lambda row: row["message"])
        if not found and unheard:
            raise Unreachable(f"no message {prefix!r} was found, but {', '.join(unheard)} did not answer")
        if not found:
            raise Usage(
                f"no message {prefix!r} waits; it may have been delivered", reason=NOT_FOUND, hint="hivemesh say list"
            )
        if len(found) > 1:
            raise Usage(f"several machines have a message {prefix!r}", reason=AMBIGUOUS, hint="hivemesh say list")
        return (
            await self._ask(find_machine(found[0]["node"], self._machines()), wire.DropQueued(found[0]["message"]))
        )[0]

    def _machines(self) -> list[Member]:
        return [self.directory.me, *(member for member in self.directory.members() if member.is_in_fleet)]

    async def _gather(self, call: Call, session: str) -> tuple[list[dict[str, Any]], list[str]]:
        """Collect the waiting messages of the call's ``node`` or of all own machines, and the names of silent ones."""
        me, *others = self._machines()
        request = wire.ListQueued(session, unread=call.flag("unread"))
        if named := call.optional_text("node", bytes_max=256):
            return await self._ask(find_machine(named, self._machines()), request), []
        own = await self._ask(me, request)
        answers = await ask_all((one for one in others if one.state != "stale"), lambda one: self._ask(one, request))
        unheard = [*answers.unheard, *(one for one in others if one.state == "stale")]
        rows = [*own, *(row for _, found in answers.got for row in found)]
        return sorted(rows, key=lambda row: row["at"]), sorted(member.name for member in unheard)

    async def _ask(self, member: Member, request: Request) -> list[dict[str, Any]]:
        here = member.node == self.directory.me.node
        reply = await (self._carry_out(member, request) if here else self._ask_other(member, request))
        return [_row(message, member) for message in reply.messages]

    async def _ask_other(self, member: Member, request: Request) -> wire.MessageStates:
        if isinstance(request, wire.Say):
            try:
                check_reachable(member, ", so nothing was sent")
            except Unreachable as error:
                error.reason = error.reason or NOT_SENT
                raise
        else:
            check_reachable(member)
        data = None
        with trio.move_on_after(REPLY_S + link_s(member)):
            async with open_channel(
                self.channels, member.node, PURPOSE_SAY, wire.SAY_MESSAGES.encode(request)
            ) as channel:
                try:
                    data = await channel.receive()
                except Unreachable as closed:
                    if why_missing(closed) == "refused":
                        raise Refused(closed.message, reason="role") from None
        if data is None:
            raise Unreachable(
                f"{member.label} did not answer, and may or may not have done it",
                hint="look before you repeat it: hivemesh say list",
            )
        reply = wire.SAY_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if isinstance(reply, wire.SayRefused):
            raise remote_error(reply.reason, reply.message, reply.hint)
        if not isinstance(reply, wire.MessageStates) or not (reply.messages or isinstance(request, wire.ListQueued)):
            raise PeerFault(f"{member.label} sent an invalid reply")
        return reply

    async def _carry_out(self, sender: Member, request: Request) -> wire.MessageStates:
        delivery = self.delivery
        if isinstance(request, wire.Say):
            entries = [
                await delivery.queue(
                    request.agent,
                    request.session,
                    request.text,
                    by=sender.name,
                    sender=sender.node,
                    typed=request.typed,
                    phone=request.phone,
                    full_control=request.full_control,
                    after_turn=request.after_turn,
                    chosen_id=_checked_id(request.message),
                )
            ]
            await delivery.wait_outcome(entries[0])
        elif isinstance(request, wire.ListQueued) and (draft := request.draft):
            unsent = Message(DRAFT, draft.agent, draft.session, "", DRAFT, sender.node, sender.name, 0)
            entry = Entry(replace(unsent, typed=draft.typed, phone=draft.phone, full_control=draft.full_control))
            return wire.MessageStates((replace(self._state(entry), steers=delivery.would_steer(entry)),))
        elif isinstance(request, wire.ListQueued) and request.message:
            entries = [found] if (found := delivery.messages.find(request.message)) else []
        elif isinstance(request, wire.ListQueued):
            listed = [*(delivery.unread() if request.unread else ()), *delivery.messages.waiting()]
            entries = [entry for entry in listed if entry.message.session.startswith(request.session)]
            entries = entries[-wire.QUEUED_MAX :]
        elif refused := delivery.refusal(sender.node):
            raise refused
        else:
            entries = [await self._withdraw(sender, request.message)]
        return wire.MessageStates(tuple(map(self._state, entries)))

    async def _withdraw(self, sender: Member, message: str) -> Entry:
        messages = self.delivery.messages
        if _CHOSEN_ID.fullmatch(message) and (unseen := await messages.rule_out(message, read_clock().wall_ms)):
            return unseen
        return await messages.drop(message, f"dropped from {sender.unique_name}")

    def _state(self, entry: Entry) -> wire.MessageState:
        one = entry.message
        way = self.delivery.way(entry)
        if way == BY_MOD:
            way = TYPED
        text = fit(redact(one.text), wire.PREVIEW_BYTES_MAX)
        reason = fit(self.delivery.explain(entry), wire.REASON_BYTES_MAX)
        return wire.MessageState(
            one.id,
            one.agent,
            one.session,
            one.project,
            text,
            fit(one.sender_name, 64),
            one.at_ms,
            entry.state,
            reason,
            way,
        )

    async def serve(self, one: Incoming) -> None:
        """Answer the request of another machine."""
        await one.channel.send(wire.SAY_MESSAGES.encode(await self._reply_to(one)))

    async def _reply_to(self, one: Incoming) -> wire.MessageStates | wire.SayRefused:
        sender = self.directory.member(one.channel.peer)
        request = wire.SAY_MESSAGES.decode_untrusted(one.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if sender is None or not isinstance(request, Request):
            raise PeerFault("this is no request of a member")
        try:
            return await self._carry_out(sender, request)
        except MeshError as error:
            return wire.SayRefused(
                error.cause, fit(error.message, wire.REASON_BYTES_MAX), fit(error.hint, wire.REASON_BYTES_MAX)
            )


def _row(message: wire.MessageState, member: Member) -> dict[str, Any]:
    """Convert a message to JSON."""
    fields = asdict(message)
    at_ms = fields.pop("at_ms")
    way = fields.pop("way")
    if message.message != DRAFT:
        del fields["steers"]
    note = "" if message.state == "dropped" else text_note(message.text, way)
    reason = "; ".join(filter(None, (note, message.reason)))
    fields["approval_note"] = None if message.state == "dropped" else approval_note(message.agent, way)
    place = {"node": base32(member.node), "name": member.name}
    return {"at": rfc3339(at_ms), **fields, "reason": reason or None, "typed": way == TYPED, **place}


def _say_request(call: Call, text: str) -> wire.Say:
    phone = call.optional_text("phone", bytes_max=16) or ""
    agent, session = _name(call, "agent", 16), _name(call, "session", 64)
    say = wire.Say(agent, session, text, call.flag("typed"), phone, call.flag("full_control"), call.flag("after_turn"))
    return replace(say, message=_checked_id(call.optional_text("message", bytes_max=64) or ""))


def _checked_id(chosen: str) -> str:
    if chosen and not _CHOSEN_ID.fullmatch(chosen):
        raise Usage(f"the id of a message must have {wire.CHOSEN_ID_CHARS} small letters or digits")
    return chosen


def _name(call: Call, argument: str, bytes_max: int) -> str:
    if not (text := encodable(call.text(argument, bytes_max=bytes_max))):
        raise Usage(f"the {argument} is missing")
    return text


@asynccontextmanager
async def open_say(node: Node, watcher: Watcher, hooks: Hooks, to_sessions: Delivery) -> AsyncIterator[SayHandlers]:
    """Open the queue of messages, deliver them, and serve other machines.

    Raises:
        Damaged, OurFault: The database cannot be opened.
    """
    live, directory, channels = node.live, node.replica, node.channels

    def refusal(sender: NodeId) -> Refused | None:
        return (
            None
            if sender == directory.me.node
            else may(SPEAK, directory.me, directory.member(sender), live.rights()).refusal
        )

    def consent() -> bool | None:
        if REPLY_AS_USER not in live.current.stated:
            return None
        return live.current.sessions_reply_as_user

    async def mute_lessons(key: Key) -> None:
        await watcher.database.write(partial(mute_corrections, *key, read_clock().wall_ms))

    with closing(open_database(node.home, "say.db")) as database:
        queue = MessageQueue(database, node.journal)
        mods = Mods(watcher.process_of, consent)
        live.on_reload(mods.end_if_refused)
        delivery = SayDelivery(queue, watcher, read_clock, refusal, to_sessions, hooks.marks, mute_lessons, mods)
        async with open_say_delivery(delivery, hooks), open_supervisor("messages to sessions") as nursery:
            handlers = SayHandlers(delivery, directory, channels)
            nursery.keep_running("messages to sessions", serve, channels, directory, PURPOSE_SAY, handlers.serve)
            yield handlers

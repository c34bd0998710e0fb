"""The sender of ``say``: accepts messages for this machine's sessions, and chooses when each is handed over.

Both agents can hold a wake-up back, so a message counts as delivered only when its turn begins. A person's
message is typed where that is possible (:mod:`node.sessions.say.typed`), and only between two turns: during a turn, a
dialog could open under its Enter. The mod and Codex's server also take a person's words during a turn, and the model
reads them before its next tool call. All else waits here, where it can be withdrawn, and a pause holds it back.
"""

from __future__ import annotations

import logging
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial

import trio

from mesh.base.clock import Now
from mesh.base.errors import MeshError, Refused, Usage
from mesh.base.ids import short_session
from mesh.base.names import NodeId, base32
from mesh.base.recent import put_newest
from node.base.agents.formats import sessions_of
from node.base.agents.prompt_text import Author, prompt_for, without_command
from node.base.agents.registry import find_hook, title_of
from node.base.agents.say_label import LABEL, with_label
from node.base.agents.transcript import encodable
from node.base.messages.say import TEXT_BYTES_MAX
from node.base.supervisor import Supervisor, explain, open_supervisor, run_supervised
from node.hooks.event import HookEvent, HookReply
from node.hooks.marks import Marks
from node.hooks.protocol import IDLE, LISTEN, MOD_FAILED, STOP, TEXT_CHARS_MAX, USER_PROMPT
from node.hooks.server import Hooks
from node.sessions.delivery.mods import Mods
from node.sessions.delivery.service import HOOK_START_S, RETRY_S, SESSIONS_MAX, Delivery, Key, SenderRank
from node.sessions.say.queue import Entry, MessageQueue
from node.sessions.say.store import Message
from node.sessions.say.typed import (
    AS_TEXT,
    AS_USER,
    BY_MOD,
    CLEARS,
    MOD_COMMANDS,
    NO_CONSENT,
    NO_MOD,
    NOT_FULL,
    NOT_READY,
    TYPED,
    Typist,
    command_in,
    command_refusal,
    meant_command,
)
from node.sessions.status.summary import SessionState
from node.sessions.watcher import Watcher

KEPT_MS = 24 * 3_600_000
"""Age of a waiting message; then it is dropped."""
OUTCOME_S = 12.0
"""Seconds that a sender waits for the delivery to an idle session; then it is told how far the message has come."""
TURN_S = 8.0
"""Seconds in which a typed message must begin a turn; then it counts as handed over."""
SETTLE_S = 1.0
"""Pause after a typed message, in which its session's status follows."""
_BUSY = {
    "working": "the session is working; it gets the message at the end of its turn",
    "stuck": "the session seems stuck; it gets the message at the end of its turn",
    "needs_you": "the session is waiting for an answer in the inbox; it gets the message at the end of its turn",
}
_STEERED = "the agent reads it before its next tool call"
_UNCONFIRMED = "the agent has not confirmed it"
_SUBMITTED = "the agent reads it as soon as no menu is open in its window"

_log = logging.getLogger(__name__)
_NAME = "messages to sessions"


def check_text(text: str) -> None:
    """Check the text of a message.

    Raises:
        Usage: It is empty, too long or not Unicode.
    """
    if not text.strip():
        raise Usage("the message is empty")
    if encodable(text) != text or "\0" in text:
        raise Usage("the message is not valid UTF-8 text")
    if len(text.encode()) > TEXT_BYTES_MAX:
        raise Usage(
            f"the message is longer than {TEXT_BYTES_MAX} bytes",
            hint="write it to a file, and ask the agent to read that",
        )


def labelled(entries: list[Entry]) -> str:
    """Join messages, each after a line with its source; so none begins with a slash either."""
    messages = (entry.message for entry in entries)
    return "\n\n".join(with_label(one.text, one.sender_name if one.sender else None) for one in messages)


def _words_to_type(message: Message) -> str:
    return prompt_for(message.agent, message.text, Author.PHONE if message.phone else Author.PERSON)


def _sign(entry: Entry) -> str:
    """Return the text by which a message is known in the prompt that a hook reports."""
    if entry.way == BY_MOD or entry.steers:
        return entry.message.text.strip()[: TEXT_CHARS_MAX // 2]
    if entry.way == TYPED:
        return _words_to_type(entry.message).strip()
    return LABEL


def _order(message: Message) -> dict[str, object]:
    """Return what a mod is told to do."""
    if command := meant_command(message.text):
        arguments = message.text.strip().removeprefix(command).strip()
        return {"message": message.id, "command": command.removeprefix("/"), "args": arguments}
    return {"message": message.id, "text": without_command(message.text), "steers": not message.after_turn}


@dataclass(slots=True)
class SayDelivery:
    """Accepts messages and hands them to the sessions.

    Attributes:
        refusal: Returns the error for a machine that may not speak to sessions here, else None.
        marks: A session is marked while a message waits, since its Stop hook otherwise does not wait for a busy node.
        mute_lessons: Keeps the prompt that a session is about to get from teaching a lesson.
        ask_consent: Asks the person whether an agent's mod may submit replies. The inbox sets it.
        veto: Returns the reason why an agent's session must not be replaced by a new one. Budgets set it.
    """

    messages: MessageQueue
    sessions: Watcher
    clock: Callable[[], Now]
    refusal: Callable[[NodeId], Refused | None]
    delivery: Delivery
    marks: Marks
    mute_lessons: Callable[[Key], Awaitable[None]]
    mods: Mods
    ask_consent: Callable[[], Awaitable[None]] | None = None
    veto: Callable[[str, str], str] = lambda agent, session: ""
    _marked: set[Key] = field(default_factory=set)
    _waking: set[Key] = field(default_factory=set)
    _delivered_ms: dict[Key, int] = field(default_factory=dict)
    _typist: Typist | None = None
    _turn_began: dict[Key, trio.Event] = field(default_factory=dict)

    def use_typist(self, typist: Typist) -> None:
        """Begin to type messages; until the terminals are open, such messages wait."""
        self._typist = typist
        self.messages.notify()

    def way(self, entry: Entry) -> str:
        """Return one of AS_USER, or the reason why a message goes as text. While it waits, that can change."""
        message = entry.message
        if entry.way:
            return entry.way
        if not (message.typed or message.phone) or message.sender is None:
            return AS_TEXT
        way = TYPED if self._typist is None else self._typist.way(message.key, message.sender, message.phone)
        if way == TYPED and not (message.phone and meant_command(message.text)):
            return way
        return self._way_by_mod(message) or way

    def _way_by_mod(self, message: Message) -> str:
        """Return BY_MOD for a person's message, or the reason against it; empty if no mod could take such a message."""
        command = meant_command(message.text)
        if command and message.phone:
            command = message.text.strip()  # Its arguments could name a file.
        if not sessions_of(message.agent).has_mod or command not in ("", *MOD_COMMANDS):
            return ""
        if message.phone and not message.full_control:
            return NOT_FULL
        if not self.mods.consent():
            return NO_CONSENT
        if not self.mods.is_loaded(message.key):
            return NO_MOD
        return BY_MOD

    def _check_command(self, entry: Entry) -> Refused | None:
        """Return the error for a person's command that must not or cannot be run. As text it would be of no use."""
        message = entry.message
        command, way = meant_command(message.text), self.way(entry)
        if not command or way == AS_TEXT:
            return None
        if command in CLEARS:
            why = "it is paused" if self.delivery.is_paused(message.key) else self.veto(*message.key)
            if why:
                return Refused(f"this session cannot be cleared now: {why}", reason="command")
        if way == BY_MOD or (way == TYPED and not message.phone):
            return None
        return command_refusal(command, way)

    def _refuse_behind_clear(self, key: Key) -> None:
        """Raise Refused while a command waits that ends the session, and with it all that waits for the session."""
        for entry in self.messages.waiting(key):
            if meant_command(entry.message.text) in CLEARS and self.way(entry) in AS_USER:
                hint = f"send this to the new session then, or first: hivemesh say drop {entry.message.id}"
                raise Refused("this session is cleared when its turn ends", reason="ended", hint=hint)

    def _may_steer(self, entry: Entry) -> bool:
        """Tell whether a waiting message is a person's that can go into a running turn now."""
        message = entry.message
        if message.after_turn or message.sender is None or not (message.typed or message.full_control):
            return False
        if self._status(message.key) not in _BUSY or self.delivery.is_paused(message.key):
            return False
        if meant_command(message.text):
            return False
        if sessions_of(message.agent).steers:
            return True
        return entry.way in ("", BY_MOD) and self._way_by_mod(message) == BY_MOD

    def would_steer(self, draft: Entry) -> bool:
        """Tell whether a message would reach its session during a turn, and not only at the end."""
        message = draft.message
        if not (message.typed or message.full_control):
            return False
        if sessions_of(message.agent).steers:
            process = self.sessions.process_of(*message.key)
            return process is not None and process.served
        return self._way_by_mod(message) == BY_MOD

    def unread(self) -> list[Entry]:
        """List the messages that agents have taken, and whose reading they will report."""
        return [entry for entry in self.messages.handed() if entry.steers or entry.way == BY_MOD]

    def _take_texts(self, key: Key) -> list[Entry]:
        entries = self.messages.take(key, lambda entry: self.way(entry) not in AS_USER)
        for entry in entries:
            entry.way = self.way(entry)
        return entries

    def pending(self, agent: str, session: str) -> bool:
        """Tell whether a message waits for a session, or is being handed over."""
        return bool(self.messages.waiting((agent, session)))

    def can_reach(self, key: Key) -> bool:
        """Tell whether a text would get to a session without a person's help: now, or at the end of this turn."""
        if self.delivery.is_paused(key):
            return False
        return self._status(key) in _BUSY or (self._may_wake(key) and self.delivery.can_wake(key))

    def delivered_ms(self, agent: str, session: str) -> int | None:
        """Return the time of the last delivery to a session since the node started."""
        return self._delivered_ms.get((agent, session))

    async def queue(
        self,
        agent: str,
        session: str,
        text: str,
        *,
        by: str = "rule",
        sender: NodeId | None = None,
        typed: bool = False,
        phone: str = "",
        full_control: bool = False,
        after_turn: bool = False,
        chosen_id: str = "",
    ) -> Entry:
        """Queue a message of a machine's user or, without a sender, of a rule; returns once it is on disk.

        For a ``chosen_id`` that is known, the earlier message is returned.

        Raises:
            Refused: The sender lacks the right, the session cannot get messages or run this command, or too many wait.
            Usage: The text is invalid.
            StorageFull, Damaged, OurFault: It was not queued.
        """
        if sender is not None and (refused := self.refusal(sender)):
            raise refused
        if chosen_id and (known := self.messages.find(chosen_id)):
            return known
        check_text(text)
        state = self._state((agent, session))
        if state is None or state.body.status == "ended":
            heirs = [one.body.session for one in self.sessions.listed() if one.body.cleared_from == session]
            hint = f"to continue it: hivemesh open {short_session(session)}"
            if heirs:
                hint = f"it was cleared; its window now has the session {heirs[0][:13]}"
            elif sessions_of(agent).starts_with_prompt:
                hint = f"if its window is open, as after /clear or /resume, type a prompt there; else, {hint}"
            raise Refused("this session has ended", reason="ended", hint=hint)
        hook = find_hook(agent)
        if hook is None or not (IDLE in hook.events or hook.can(STOP, "continue")):
            raise Refused(f"sessions of {title_of(agent)} take no messages", reason="agent")
        if not (self.delivery.can_wake((agent, session)) or self.delivery.has_hooks(agent) or state.source == "hook"):
            raise Refused(
                f"{title_of(agent)} takes messages through hooks, and its machine has none; type there: hivemesh init",
                reason="no_hooks",
            )
        name = chosen_id or base32(secrets.token_bytes(5))
        now_ms = self.clock().wall_ms
        message = Message(
            name, agent, session, state.body.project, text, sender, by, now_ms, typed, phone, full_control, after_turn
        )
        if state.body.no_hooks and not self.delivery.can_wake(message.key) and self.way(Entry(message)) != TYPED:
            hint = "restart it in its window, and send the message again"
            raise Refused("this session runs without hooks, so no message reaches it", reason="no_hooks", hint=hint)
        if refused := self._check_command(Entry(message)):
            raise refused
        if sender is not None:
            self._refuse_behind_clear(message.key)
        entry = await self.messages.add(message)
        is_undecided = self.way(entry) == NO_CONSENT and self.mods.consent() is None
        if is_undecided and self.ask_consent and self.delivery.has_hooks(agent):
            await self.ask_consent()
        return entry

    async def wait_outcome(self, entry: Entry) -> None:
        """Wait until a message is delivered, unless that is not about to happen."""
        key, began_s = entry.message.key, trio.current_time()
        with trio.CancelScope() as scope:
            while (under_way := entry.taken or entry.state == "handed") or (
                entry.state == "queued" and not entry.reason and (self._may_wake(key) or self._may_steer(entry))
            ):
                scope.deadline = began_s + (OUTCOME_S if under_way and not entry.steers else HOOK_START_S)
                await self.messages.changed.wait()
        await self.flush()

    def explain(self, entry: Entry) -> str:
        """Say why a message is in its state."""
        key = entry.message.key
        if entry.state == "handed" and not entry.reason:
            return "; ".join(filter(None, ["no turn has begun yet", sessions_of(key[0]).holds_back]))
        if entry.state != "queued":
            return entry.reason
        if entry.taken:
            return "it is being handed to the session"
        if self.delivery.is_paused(key):
            return "the session is paused; it gets the message when it is resumed"
        if busy := _BUSY.get(self._status(key)):
            return busy
        if self.way(entry) not in AS_USER and not self.delivery.can_wake(key):
            if (hook := find_hook(key[0])) and IDLE not in hook.events:
                return f"{title_of(key[0])} cannot be woken; it gets the message at the end of its next turn"
            return (
                "no hook waits in this session; it gets the message at the end of its next turn, "
                "if it began after `hivemesh init`"
            )
        return entry.reason or "the session gets the message when it is known to be idle"

    def _state(self, key: Key) -> SessionState | None:
        return next((state for state in self.sessions.listed() if (state.body.agent, state.body.session) == key), None)

    def _status(self, key: Key) -> str:
        state = self._state(key)
        return "unknown" if state is None else state.body.turn_status

    def _may_wake(self, key: Key) -> bool:
        if self.delivery.is_paused(key):
            return False
        state = self._state(key)
        waiting = self.messages.waiting(key)
        # Only by the mod: a sub-agent's dialog could open under a typed Enter.
        if state and state.awaits_subagents and waiting and self.way(waiting[0]) == BY_MOD:
            return True
        return self._status(key) in ("your_turn", "limited")

    def _drop_void(self) -> None:
        """Drop the messages that must no longer be delivered."""
        for entry in self.messages.waiting():
            message = entry.message
            if entry.taken:
                continue
            if self._status(message.key) == "ended":
                self.messages.settle(entry, "dropped", "the session ended")
            elif self.clock().wall_ms - message.at_ms > KEPT_MS:
                self.messages.settle(entry, "dropped", f"it waited for {KEPT_MS // 3_600_000} hours")
            elif message.sender is not None and self.refusal(message.sender):
                self.messages.settle(entry, "dropped", f"{message.sender_name} may no longer speak to sessions here")
            elif refused := self._check_command(entry):
                self.messages.settle(entry, "dropped", refused.message)
        for entry in self.messages.handed():
            if entry.steers and self._status(entry.message.key) == "ended":
                self.messages.settle(entry, "dropped", "the session ended")

    def _finish(self, entries: list[Entry], state: str, reason: str = "") -> None:
        if state != "queued":
            put_newest(self._delivered_ms, entries[0].message.key, self.clock().wall_ms, SESSIONS_MAX)
        for entry in entries:
            self.messages.settle(entry, state, reason)

    def observe(self, event: HookEvent) -> None:
        """Confirm a message when it comes as a prompt, and take back those that an interruption has discarded."""
        key = event.agent, event.session
        if event.subagent or event.name not in (USER_PROMPT, "Interrupt"):
            return
        if event.name == USER_PROMPT and key in self._turn_began:
            self._turn_began[key].set()
        under_way = [entry for entry in self.messages.waiting(key) if entry.steers and entry.way != BY_MOD]
        for entry in (*self.messages.handed(), *under_way):
            if entry.message.key != key:
                continue
            if event.name == USER_PROMPT and _sign(entry) in event.text:
                self._finish([entry], "delivered")
            elif event.name == "Interrupt" and entry.steers and not entry.taken:
                entry.steers = False
                if entry.message.phone:  # It may have been revoked since, which withdraws only what waits.
                    self._finish([entry], "dropped", "the turn was interrupted before the agent read it")
                else:
                    self._finish([entry], "queued")

    def take_report(self, event: HookEvent) -> None:
        """End a command that a mod has run; a message that it could not submit goes as text."""
        entry = self.messages.find(event.call_id)
        if entry is None or entry.way != BY_MOD:
            return
        if event.reason != MOD_FAILED:
            self._finish([entry], "delivered", event.text)
        elif meant_command(entry.message.text):
            self._finish([entry], "dropped", "the agent did not take this command")
        else:
            entry.way, entry.steers = NO_MOD, False
            self._finish([entry], "queued")

    def offer(self, event: HookEvent, continued: int) -> HookReply | None:
        """Give a session its messages at the end of a turn."""
        self._drop_void()
        if not (entries := self._take_texts((event.agent, event.session))):
            return None
        return HookReply(
            text=labelled(entries), on_taken=lambda taken: self._finish(entries, "delivered" if taken else "queued")
        )

    async def _wake(self, key: Key, entries: list[Entry]) -> None:
        try:
            await self.delivery.wake(key, labelled(entries), partial(self._finish, entries))
        except* Exception as group:
            self._finish(entries, "queued", f"{explain('waking a session', group).message}; the node tries again")
            await trio.sleep(RETRY_S)
        self._waking.remove(key)
        self.messages.notify()

    async def _type(self, typist: Typist, key: Key, entry: Entry) -> None:
        self._turn_began[key] = trio.Event()
        try:
            await self._type_and_settle(typist, key, entry)
        except* Exception as group:  # Some of it may be typed, so it is not tried again.
            self._finish([entry], "dropped", explain("typing a message", group).message)
        del self._turn_began[key]
        if entry.way == TYPED:
            await trio.sleep(SETTLE_S)
        self._waking.remove(key)
        self.messages.notify()

    async def _type_and_settle(self, typist: Typist, key: Key, entry: Entry) -> None:
        text = _words_to_type(entry.message)
        await trio.sleep_until(self.delivery.goes_on_until_s(key))
        if entry.message.phone:
            await self.mute_lessons(key)
        typing = await typist.type(key, text, partial(self._may_wake, key), may_attach=not entry.message.phone)
        if typing.state == "untouched" and not self._may_wake(key):
            entry.way = ""
            self._finish([entry], "queued")
        elif typing.state == "untouched" and not command_in(text):
            entry.way = NOT_READY
            if self._way_by_mod(entry.message) == BY_MOD:
                entry.way = BY_MOD
            self._finish([entry], "queued")
        elif typing.state in ("untouched", "refused"):
            # As text a command is of no use, and while it waited it would hold up all later messages.
            self._finish([entry], "dropped", typing.detail)
        elif typing.state == "unsent":
            self._finish([entry], "handed", typing.detail)
        elif command_in(text):
            self._finish([entry], "delivered", "it was entered as a command, whose result is not reported here")
        else:
            with trio.move_on_after(TURN_S) as waiting:
                await self._turn_began[key].wait()
            if waiting.cancelled_caught:
                self._finish([entry], "handed", "it was typed, but no turn has begun yet")
            else:
                self._finish([entry], "delivered")

    async def _submit(self, key: Key, entry: Entry) -> None:
        """Give a message to the mod, or to the running turn of an agent that has its own way for that."""
        try:
            if not entry.steers:
                await trio.sleep_until(self.delivery.goes_on_until_s(key))
            if entry.message.phone:
                await self.mute_lessons(key)
            if entry.way == BY_MOD:
                await self._give_to_mod(key, entry)
            else:
                # Also a node that stops must learn the answer, or it would send the message again.
                with trio.move_on_after(TURN_S, shield=True) as asking:
                    await self.delivery.steer(key, labelled([entry]))
                if entry.taken:  # Else its hook has come first.
                    self._finish([entry], "handed", _UNCONFIRMED if asking.cancelled_caught else _STEERED)
        except* MeshError:
            self._give_up(entry)
        # The next message waits until the session's status shows this one.
        with trio.move_on_after(TURN_S):
            while entry.state == "handed" and not entry.steers:
                await self.messages.changed.wait()
        self._waking.remove(key)
        self.messages.notify()

    async def _give_to_mod(self, key: Key, entry: Entry) -> None:
        if self.delivery.is_paused(key) or not (entry.steers or self._may_wake(key)):
            entry.way, entry.steers = "", False
            self._finish([entry], "queued")
        elif not await self.mods.submit(key, _order(entry.message)):
            self._give_up(entry)
        elif entry.taken:  # Else the mod's report has come first.
            self._finish([entry], "handed", _STEERED if entry.steers else _SUBMITTED)

    def _give_up(self, entry: Entry) -> None:
        """Let a message wait for the turn's end if that is still to come, and else go as text."""
        entry.way = "" if entry.steers else NO_MOD
        entry.message, entry.steers = replace(entry.message, after_turn=True), False
        self._finish([entry], "queued")

    def _steer(self, key: Key, nursery: Supervisor) -> None:
        """Begin to give a working session the oldest message that need not wait."""
        entry = next(filter(self._may_steer, self.messages.waiting(key)), None)
        if entry is None or entry.taken:
            return
        entry.taken = entry.steers = True
        if sessions_of(key[0]).has_mod:
            entry.way = BY_MOD
        self._waking.add(key)
        nursery.start_soon(self._submit, key, entry)

    def _hand_over(self, key: Key, nursery: Supervisor) -> None:
        """Begin to give an idle session its oldest messages; a person's goes alone."""
        first = self.messages.waiting(key)[0]
        way = self.way(first)
        if way not in AS_USER:
            if self.delivery.can_wake(key) and (entries := self._take_texts(key)):
                self._waking.add(key)
                nursery.start_soon(self._wake, key, entries)
        elif self._typist is not None and self.messages.take(key, lambda entry: entry is first):
            first.way = way
            self._waking.add(key)
            if way == BY_MOD:
                nursery.start_soon(self._submit, key, first)
            else:
                nursery.start_soon(self._type, self._typist, key, first)
            self.messages.notify()  # Its sender now waits longer.

    async def flush(self) -> None:
        """Delete ended messages from the disk; after an error the next change tries again."""
        try:
            await self.messages.flush()
        except MeshError as error:
            _log.warning("a message that no longer waits could not be deleted: %s", error.message)

    async def run(self) -> None:
        """Wake idle sessions and delete ended messages, until cancelled."""
        async with open_supervisor(_NAME) as nursery:
            nursery.keep_running(_NAME, self._run_watching)
            await run_supervised(_NAME, self._run_waking, nursery)

    async def _run_waking(self, nursery: Supervisor) -> None:
        while True:
            changed = self.messages.changed.next()
            self._drop_void()
            keys = {entry.message.key for entry in self.messages.waiting()}
            for key in keys ^ self._marked:
                self.marks.set("say", *key, marked=key in keys)
            self._marked = keys
            for key in keys - self._waking:
                if self._may_wake(key):
                    self._hand_over(key, nursery)
                else:
                    self._steer(key, nursery)
            await self.flush()
            with trio.move_on_after(RETRY_S if self.messages.waiting() else float("inf")):
                await changed.wait()

    async def _run_watching(self) -> None:
        with self.sessions.changes() as changes:
            async for _ in changes:  # The end of a pause is such a change too.
                if self.messages.waiting() or self.messages.handed():
                    self.messages.notify()


@asynccontextmanager
async def open_say_delivery(say: SayDelivery, hooks: Hooks) -> AsyncIterator[SayDelivery]:
    """Deliver messages while the block runs."""
    hooks.observe(say.observe)
    hooks.respond(LISTEN, say.mods.listen)
    say.mods.on_report = say.take_report
    say.delivery.senders.add(say, SenderRank.SAY)
    say.delivery.on_idle_hook.append(say.messages.notify)
    async with open_supervisor(_NAME) as nursery:
        nursery.start_soon(say.run)
        yield say
    # Hooks are served until the node has closed; a message given to one after the flush would come again at the start.
    say.delivery.senders.remove(say)
    with trio.CancelScope(shield=True):
        await say.flush()

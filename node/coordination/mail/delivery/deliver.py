"""The sender of mail: offers arrived messages to sessions, and marks one as shown when their transcript has it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Literal, Protocol

import trio

from mesh.base.throttle import throttle
from node.base.agents.registry import hook_of
from node.base.operations.caller import ProcessKey
from node.base.supervisor import contained
from node.base.wakeup import Wakeup
from node.coordination.mail.delivery.history import History
from node.coordination.mail.delivery.quote import quote_mail
from node.coordination.mail.message import INTERRUPTS, Message
from node.coordination.mail.service import Mail
from node.coordination.roles.proven_caller import Party
from node.hooks.event import HookEvent, HookReply
from node.hooks.marks import Marks
from node.hooks.protocol import AFTER_CALL, MAIL_SENTENCE, PRE_TOOL_USE, SESSION_START, STOP, USER_PROMPT
from node.inbox.sources.questions import NodeQuestions, Question
from node.sessions.delivery.service import Delivery, Key
from node.sessions.delivery.transcript_search import READ_BYTES_MAX, find_ids, size_of

OFFERS_MAX = 3
"""Offers of one message, and as many wake-ups for it; after them it waits until a session reads its mail, and the inbox
says so.
"""
CONTINUED_MAX = 3
"""Times that mail continues one turn, within the limit that it shares with ``say``; then the turn ends."""
WINDOW_MAX = 50
"""Unread messages of a session that are considered, in the order of reading; the others follow as these are read."""
WRITTEN_S = 30.0
"""Seconds that an idle agent has to write an offer into its transcript; then the offer counts as lost."""
SILENT_S = 20.0
"""Seconds after which the inbox tells of a session that could not be woken; Codex reads its queue every 10."""
REMIND_S = 60.0
"""Seconds after which an idle session that has not read its announced mail is woken again."""
LOOK_S = 0.1
"""Shortest pause between two searches of a transcript; it grows with the age of the offer, up to RETRY_S."""
RETRY_S = 5.0
"""Pause after the store has failed."""
PAUSE_S = 0.03
"""Least time between two reviews of the sessions."""

Moment = Literal["call", "turn", "idle"]
"""Around a tool call, at the end of a turn, or while the session is idle."""


@dataclass(frozen=True, slots=True)
class Running:
    """A running session of this machine.

    Attributes:
        since_ms: Start of its status; a change shows a turn that was too short to be seen.
    """

    party: Party
    process: ProcessKey | None
    idle: bool
    since_ms: int | None = None


class Sessions(Protocol):
    """This machine's sessions, without those of delegated tasks."""

    def running(self) -> dict[Key, Running]:
        """Return the running ones."""

    def party(self, agent: str, session: str) -> Party:
        """Describe one."""

    def transcript(self, key: Key) -> str:
        """Return the path of a transcript; empty if none is known, as in a sandbox."""

    def is_alive(self, process: ProcessKey) -> bool:
        """Tell whether a process runs."""


@dataclass(slots=True)
class _Reader:
    """The delivery to one process of one session.

    Attributes:
        offered: Time of each offer that the transcript does not show yet.
        offset: Place in the transcript from which these are searched.
        uncounted: Offers that the store does not know yet.
        announced: The messages for which it got the fixed sentence.
        waking: Cancels the attempt to wake it, and withdraws the item in the inbox.
        busy_s: Last time at which it was seen at work.
        gave_up: The attempt only tells the inbox, because the wake-ups for its mail are used up.
        checked: The unread messages whose earlier offers were searched.
    """

    party: Party
    process: ProcessKey | None
    transcript: str = ""
    mode: str = ""
    offered: dict[str, float] = field(default_factory=dict)
    offset: int = 0
    uncounted: list[str] = field(default_factory=list)
    announced: set[str] = field(default_factory=set)
    waking: trio.CancelScope | None = None
    busy_s: float = 0.0
    gave_up: bool = False
    has_waiting: bool = False
    has_ended: bool = False
    since_ms: int | None = None
    checked: set[str] = field(default_factory=set)

    @property
    def key(self) -> Key:
        return self.party.agent, self.party.session

    def stop_waking(self) -> None:
        if self.waking is not None:
            self.waking.cancel()
            self.waking = None


@dataclass(slots=True)
class MailDelivery:
    """Delivers the mail of this machine's sessions."""

    mail: Mail
    sessions: Sessions
    history: History
    delivery: Delivery
    marks: Marks
    decisions: NodeQuestions
    _readers: dict[Key, _Reader] = field(default_factory=dict)
    _orphans: list[Message] = field(default_factory=list)
    _due: Wakeup = field(default_factory=Wakeup)

    def notify(self) -> None:
        """Have the sessions reviewed."""
        self._due.set()

    def note_arrival(self, message: Message) -> None:
        """Mark the readers of a message at once, so that it is not confirmed to its sender before their next call would
        get it.
        """
        for key, reader in self._readers.items():
            if (
                not reader.has_waiting
                and message.to.session in ("", key[1])
                and self.mail.is_for(message, reader.party)
            ):
                self.marks.set("mail", *key, marked=True)
        self.notify()

    def note_read(self, party: Party, messages: Sequence[Message]) -> None:
        """Expect the messages that a session has fetched itself in its transcript."""
        if party.kind == "session" and messages:
            reader = self._reader(party, None)
            reader.has_waiting = False
            self._expect(reader, [message.id for message in messages])

    def observe(self, event: HookEvent) -> None:
        """Follow a session's turns."""
        if event.subagent:
            return
        if event.name == "SessionEnd":
            self.history.note_end(event.session)
        if reader := self._readers.get((event.agent, event.session)):
            reader.mode, reader.transcript = event.mode or reader.mode, event.transcript or reader.transcript
            if event.name in (SESSION_START, "SessionEnd"):
                reader.has_ended = event.name == "SessionEnd"
            if event.name in (USER_PROMPT, PRE_TOOL_USE):
                reader.stop_waking()
            if event.name == STOP:
                reader.busy_s = trio.current_time()
        if event.name in (STOP, SESSION_START, "SessionEnd"):
            self.notify()

    async def at_call(self, event: HookEvent) -> HookReply:
        """Give a session its mail after a call; before it only if the gate denies it, because no hook follows then."""
        is_denied = event.reason == PRE_TOOL_USE and (event.decision or {}).get("verdict") == "deny"
        if event.subagent or not (is_denied or event.reason in AFTER_CALL):
            return HookReply()
        reader = self._reader_of(event)
        text, on_taken = self._offer(reader, self._select(reader, "call"))
        return HookReply(context=text, on_taken=on_taken)

    def offer(self, event: HookEvent, continued: int) -> HookReply | None:
        """Continue a turn for new mail. Codex takes the reply for its user's words, so it gets the fixed sentence."""
        if not (self.mail.has_unread() or self._orphans):
            return None
        reader = self._reader_of(event)
        if continued >= CONTINUED_MAX or not (messages := self._select(reader, "turn")):
            return None
        if hook_of(event.agent).quotes_at_stop:
            text, on_taken = self._offer(reader, messages)
            return HookReply(text=text, on_taken=on_taken)
        ids = {message.id for message in messages}
        self._announce(reader, ids)
        return HookReply(
            text=MAIL_SENTENCE, on_taken=lambda taken: None if taken else reader.announced.difference_update(ids)
        )

    def _reader(self, party: Party, process: ProcessKey | None) -> _Reader:
        """Return the reader of a session; a resumed session has a new one, since its process knows nothing of earlier
        offers.
        """
        key = party.agent, party.session
        reader = self._readers.get(key)
        if reader is None or (
            process and reader.process and process != reader.process and not self.sessions.is_alive(reader.process)
        ):
            if reader is not None:
                reader.stop_waking()
            reader = self._readers[key] = _Reader(party, process)
        reader.party, reader.process = party, reader.process or process
        return reader

    def _reader_of(self, event: HookEvent) -> _Reader:
        reader = self._reader(self.sessions.party(event.agent, event.session), event.process)
        reader.mode, reader.transcript = event.mode or reader.mode, event.transcript or reader.transcript
        reader.busy_s, reader.has_waiting = trio.current_time(), False
        self.notify()
        return reader

    def _transcript(self, reader: _Reader) -> str:
        reader.transcript = reader.transcript or self.sessions.transcript(reader.key)
        return reader.transcript

    def _waiting(self, reader: _Reader) -> list[Message]:
        """List the messages that may be offered to a session."""
        unread = self.mail.unread(reader.party, WINDOW_MAX) if self.mail.has_unread() else []
        self._check_earlier_offers(reader, unread)
        found = {
            one.id: one for one in (*(one for one in self._orphans if self.mail.is_for(one, reader.party)), *unread)
        }
        reader.announced.intersection_update(found)
        return [
            one
            for one in found.values()
            if one.id not in reader.offered and self.mail.offers(one.id, reader.party if one.any else None) < OFFERS_MAX
        ]

    def _check_earlier_offers(self, reader: _Reader, unread: list[Message]) -> None:
        """Expect the offers from before a restart that the end of the transcript has, so that they are not
        made twice.
        """
        new, reader.checked = [one.id for one in unread if one.id not in reader.checked], {one.id for one in unread}
        if earlier := [id_ for id_ in new if id_ not in reader.offered and self.mail.offers(id_, reader.party)]:
            path = self._transcript(reader)
            offset = max(0, size_of(path) - READ_BYTES_MAX // 2)
            if found := find_ids(path, offset, earlier)[0]:
                self._expect(reader, list(found))
                reader.offset = min(reader.offset, offset)

    def _select(self, reader: _Reader, moment: Moment, waiting: list[Message] | None = None) -> list[Message]:
        waiting = self._waiting(reader) if waiting is None else waiting
        return [
            one for one in waiting if is_due(one, moment, announced=one.id in reader.announced or self._is_spent(one))
        ]

    def _is_spent(self, message: Message) -> bool:
        return self.history.wake_ups(message.id) >= OFFERS_MAX

    def _expect(self, reader: _Reader, ids: list[str]) -> None:
        if not reader.offered:
            reader.offset = size_of(self._transcript(reader))
        reader.offered.update(dict.fromkeys(ids, trio.current_time()))
        self.notify()

    def _offer(self, reader: _Reader, messages: list[Message]) -> tuple[str, Callable[[bool], None] | None]:
        """Quote messages for a hook; returns the text, and the function that learns whether the hook got it."""
        if not messages:
            return "", None
        again, directory = [one.id for one in self._orphans], self.mail.directory
        text, given = quote_mail(messages, again, directory.speaks, directory.is_users_answer)
        self._expect(reader, ids := [one.id for one in given])
        return text, partial(self._settle, reader, ids)

    def _settle(self, reader: _Reader, ids: list[str], taken: bool) -> None:
        if taken:
            reader.uncounted += ids
        for id_ in () if taken else ids:
            reader.offered.pop(id_, None)
        self.notify()

    def _announce(self, reader: _Reader, ids: set[str]) -> None:
        self.history.note_wake_up(ids - reader.announced)
        reader.announced |= ids
        reader.busy_s = trio.current_time()
        self.notify()

    async def run(self) -> None:
        """Review the sessions after each change, until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                with contained("the delivery of mail") as failure:
                    wait_s = await self._review(nursery)
                if failure.error is not None:
                    await trio.sleep(wait_s := RETRY_S)
                with contained("the delivery of mail"):
                    self.history.save()
                await throttle(PAUSE_S)
                await self._due.wait(wait_s)

    async def _review(self, nursery: trio.Nursery) -> float:
        """Record the offers, set the marks and wake idle sessions; returns the time until the next review."""
        for reader in list(self._readers.values()):
            await self._record(reader)
        self._find_orphans()
        running, now_s = self.sessions.running(), trio.current_time()
        for key, reader in list(self._readers.items()):
            # A hook can speak for a session before the list has it, and an ending agent still writes its transcript.
            if key not in running and now_s - max((reader.busy_s, *reader.offered.values())) > RETRY_S:
                del self._readers[key]
            if key not in running:
                reader.stop_waking()
                reader.has_waiting = False
                self.marks.set("mail", *key, marked=False)
        for one in running.values():
            self._serve(self._reader(one.party, one.process), one, nursery)
            await trio.lowlevel.checkpoint()
        ages_s = [
            now_s - at_s for reader in self._readers.values() if reader.transcript for at_s in reader.offered.values()
        ]
        ends_s = (
            end_s
            for one in self._readers.values()
            for end_s in (self.delivery.goes_on_until_s(one.key), one.busy_s + REMIND_S if one.announced else 0)
        )
        waits_s = [end_s - now_s for end_s in ends_s if end_s > now_s]
        return min((*waits_s, *(min(RETRY_S, max(LOOK_S, age_s / 4)) for age_s in ages_s)), default=float("inf"))

    async def _record(self, reader: _Reader) -> None:
        if ids := list(reader.uncounted):
            await self.mail.offered(reader.party, ids)
            del reader.uncounted[: len(ids)]
        if not reader.offered or not (path := self._transcript(reader)):
            return
        searched = reader.offset, list(reader.offered)
        found, offset = await trio.to_thread.run_sync(find_ids, path, *searched)
        if found:
            await self.mail.mark_shown(reader.party, sorted(found))
        if searched == (reader.offset, list(reader.offered)):
            reader.offset = offset
        for id_ in found:
            self.history.note_shown(id_, reader.party.session, None if reader.has_ended else reader.process)
            reader.offered.pop(id_, None)

    def _find_orphans(self) -> None:
        self._orphans = []
        for id_ in self.history.orphans(self.sessions.is_alive):
            message = self.mail.get(id_)
            if (
                message
                and message.state == "shown"
                and message.places
                and message.kind not in INTERRUPTS
                and self.mail.offers(id_) < OFFERS_MAX
            ):
                self._orphans.append(message)
            else:
                self.history.forget(id_)

    def _serve(self, reader: _Reader, running: Running, nursery: trio.Nursery) -> None:
        now_s = trio.current_time()
        idle = running.idle and now_s >= self.delivery.goes_on_until_s(reader.key)
        if running.since_ms != reader.since_ms:
            reader.since_ms = running.since_ms
            reader.stop_waking()
        if not idle:
            reader.busy_s = now_s
        elif reader.transcript and now_s - reader.busy_s > WRITTEN_S:
            reader.offered = {id_: at_s for id_, at_s in reader.offered.items() if now_s - at_s <= WRITTEN_S}
        if not idle and reader.has_waiting:
            reader.stop_waking()
            return  # Its mark stays until its next hook has looked, so a backlog is not read at every change.
        waiting = self._waiting(reader)
        reader.has_waiting = bool(waiting)
        self.marks.set("mail", *reader.key, marked=reader.has_waiting)
        if not idle or not waiting or self.delivery.is_paused(reader.key):
            reader.stop_waking()
            return
        if reader.waking is None and now_s - reader.busy_s >= REMIND_S:
            reader.announced.clear()
        if (is_new := bool(self._select(reader, "idle", waiting))) and reader.gave_up:
            reader.stop_waking()
        if reader.waking is None and (is_new or any(self._is_spent(one) for one in waiting)):
            reader.waking, reader.gave_up = trio.CancelScope(), not is_new
            nursery.start_soon(self._wake, reader, reader.waking)

    async def _wake(self, reader: _Reader, scope: trio.CancelScope) -> None:
        """Wake a session, and tell the inbox if no turn begins; a sign of one cancels this."""
        name = f"mail wake {' '.join(reader.key)}"

        def on_sent() -> None:
            self._announce(reader, {one.id for one in self._select(reader, "idle")})

        try:
            with scope, contained("waking a session for its mail"):
                async with trio.open_nursery() as nursery:
                    if not reader.gave_up:
                        nursery.start_soon(self.delivery.announce, reader.key, reader.mode, on_sent)
                    await trio.sleep(SILENT_S)
                    await self.decisions.ask_person(_not_woken(name, reader.party, ignored=reader.gave_up))
                    await trio.sleep_forever()
        finally:
            self.decisions.withdraw(name)
            self.notify()


def _not_woken(key: str, party: Party, *, ignored: bool) -> Question:
    async def settle(*_: str) -> str:
        return "the mail waits for the session's next turn"

    why = f"It was woken {OFFERS_MAX} times for it." if ignored else hook_of(party.agent).wake_trouble
    what = (
        f"mail waits for {party.role or f'session {party.session[:8]}'}, which does not "
        f"{'read it' if ignored else 'wake up'}"
    )
    hint = f'To do that: hivemesh say {party.session} "Read your mail"'
    return Question(
        key,
        "problem",
        what,
        f"{why} Ask session {party.session[:8]} on {party.name} to read its mail.\n{hint}",
        settle,
        ("ok",),
        party.project,
        hints=(hint,),
    )


def is_due(message: Message, moment: Moment, *, announced: bool) -> bool:
    """Tell whether a message is due; one that the fixed sentence has announced starts no further turn, and goes with
    any call.
    """
    if moment == "call":
        return announced or message.when in ("now", "person")
    if announced or message.priority == "low" or message.kind in ("pause", "stop"):
        return False
    return moment == "idle" or message.when != "idle"

"""Open inbox items of this machine's ordinary sessions, from the hook's event to the answer.

Items and passes are kept in memory only, so none outlives the node. They are published and answered through
:class:`node.tasks.inbox.inbox.Inbox`, like the requests of tasks.
"""

from __future__ import annotations

import math
import secrets
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Protocol

import trio

from mesh.base.clock import Now
from mesh.base.errors import Refused
from mesh.base.names import NodeId, base32
from mesh.base.ports import Directory, Member
from node.gate.always import exact_rule
from node.hooks.event import HookEvent, HookReply
from node.inbox.answers import check_session_answer, hook_reply
from node.inbox.binding import call_digest, files_digest, text_before
from node.inbox.call_text import PLAN_TOOL, CallText, call_text_untrusted
from node.inbox.dialog import call_key, closes, dialog_stands, locate, read_status
from node.inbox.item import Item, make_item
from node.journal.journal import Journal
from node.messages.inbox import ANSWERERS_MAX, DIALOG, PASS, PROBLEM, PROPOSAL, THERE, SessionRequest
from node.messages.tasks import AnswerBody, Answered, WaitingBody
from node.sessions.summary import NO_PROJECT, SessionBody
from node.sessions.watcher import Watcher
from node.sessions.workspace import read_place
from node.tasks.inbox.answer_rules import ALLOW
from node.tasks.inbox.history import answer_fields, item_fields
from node.tasks.inbox.prompt_format import PERMISSION, QUESTION
from node.tasks.inbox.waiting_records import WaitingRecords

OPEN_MAX = 48
"""Open items of this machine's sessions; a further prompt is left to the agent's dialog, and a further call without one is denied."""
SESSION_OPEN_MAX = 8
"""Open items of one session; further ones are treated in the same way."""
PASS_MS = 10 * 60_000
"""Time after an answer in which the agent can repeat the call and get that answer, once."""
LIFE_MS = {PASS: 30 * 60_000, PROPOSAL: 24 * 3_600_000}
"""Time after which an unanswered item without a dialog expires, by its mode."""
CALLS_MAX = 256
"""Recent tool calls whose ids are remembered for their prompts."""
LOOK_S = 0.2
"""Pause between two checks of the dialogs that stand."""
APPEAR_S = 0.25
"""Time in which the dialog of a sub-agent of Claude Code appears, if it does so while the hook waits."""
REST_S = 5.0
"""Pause between two checks of other open items."""
SETTLE_MS = 1_500
"""Time for which a session's status must disagree with its items before they follow it, since the two have different sources."""
TAKEN_S = 6.0
"""Time in which a hook must have taken an answer; else the person is told that it came too late."""
REFRESH_MS = 300_000
"""Interval at which an open item is published again; a third of the record's life."""
UNGUARDED = "A tool call came without its hook event, so rules do not hold in this session."

SessionKey = tuple[str, str]


class Rights(Protocol):
    """The live settings that the items of sessions need."""

    def session_answerers(self) -> tuple[NodeId, ...]:
        """Return the machines of ``sessions.answer_from``."""
        ...

    def add_rule(self, line: str) -> None:
        """Add a line to the setting ``rules`` and apply it."""
        ...


@dataclass(slots=True, eq=False)
class _Open:
    """An open item.

    Attributes:
        call: The hook's event; None for an item that no hook brought.
        bound: Digest of the call.
        files: Digest of its files when they were shown.
        line: The rule of a proposal.
        appeared: Claude Code has reported a dialog since the prompt began.
        shared: Another dialog of its session stood at the same time, so the session's status says little about this one.
        shown_ms: Time since which it has its mode.
    """

    item: Item
    session: SessionKey
    call: HookEvent | None = None
    bound: bytes = b""
    files: bytes = b""
    line: str = ""
    appeared: bool = False
    shared: bool = False
    shown_ms: int = 0
    reply: HookReply = field(default_factory=HookReply)
    closed: trio.Event = field(default_factory=trio.Event)

    def change(self, **fields: Any) -> None:
        self.item = replace(self.item, request=replace(self.item.request, **fields))

    @property
    def mode(self) -> str:
        return self.item.request.mode

    @property
    def short_id(self) -> str:
        return base32(self.item.body.request)[:12]


class SessionInbox:
    """Holds the items of this machine's sessions and applies the answers to them.

    Args:
        directory: Members of the mesh.
        watcher: This machine's sessions.
        journal: Gets a row when an item opens and when it ends.
        rights: The live settings.
        codex_wait_s: Returns the setting ``sessions.codex_wait_s``.
        claude_dirs: Claude Code's folders.
        clock: Reads this machine's clocks.
    """

    def __init__(
        self,
        directory: Directory,
        watcher: Watcher,
        journal: Journal,
        rights: Rights,
        codex_wait_s: Callable[[], int],
        claude_dirs: Sequence[Path],
        clock: Callable[[], Now],
    ) -> None:
        self._directory = directory
        self._watcher = watcher
        self._journal = journal
        self._rights = rights
        self._codex_wait_s = codex_wait_s
        self._claude_dirs = claude_dirs
        self._clock = clock
        self._open: list[_Open] = []
        self._passes: dict[bytes, tuple[_Open, int]] = {}
        self._call_ids: dict[int, str] = {}
        self._unlisted_since: dict[SessionKey, int] = {}
        self._warned: set[SessionKey] = set()
        self._readers = trio.CapacityLimiter(4)
        self._changed = trio.Event()

    def waiting(self) -> list[WaitingBody]:
        """List the open items; long ones are cut."""
        return [one.item.listed() for one in self._open]

    def item(self, request: bytes) -> Item | None:
        """Return the open item with an id, or None."""
        return next((one.item for one in self._open if one.item.body.request == request), None)

    def wake(self) -> None:
        """Have the items checked and published, after a change of the sessions or the settings."""
        self._changed.set()

    def observe(self, event: HookEvent) -> None:
        """Close the items that a hook's event shows to be over."""
        if event.name == "PreToolUse" and event.call_id:
            key = call_key(event)
            self._call_ids.pop(key, None)
            self._call_ids[key] = event.call_id
            if len(self._call_ids) > CALLS_MAX:
                del self._call_ids[next(iter(self._call_ids))]
        for one in self._of((event.agent, event.session), DIALOG, THERE, PASS):
            if event.name == "SessionEnd" and not _outlives_process(one):
                self._expire(one, "session_ended")
            elif one.mode != PASS and one.call is not None and closes(event, one.call):
                self._expire(one, "dialog_closed")

    async def permission_request(self, event: HookEvent) -> HookReply:
        """Show a permission prompt or question, and wait for the answer as long as the agent allows.

        Codex, and Claude Code for a sub-agent in the background, show their dialog only after the hook. These wait at most
        ``sessions.codex_wait_s``, and then the item points to the dialog.

        If cancelled: Claude Code's item is closed; that of Codex stays, since its dialog may follow.
        """
        if event.interactive is False:
            return HookReply()
        wait_s: float = self._codex_wait_s() if self._rights.session_answerers() else 0
        if event.agent == "claude":
            wait_s = max(wait_s, APPEAR_S) if event.subagent else math.inf
        deadline = trio.current_time() + wait_s - (self._now_ms() - event.at_ms) / 1000
        event = replace(event, call_id=event.call_id or self._call_ids.get(call_key(event), ""))
        mode = DIALOG if wait_s and event.complete else THERE
        one = await self._read(event, mode, event.at_ms + int(wait_s * 1000) if 0 < wait_s < math.inf else 0)
        self._look_at_dialogs()
        for other in self._of(one.session, DIALOG, THERE):
            if other.call is None:
                self._expire(other, "withdrawn")
            elif event.agent == "claude":
                one.shared = other.shared = True
        if self._add(one) and mode == DIALOG:
            await self._wait_answer(one, deadline)
        return one.reply

    async def _wait_answer(self, one: _Open, deadline: float) -> None:
        """Wait until an item closes; after the deadline only if its dialog stands, and else leave the answer to that dialog."""
        try:
            with trio.move_on_at(deadline):
                await one.closed.wait()
            self._look_at_dialogs()
            if one.appeared and not one.shared and not one.closed.is_set():
                one.change(until_ms=0)
                self.wake()
                await one.closed.wait()
        except trio.Cancelled:
            if one.reply.on_taken is not None:
                one.reply.on_taken(False)
            if one.session[0] == "claude":
                self._expire(one, "hook_ended")
            raise
        finally:
            if not one.closed.is_set():
                one.change(mode=THERE)
                one.shown_ms = self._now_ms()
                self._locate(one)
                self.wake()

    async def ask_without_dialog(self, event: HookEvent) -> HookReply:
        """Decide a call about which the gate asks where the agent has no dialog: by an earlier answer, or else deny it and open an item."""
        if not event.complete:
            return HookReply("deny", "The call is too large to be shown to a person.")
        one = await self._read(event, PASS, self._now_ms() + LIFE_MS[PASS])
        answered, until_ms = self._passes.get(one.bound, (one, 0))
        if self._now_ms() < until_ms and answered.files == one.files:
            await trio.lowlevel.checkpoint_if_cancelled()  # A hook that has given up must not use up the pass.
            del self._passes[one.bound]
            return answered.reply
        self._passes.pop(one.bound, None)
        for other in self._of(one.session, PASS):
            if (other.bound, other.files) == (one.bound, one.files):
                one = other
            elif other.bound == one.bound:
                self._expire(other, "changed")
        if one not in self._open and not self._add(one):
            return HookReply("deny", "Too many calls wait for a person already.")
        return HookReply("deny", f"It waits in the inbox as {one.short_id}. After a person has allowed it, exactly the same call passes once.")

    async def answer(self, answer: AnswerBody, answerer: Member) -> Answered | None:
        """Check and apply an answer; see :class:`node.tasks.inbox.inbox.SessionItems`. The caller passes one at a time."""
        one = next((one for one in self._open if one.item.body.request == answer.request), None)
        if one is None:
            return None
        me, allowed = self._directory.me, answer.decision == ALLOW
        speaks = check_session_answer(one.item, answer, me, answerer, self._rights.session_answerers(), self._now_ms())
        line = _always(one, allowed) if answer.always else one.line if allowed else ""
        if allowed:
            await self._check_files(one)
        if not self._can_take(one, answer, answerer):
            return None
        written = line if answerer.node == me.node else ""
        with trio.CancelScope(shield=True):
            if written:
                self._rights.add_rule(written)
            await self._journal.commit("inbox.answered", **item_fields(one.item.published()), **answer_fields(answer, answerer))
        if not self._can_take(one, answer, answerer) or not await self._deliver(one, allowed, answer.reason if speaks else ""):
            return None
        notes = []
        if one.mode == PASS and allowed:
            notes.append(f"the same call now passes once within {PASS_MS // 60_000} minutes; tell the agent to try it again")
        if one.shared:
            notes.append("the session had several dialogs; if this one was already answered there, that answer stands")
        if answer.reason and not speaks:
            notes.append(f"the reason was not passed on, because {answerer.name} is not in sessions.answer_from of {me.name}")
        if line and not written:
            notes.append(self._propose(one, line, answerer))
        return Answered(True, "", written, "; ".join(notes))

    def _can_take(self, one: _Open, answer: AnswerBody, answerer: Member) -> bool:
        """Check again, after waiting for the disk, that the agent would still obey an answer."""
        self._look_at_dialogs()
        if one.closed.is_set():
            return False
        check_session_answer(one.item, answer, self._directory.me, answerer, self._rights.session_answerers(), self._now_ms())
        return True

    async def _check_files(self, one: _Open) -> None:
        """Refuse a yes if the files of its call changed since they were shown, and show the call again under a new id."""
        if one.call is None:
            return
        fresh = await self._read(one.call, one.mode, one.item.request.until_ms)
        if fresh.files == one.files or one.closed.is_set() or one.mode != fresh.mode:
            return
        self._journal.record("inbox.expired", **item_fields(one.item.published()), reason="changed")
        one.item, one.files = fresh.item, fresh.files
        if one.call.tool == PLAN_TOOL:  # The event has the old plan.
            self._close(one)
            raise Refused("the plan has changed since it was shown; answer in the session itself", reason="changed")
        self._announce(one)
        raise Refused(f"a file has changed since this was shown; look again: hivemesh inbox {one.short_id}", reason="changed")

    async def _deliver(self, one: _Open, allowed: bool, words: str) -> bool:
        """Close an answered item and pass the answer on; returns False if its hook left without it."""
        self._close(one)
        if one.call is None:
            return True
        one.reply = hook_reply(one.item, one.call, allowed, words)
        if one.mode == PASS:
            now_ms = self._now_ms()
            self._passes = {bound: kept for bound, kept in self._passes.items() if now_ms < kept[1]} | {one.bound: (one, now_ms + PASS_MS)}
            return True
        report, taken = trio.open_memory_channel[bool](1)
        one.reply = replace(one.reply, on_taken=report.send_nowait)
        with trio.move_on_after(TAKEN_S, shield=True):
            if await taken.receive():
                if not self._of(one.session, DIALOG, THERE):
                    self._watcher.prompt_answered(*one.session)
                return True
        self._journal.record("inbox.expired", **item_fields(one.item.published()), reason="hook_ended")
        return False

    def _propose(self, answered: _Open, line: str, answerer: Member) -> str:
        """Open a proposal for a rule; returns a note for the person."""
        one = next((one for one in self._open if one.line == line), None)
        if one is None:
            asked = answered.item.request
            request = SessionRequest(PROPOSAL, asked.agent, asked.project, until_ms=self._now_ms() + LIFE_MS[PROPOSAL])
            text = CallText(f"would get this rule, proposed on {answerer.name},", "text", line)
            one = _Open(self._make(PROPOSAL, answered.session[1], text, request), answered.session, line=line)
            if not self._add(one):
                return "no rule was proposed, because the inbox there is full"
        return f"the rule was only proposed; to accept it on {self._directory.me.name}, type there: hivemesh allow {one.short_id}"

    async def _read(self, event: HookEvent, mode: str, until_ms: int) -> _Open:
        """Build the item of a call, in a thread because it reads files and searches for secrets."""

        def read() -> _Open:
            files = files_digest(event, named=mode == PASS)  # First, so that a change while the text is read is noticed later.
            text = call_text_untrusted(event.tool, event.tool_input, text_before(event))
            if not event.complete:
                text = CallText(text.action, "text", "(too large to be shown)")
            why = str(event.decision.get("reason") or "") if event.decision and event.decision.get("verdict") == "ask" else ""
            request = SessionRequest(mode, event.agent, read_place(event.cwd).project or "", event.cwd, why=why, until_ms=until_ms)
            item = self._make(QUESTION if text.questions else PERMISSION, event.session, text, request)
            return _Open(item, (event.agent, event.session), event, call_digest(event), files)

        with trio.CancelScope(shield=True):  # The item may be needed even if its hook has given up waiting.
            one = await trio.to_thread.run_sync(read, limiter=self._readers)
        return one

    def _make(self, kind: str, session: str, text: CallText, request: SessionRequest) -> Item:
        return make_item(kind, session, text, request, nonce=secrets.token_bytes(48), now_ms=self._now_ms())

    def _now_ms(self) -> int:
        return self._clock().wall_ms

    def _of(self, session: SessionKey, *modes: str) -> list[_Open]:
        return [one for one in self._open if one.session == session and one.mode in modes]

    def _add(self, one: _Open) -> bool:
        """Open an item; returns False if there is no room."""
        full = one.call is not None and len(self._of(one.session, one.mode)) >= SESSION_OPEN_MAX
        if full or len(self._open) >= OPEN_MAX:
            return False
        one.shown_ms = self._now_ms()
        self._open.append(one)
        self._locate(one)
        self._announce(one)
        return True

    def _announce(self, one: _Open) -> None:
        self._journal.record("inbox.asked", **item_fields(one.item.published()), why=one.item.request.why or None)
        self.wake()

    def _locate(self, one: _Open) -> None:
        if one.mode == THERE:
            opener, terminal = locate(*one.session, self._watcher.process_of(*one.session))
            one.change(opener=opener, terminal=terminal)

    def _close(self, one: _Open) -> None:
        self._open.remove(one)
        one.closed.set()
        self.wake()

    def _expire(self, one: _Open, reason: str) -> None:
        if not one.closed.is_set():
            self._journal.record("inbox.expired", **item_fields(one.item.published()), reason=reason)
            self._close(one)

    def _look_at_dialogs(self) -> None:
        """Close the items whose dialog has closed or whose time is over."""
        for one in list(self._open):
            if one.mode in LIFE_MS:
                if self._now_ms() >= one.item.request.until_ms:
                    self._expire(one, "timed_out")
            elif one.call is not None and (stands := dialog_stands(read_status(one.call, self._claude_dirs), one.call)) is not None:
                if not stands and (one.appeared or not one.call.subagent):
                    self._expire(one, "dialog_closed")
                one.appeared |= stands

    def _follow_sessions(self) -> None:
        """Keep an item for each session that needs a person or is unguarded, and close those of sessions that moved on."""
        now_ms = self._now_ms()
        sessions = {(state.body.agent, state.body.session): state.body for state in self._watcher.listed()}
        needy = {key for key, body in sessions.items() if body.status == "needs_you"}
        unguarded = {key for key, body in sessions.items() if "unguarded" in body.health and body.status != "ended"}
        for one in list(self._open):
            body, settled = sessions.get(one.session), now_ms - one.shown_ms >= SETTLE_MS
            if body is not None and body.status == "ended" and settled and not _outlives_process(one):
                self._expire(one, "session_ended")
            elif one.mode == PROBLEM and one.session not in unguarded:
                self._expire(one, "withdrawn")
            elif one.mode == THERE and settled and (body is None or one.session not in needy or _asks_anew(one, body)):
                self._expire(one, "dialog_closed")
            elif settled:
                self._locate(one)
        # Without a process, a prompt that only its hook reported has ended with that hook.
        needy = {key for key in needy if sessions[key].source != "hook" or self._watcher.process_of(*key)}
        self._unlisted_since = {key: self._unlisted_since.get(key, now_ms) for key in needy if not self._of(key, DIALOG, THERE)}
        for key, since_ms in self._unlisted_since.items():
            if now_ms - since_ms >= SETTLE_MS:
                self._add(_Open(item_without_hook(sessions[key], secrets.token_bytes(48)), key))
        self._warned &= unguarded
        for key in unguarded - self._warned:
            item = self._make(PROBLEM, key[1], CallText("runs unguarded", "text", UNGUARDED), _request_of(sessions[key], PROBLEM))
            if self._add(_Open(item, key)):
                self._warned.add(key)

    async def run(self, records: WaitingRecords) -> None:
        """Keep the items current and published until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._run_publishing, records)
                with self._watcher.changes() as changes:
                    async for _ in changes:
                        self.wake()
        finally:
            for one in list(self._open):
                self._expire(one, "node_stopped")

    async def _run_publishing(self, records: WaitingRecords) -> None:
        published: dict[bytes, tuple[object, int]] = {}
        while True:
            self._look_at_dialogs()
            self._follow_sessions()
            self._changed = trio.Event()
            answerers = tuple(node[:4] for node in self._rights.session_answerers()[:ANSWERERS_MAX])
            wanted = {one.item.body.request: one.item for one in self._open}
            for request, item in wanted.items():
                state, at_ms = published.get(request, (None, 0))
                if state != (item.request, answerers) or abs(self._now_ms() - at_ms) >= REFRESH_MS:
                    published[request] = (item.request, answerers), self._now_ms()
                    await records.publish(item.published(answerers))
            for request in published.keys() - wanted.keys():
                del published[request]
                await records.withdraw(request)
            await self._wait_change()

    async def _wait_change(self) -> None:
        """Wait until the items need a check; a dialog that stands for hours costs only the reading of one small file."""
        unsettled = self._unlisted_since or any(self._now_ms() - one.shown_ms < 2 * SETTLE_MS for one in self._open)
        with trio.move_on_after(LOOK_S if unsettled else REST_S if self._open else math.inf):
            while not self._changed.is_set():
                with trio.move_on_after(LOOK_S if any(one.mode == DIALOG for one in self._open) else math.inf):
                    await self._changed.wait()
                self._look_at_dialogs()


def item_without_hook(session: SessionBody, nonce: bytes) -> Item:
    """Build the item of a session that needs a person while no hook waits for the answer."""
    text = CallText("waits for you", "text", session.waiting_for or "")
    kind = QUESTION if text.text.startswith(("question", "AskUserQuestion")) else PERMISSION
    return make_item(kind, session.session, text, _request_of(session, THERE), nonce=nonce, now_ms=session.since_ms or session.last_active_ms)


def _request_of(session: SessionBody, mode: str) -> SessionRequest:
    return SessionRequest(mode, session.agent, "" if session.project == NO_PROJECT else session.project, session.cwd or "")


def _asks_anew(one: _Open, session: SessionBody) -> bool:
    """Return whether a session without hooks has gone on to another prompt."""
    return one.call is None and session.since_ms not in (None, one.item.body.since_ms)


def _outlives_process(one: _Open) -> bool:
    """Return whether an item stays when its session's process ends: ``claude -p`` ends after the denial, and is resumed after the yes."""
    return one.mode == PROPOSAL or (one.mode == PASS and one.call is not None and one.call.interactive is False)


def _always(one: _Open, allowed: bool) -> str:
    """Build the rule for an answer with ``--always``.

    Raises:
        Refused: No rule covers exactly this call, or it would have no effect.
    """
    call, request = one.call, one.item.request
    assert call is not None, "--always was refused for items without a call"
    if allowed and (request.why or one.mode == PASS):
        raise Refused("the gate asks about this call, and no allow line overrides that; answer without --always", reason="always")
    if request.withheld:
        raise Refused("a call that is very long or seems to contain a secret cannot become a rule; answer without --always", reason="always")
    verdict = "allow" if allowed else "deny"
    return exact_rule(verdict, agent=call.agent, project=request.project, cwd=call.cwd, tool=call.tool, tool_input=dict(call.tool_input))

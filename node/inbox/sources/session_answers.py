"""Applies a person's answers to the items of sessions: replies to hooks, one-time passes, rules and proposals.

A hook can end at any moment. So an answer gets its rule and its row in the journal only after the hook has taken it.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace

import trio

from mesh.base.errors import Damaged, OurFault, Refused, Usage
from mesh.base.names import NodeId
from mesh.base.ports import Directory, Member
from mesh.base.printable import escaped
from node.base.agents.mcp_forms import FormField, form_content
from node.base.agents.parts.prompts import Decision, SendDecision
from node.base.agents.say_label import DENIED
from node.base.config.live import LiveSettings
from node.base.journal.journal import Journal
from node.base.messages.inbox import DIALOG, PASS, PROPOSAL, THERE, SessionRequest
from node.base.messages.tasks import AnswerBody, Answered
from node.base.peers.rights import SPEAK, RightSettings, may, naming_command
from node.hooks.event import HookEvent, HookReply
from node.hooks.gate.always_allow import folder_waiver
from node.inbox.check_answer import ALLOW, DENY
from node.inbox.history import item_fields
from node.inbox.items.call_text import PLAN_MODES, PLAN_TOOL, CallText, with_answers
from node.inbox.items.item import Item
from node.inbox.items.open_items import LIFE_MS, OpenItem, OpenItems
from node.inbox.sources.recovery import check_event
from node.inbox.sources.repeat_call import RepeatRequests
from node.inbox.sources.who_may_answer import check_session_answer, lasting_refusal
from node.sessions.watcher import Watcher

ONLY_DECLINED = "Answer this in the agent's window, or deny it here."

PASS_MS = 10 * 60_000
"""Time after an answer in which the agent can repeat the call and get that answer, once."""
ROUTE_S = 4.0
"""Time for which an answer waits between the end of a prompt's hook and the appearance of its dialog."""
TAKEN_S = 6.0
"""Time in which a hook must have taken an answer; else the person is told that it came too late."""


def form_reply(form: list[FormField] | None, decision: Decision) -> HookReply:
    """Build the reply; a form without fields asks for a yes or a no.

    Raises:
        Refused: The answer does not suit the form, or the question has none.
    """
    if not decision.allowed:
        return HookReply("deny")
    if form is None:
        raise Refused(ONLY_DECLINED, reason="answer_there")
    if form:
        return HookReply("allow", tool_input=form_content(form, decision.answers))
    [answer] = decision.answers.values()
    if answer.casefold() not in ("yes", "no"):
        raise Refused("this question takes only Yes or No", reason="answers")
    if answer.casefold() == "no":
        return HookReply("deny")
    return HookReply("allow", tool_input={})


@dataclass(slots=True)
class AnswerHandler:
    """Checks and applies the answers to the items of sessions."""

    items: OpenItems
    directory: Directory
    watcher: Watcher
    journal: Journal
    rights: LiveSettings
    gate_dir: str
    _passes: dict[bytes, tuple[OpenItem, int, NodeId]] = field(default_factory=dict)
    listeners: list[Callable[[HookEvent, bool, str], None]] = field(default_factory=list)
    repeats: RepeatRequests | None = None
    local_yes_listeners: list[Callable[[HookEvent], None]] = field(default_factory=list)

    async def use_pass(self, asked: OpenItem) -> HookReply | None:
        """Use up the earlier answer to a call; returns None if there is none, or its time is over, or its files have
        changed.
        """
        if asked.bound in self._passes:
            await trio.lowlevel.checkpoint_if_cancelled()  # A hook that has given up must not use up the pass.
        me = self.directory.me
        answered, until_ms, by = self._passes.pop(asked.bound, (asked, 0, me.node))
        if self.repeats is not None and until_ms:
            self.repeats.withdraw(answered)
        rights = RightSettings(self.rights.session_answerers())
        if (
            answered.reply.verdict == "allow"
            and by != me.node
            and not may(SPEAK, me, self.directory.member(by), rights)
        ):
            return None
        if answered.reply.verdict == "allow" and asked.caution > answered.caution:
            return None  # The person has not seen the new cause, and their phone may have no right to allow it.
        return answered.reply if self.items.now_ms() < until_ms and answered.files == asked.files else None

    async def answer(self, answer: AnswerBody, answerer: Member) -> Answered | None:
        """Check and apply an answer; returns None if it is too late, and then the journal says why.

        Raises:
            Refused: The answer is not valid.
            Usage, Damaged, OurFault: Its rule could not be written.
        """
        one = self.items.find(answer.request)
        if one is None and answer.is_limited and answer.decision == DENY:
            return self._withdraw_pass(answer.request, answerer)
        if one is not None and one.press is not None and _is_for_keys(one, answer):
            if not self._check(one, answer, answerer):  # Its denial is a key too.
                raise Refused(
                    f"{answerer.label} may not type there; to let it, type on {self.directory.me.name}: "
                    f"{naming_command(answerer)}",
                    reason="not_named",
                )
            if one.call is not None:
                if answer.always:
                    raise Refused("--always does not apply to a choice; use it with allow or deny", reason="always")
                await self._prepare(one, allowed=True)  # The choice may be a yes.
            return await one.press(one, answer, answerer)
        return None if one is None or one.is_question else await self._apply(one, answer, answerer)

    def _withdraw_pass(self, request: bytes, answerer: Member) -> Answered | None:
        """Drop a yes that the agent has not used yet, because the phone that gave it has lost its right."""
        for bound, (answered, _, by) in self._passes.items():
            if (answered.item.body.request, by) == (request, answerer.node):
                del self._passes[bound]
                return Answered(True, "", "")
        return None

    async def deny_prompts(self, session: tuple[str, str]) -> list[OpenItem]:
        """Deny the open prompts of a stopped session, and return them. That judges no call, so it teaches nothing."""
        me, denied = self.directory.me, []
        for one in self.items.of(session, PASS):
            self.items.expire(one, "withdrawn")
        for one in self.items.of(session, DIALOG):
            await self._prepare(one, allowed=False)
            if one.call is None or one.mode != DIALOG or one.closed.is_set() or one.settling:
                continue
            answer = AnswerBody(me.node, one.item.body.request, one.item.body.digest, DENY, self.items.now_ms())
            with suppress(Refused):  # Its dialog has changed.
                if await self._deliver(one, False, "", answer, me) is not None:
                    await self.items.record_answer(one, answer, me)
                    denied.append(one)
        return denied

    def _check(self, one: OpenItem, answer: AnswerBody, answerer: Member) -> bool:
        return check_session_answer(
            one.item, answer, self.directory.me, answerer, self.rights.session_answerers(), self.items.now_ms()
        )

    async def _apply(self, one: OpenItem, answer: AnswerBody, answerer: Member) -> Answered | None:
        me, allowed = self.directory.me, answer.decision == ALLOW
        self._check(one, answer, answerer)
        if allowed and one.item.request.wakes and not answer.wakes:
            raise Refused(f"you may not start agents from there; approve this plan on {me.name}", reason="forbidden")
        line = _always(one, allowed) if answer.always else one.line if allowed else ""
        folder = one.call.cwd if one.call else one.folder
        await self._prepare(one, allowed)
        if one.closed.is_set() or one.settling:
            return None
        speaks = self._check(one, answer, answerer)  # Again, because its mode or the rights may have changed meanwhile.
        not_lasting = lasting_refusal(me, answerer, self.rights) if line or answer.also else None
        if not_lasting and answer.also:
            raise not_lasting
        written = "" if not_lasting else line
        lasting = one.lasting.get(answer.also)
        if one.dismiss is not None:
            one.settling = True
            try:
                await one.dismiss()
            finally:
                one.settling = False
        if written and one.mode != DIALOG:
            await self.rights.add_rule(written, folder)  # No hook can end here, so a failure leaves the item open.
        is_awaited = one.waiters > 0
        if (notes := await self._deliver(one, allowed, answer.reason if speaks else "", answer, answerer)) is None:
            return None
        self._tell(one.call, allowed, answer.reason if speaks else "")
        if allowed and answerer.node == me.node and one.call is not None:
            for listener in self.local_yes_listeners:
                listener(one.call)
        notes += await self.items.record_answer(one, answer, answerer) + _notes(one, allowed, answer.mode)
        if one.mode == PASS and allowed:
            notes.append("the call starts now" if is_awaited else await self._have_repeated(one))
        if lasting is not None:
            notes.append(f"the agent was also told: {lasting.label}")
        if written and one.mode == DIALOG:
            try:
                await self.rights.add_rule(written, folder)
            except (Usage, Damaged, OurFault) as error:
                raise OurFault(
                    f"the answer was taken, but its rule was not written: {error.message}", hint=error.hint
                ) from None
        if answer.reason and not speaks:
            notes.append(
                f"the reason was not passed on, because {answerer.label} may not instruct the agents on {me.name}; "
                f"to let it, type there: {naming_command(answerer)}"
            )
        if line and not written:
            notes.append(self._propose(one, line, answerer))
        return Answered(True, "", written, "; ".join(notes))

    async def _have_repeated(self, one: OpenItem) -> str:
        """Tell the agent of a new pass, unless it has used that already; returns a note for the person."""
        passes = f"the same call now passes once within {PASS_MS // 60_000} minutes"
        if one.bound not in self._passes:
            return "the agent has repeated the call"
        if self.repeats is not None and await self.repeats.send(one):
            return f"{passes}; the agent is told to repeat it"
        return f"{passes}; tell the agent to try it again"

    async def _prepare(self, one: OpenItem, allowed: bool) -> None:
        """Bring an item up to date for its answer."""
        if allowed:
            if one.is_left and one.call is not None and self.items.before_yes is not None:
                await self.items.before_yes(one.call)
            await self._check_files(one)
        if allowed and one.waiters:
            await self.watcher.look_now()  # A killed agent reports no end.
            if self.watcher.has_ended(one.session):
                self.items.expire(one, "session_ended")
            elif one.call is not None:
                await self._check_gate(one.call)
        if one.awaits_route:
            with trio.move_on_after(ROUTE_S):
                await one.routed.wait()
            if not one.routed.is_set():
                self.items.connect(one, None)
        self.items.close_ended()

    async def _check_gate(self, call: HookEvent) -> None:
        """Refuse a yes that would start a call past a newer denial, pause or limit: no hook sees that call again."""
        decision = await trio.to_thread.run_sync(check_event, self.gate_dir, call)
        if decision["verdict"] == "deny":
            raise Refused(
                f"nothing has started, because the call is denied now: {decision['reason']}",
                reason="changed",
                hint="the request stays in the inbox; end that pause, limit or rule, and answer again",
            )

    def _tell(self, call: HookEvent | None, allowed: bool, words: str) -> None:
        if call is not None:
            for listener in self.listeners:
                listener(call, allowed, words)

    async def _check_files(self, one: OpenItem) -> None:
        """Refuse a yes if the files of its call changed since they were shown, and show the call again
        under a new id.
        """
        if one.call is None:
            return
        fresh = await self.items.read(one.call, one.mode, one.item.request.until_ms)
        if fresh.files == one.files or one.closed.is_set() or one.mode != fresh.mode:
            return
        self.journal.record("inbox.expired", **item_fields(one.item.published()), reason="changed")
        fresh.advise(one.item.body.advice)
        fresh.change(lasting=one.item.request.lasting, agent_reason=one.item.request.agent_reason)
        one.item, one.files = fresh.item, fresh.files
        if one.call.tool == PLAN_TOOL:  # The event has the old plan.
            self.items.close(one)
            raise Refused("the plan has changed since it was shown; answer in the session itself", reason="changed")
        self.items.announce(one)
        raise Refused(
            f"a file has changed since this was shown; look again: hivemesh inbox show {one.short_id}", reason="changed"
        )

    async def _deliver(
        self, one: OpenItem, allowed: bool, words: str, answer: AnswerBody, by: Member
    ) -> list[str] | None:
        """Close an answered item and pass the answer on; returns notes for the person, or None if it is too late."""
        if one.send is None or one.call is None:
            return [] if await self._reply(one, allowed, words, answer, by) else None
        reply = _hook_reply(one.item, one.call, allowed, words, answer)
        answers = (reply.tool_input or {}).get("answers", {})
        decision = Decision(allowed, reply.text, bool(words) and not allowed, answers, one.lasting.get(answer.also))
        return await self._send(one, one.send, decision)

    async def _send(self, one: OpenItem, send: SendDecision, decision: Decision) -> list[str] | None:
        one.settling = True
        try:
            with trio.CancelScope(shield=True):  # An answer that the agent has must get its row.
                note = await send(decision)
            if note is None:
                one.ended_as = one.ended_as or "dialog_closed"
                return None
            self.items.close(one)
        finally:
            one.settling = False
            if one.ended_as:
                self.items.expire(one, one.ended_as)
        if not self.items.of(one.session, DIALOG, THERE):
            self.watcher.prompt_answered(*one.session)
        return [note] if note else []

    async def _reply(self, one: OpenItem, allowed: bool, words: str, answer: AnswerBody, by: Member) -> bool:
        """Give an answer to the hook that waits, or keep it as a pass; returns False if the hook left without it."""
        if not one.closed.is_set():  # It may have expired while its rule was written; the answer came before.
            self.items.close(one)
        if one.call is None:
            return True
        one.reply = _hook_reply(one.item, one.call, allowed, words, answer)
        if answer.also in one.lasting:
            one.reply = replace(one.reply, lasting=one.lasting[answer.also].value)
        if one.mode == PASS:
            now_ms = self.items.now_ms()
            self._passes = {bound: kept for bound, kept in self._passes.items() if now_ms < kept[1]} | {
                one.bound: (one, now_ms + PASS_MS, by.node)
            }
            return True
        report, taken = trio.open_memory_channel[bool](1)
        one.reply = replace(one.reply, on_taken=report.send_nowait)
        with trio.move_on_after(TAKEN_S, shield=True):
            if await taken.receive():
                if not self.items.of(one.session, DIALOG, THERE):
                    self.watcher.prompt_answered(*one.session)
                return True
        self.journal.record("inbox.expired", **item_fields(one.item.published()), reason="hook_ended")
        return False

    def _propose(self, answered: OpenItem, line: str, answerer: Member) -> str:
        """Open a proposal for a rule; returns a note for the person."""
        one = next((one for one in self.items if one.line == line), None)
        if one is None:
            asked = answered.item.request
            request = SessionRequest(
                PROPOSAL, asked.agent, asked.project, until_ms=self.items.now_ms() + LIFE_MS[PROPOSAL]
            )
            text = CallText(f"would get this rule, proposed on {answerer.label},", "text", line)
            one = OpenItem(
                self.items.make(PROPOSAL, answered.session[1], text, request),
                answered.session,
                line=line,
                folder=answered.call.cwd if answered.call else None,
            )
            if not self.items.add(one):
                return "no rule was proposed, because the inbox there is full"
        return (
            f"the rule was only proposed; to accept it on {self.directory.me.name}, type there: "
            f"hivemesh allow {one.short_id}"
        )


def _is_for_keys(one: OpenItem, answer: AnswerBody) -> bool:
    """Tell an answer that is typed into a dialog from a plain yes or no to a call, which needs fewer rights."""
    return one.call is None or (answer.decision == ALLOW and bool(answer.reason))


def _hook_reply(item: Item, call: HookEvent, allowed: bool, words: str, answer: AnswerBody) -> HookReply:
    """Build the reply for the agent. An answer never changes the call; it only adds the answers to questions."""
    if not allowed:
        lines = ["\t".join(map(escaped, line.split("\t"))) for line in words.splitlines()]
        reason = "\n".join(lines)
        return HookReply("deny", f"{DENIED} Their reason: {reason}" if reason else DENIED)
    if item.request.questions:
        return HookReply("allow", tool_input=with_answers(call.tool_input, words, answer.picks))
    if call.tool == PLAN_TOOL:
        # Claude Code ignores the approval unless the input comes back with it. Told no mode, it takes the last one
        # before the plan, also one that Shift-Tab only passed through.
        return HookReply("allow", tool_input=call.tool_input, mode=PLAN_MODES[answer.mode or "manual"])
    return HookReply("allow")


def _notes(one: OpenItem, allowed: bool, mode: str) -> list[str]:
    """Tell the person where an answer does not simply take effect at once, or has a further effect."""
    notes = (
        [f"the session continues in {mode or modes[0]} mode"] if allowed and (modes := one.item.request.modes) else []
    )
    return (
        notes
        + ["the session had several dialogs; if this one was already answered there, that answer stands"] * one.shared
    )


def _always(one: OpenItem, allowed: bool) -> str:
    """Build the rule for an answer with ``--always``.

    Raises:
        Refused: No rule covers exactly this call, or it would have no effect.
    """
    request = one.item.request
    if allowed and request.waives:
        return folder_waiver(request.waives)
    if allowed and request.why:
        raise Refused(
            "the gate asks about this call, and no allow line overrides that; answer without --always", reason="always"
        )
    if request.withheld:
        raise Refused(
            "a call that is very long or seems to contain a secret cannot become a rule; answer without --always",
            reason="always",
        )
    return one.rule("allow" if allowed else "deny")

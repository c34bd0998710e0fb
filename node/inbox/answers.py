"""Rules for answers to the items of sessions: who may give which, and what the agent gets to read."""

from __future__ import annotations

from collections.abc import Sequence

from mesh.base.errors import Refused
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from mesh.base.printable import escaped_exactly
from node.hooks.event import HookEvent, HookReply
from node.inbox.call_text import PLAN_MODES, PLAN_TOOL
from node.inbox.item import Item
from node.messages.inbox import DECISION, DIALOG, PASS, PROBLEM, PROPOSAL, THERE, SessionRequest
from node.messages.tasks import AnswerBody, WaitingBody
from node.peers.rights import SPEAK, RightSettings, may, naming_command
from node.tasks.inbox.answer_rules import ALLOW, check_expiry, may_answer
from node.tasks.inbox.prompt_format import with_answers

DENIED = "A person denied this call in the HiveMesh inbox."
WITHHELD = {"secret": "it seems to contain a secret, which is not sent to other machines", "size": "it is too long to be sent to other machines"}


def answer_there(request: SessionRequest, machine: str, *, refusing: bool = False) -> str:
    """Return the sentence that sends a person to the agent's own dialog, as advice or as the refusal of an answer."""
    start = "" if not refusing else "too late for the inbox; " if request.until_ms else "the inbox cannot answer this; "
    way = f": `{request.opener}`" if request.opener else f", in the session's terminal {request.terminal}".rstrip()
    return f"{start}answer it there, on {machine}{way}"


def how_to_answer(body: WaitingBody, me: Member, machine: Member) -> tuple[bool, str]:
    """Return whether a session's item, as it is shown on this machine, can be settled here, and what to type."""
    request, short, here = body.of_session, base32(body.request)[:12], me.node == machine.node
    assert request is not None
    deny, named = f"hivemesh deny {short}", here or me.node[:4] in request.answerers
    if request.mode == DECISION:
        return _how_to_decide(body, request, me, machine)
    if request.mode not in (DIALOG, PASS, PROPOSAL, PROBLEM):
        return False, answer_there(request, machine.name)
    if request.mode == PROBLEM:
        there = "" if here else f" on {machine.name}, type there"
        return named, f"to find the cause{there}: hivemesh doctor; to dismiss this{'' if named else there}: {deny}"
    if request.mode == PROPOSAL and not here:
        return False, f"{deny}; to accept it on {machine.name}, type there: hivemesh allow {short}"
    if request.withheld:
        return False, f"{deny}; only {machine.name} can allow it: {WITHHELD.get(request.withheld, 'it is not shown in full')}"
    if not named:
        return False, f"{deny}; for other answers {machine.name} must name this machine, type there: {naming_command(me)}"
    if not body.complete:
        return True, f"this is only the start; before you allow it, read all of it: hivemesh inbox {short}"
    if request.modes:
        return True, f"hivemesh allow {short}, or {deny}; a yes gives {request.modes[0]} mode, unless you add --mode {' or '.join(request.modes[1:])}"
    return True, f"{_answer_command(short, request.questions) if request.questions else f'hivemesh allow {short}'}, or {deny}"


def _how_to_decide(body: WaitingBody, request: SessionRequest, me: Member, machine: Member) -> tuple[bool, str]:
    short, here, options = base32(body.request)[:12], me.node == machine.node, request.options
    if not here and ("member" not in me.roles or (request.answerers and me.node[:4] not in request.answerers)):
        return False, f"this machine may not answer for {machine.name}; type there: hivemesh inbox {short}"
    if request.withheld:
        return False, f"hivemesh deny {short}; for other answers go to {machine.name}: {WITHHELD.get(request.withheld, 'it is not shown in full')}"
    if not body.complete:
        return True, f"this is only the start; before you answer, read all of it: hivemesh inbox {short}"
    return True, _answer_command(short, 1) + f", with {', '.join(options)} or your own words" * bool(options)


def decision_refusal(me: Member, sender: Member | None, named: Sequence[NodeId]) -> Refused | None:
    """Check the right to answer this machine's decisions and to steer its jobs: that of ``answer_from``, for the owner's machines only."""
    if sender is not None and sender.node == me.node:
        return None
    if sender is not None and not sender.mine:
        return Refused("only machines of the same owner may answer this", reason="other_person")
    rejected = may_answer(me, sender, me.node, named)
    return None if rejected is None else Refused(rejected.detail, reason=rejected.reason)


def check_decision(item: Item, answer: AnswerBody, me: Member, answerer: Member, named: Sequence[NodeId], now_ms: int) -> None:
    """Check an answer to a decision; its signature was checked before.

    Raises:
        Refused: The answer is not valid.
    """
    request, allowed = item.request, answer.decision == ALLOW
    if refusal := decision_refusal(me, answerer, named):
        raise refusal
    if expired := check_expiry(answer, now_ms):
        raise Refused(expired.detail, reason=expired.reason)
    if answer.digest not in (item.body.digest, item.cut_digest):
        raise Refused("the request differs from what was shown; look at it again", reason="changed")
    if allowed and answerer.node != me.node and request.withheld:
        raise Refused(f"only {me.name} can allow this: {WITHHELD[request.withheld]}", reason="incomplete")
    if allowed and not request.options and not answer.reason.strip():
        raise Refused(f"this needs words: {_answer_command(base32(answer.request)[:12], 1)}", reason="answers")
    _check_fit(item, answer)


def _answer_command(short: str, questions: int) -> str:
    return f"hivemesh answer {short}" + ' "TEXT"' * min(questions, 8)


def check_session_answer(item: Item, answer: AnswerBody, me: Member, answerer: Member, named: Sequence[NodeId], now_ms: int) -> bool:
    """Check an answer to an open item; its signature was checked before.

    Args:
        item: The item.
        answer: The answer.
        me: This machine.
        answerer: Machine on which the person answered.
        named: The setting ``sessions.answer_from``.
        now_ms: Wall clock time.

    Returns:
        True if the answer's words may reach the session. A denial needs no right, but its reason does.

    Raises:
        Refused: The answer is not valid.
    """
    request, allowed, short = item.request, answer.decision == ALLOW, base32(answer.request)[:12]
    refusal, remote = may(SPEAK, me, answerer, RightSettings(named)).refusal, answerer.node != me.node
    if refusal is not None and refusal.reason != "not_named":
        raise refusal
    if expired := check_expiry(answer, now_ms):
        raise Refused(expired.detail, reason=expired.reason)
    if request.mode == THERE:
        raise Refused(answer_there(request, me.name, refusing=True), reason="answer_there")
    if answer.digest not in (item.body.digest, item.cut_digest):
        raise Refused("the request differs from what was shown; look at it again", reason="changed")
    if allowed and remote and request.mode == PROPOSAL:
        raise Refused(f"a proposal can be accepted only on {me.name}; type there: hivemesh allow {short}", reason="local_only")
    if refusal is not None and (allowed or request.mode == PROBLEM):
        raise refusal
    if allowed and remote and request.withheld:
        raise Refused(f"only {me.name} can allow this: {WITHHELD[request.withheld]}", reason="incomplete")
    _check_fit(item, answer)
    return refusal is None


def _check_fit(item: Item, answer: AnswerBody) -> None:
    """Check that an answer suits the kind of its item, and that a yes is to all of it."""
    request, short = item.request, base32(answer.request)[:12]
    if answer.always and (request.questions or request.mode not in (DIALOG, PASS)):
        raise Refused(f"--always does not apply to a {item.body.kind}; answer it without --always", reason="always")
    if answer.decision != ALLOW:
        return
    if answer.mode and answer.mode not in request.modes:
        raise Refused("this item has no such mode; answer it without --mode", reason="mode")
    if request.mode == PROBLEM:
        raise Refused(f"a problem cannot be allowed; to dismiss it: hivemesh deny {short}", reason="problem")
    if answer.digest != item.body.digest:
        raise Refused(f"this was not shown in full; read it first: hivemesh inbox {short}", reason="incomplete")
    if request.questions and (not answer.reason.strip() or request.questions not in (1, len(answer.reason.splitlines()))):
        raise Refused(f"each question needs one answer: {_answer_command(short, request.questions)}", reason="answers")


def hook_reply(item: Item, call: HookEvent, allowed: bool, words: str, mode: str = "") -> HookReply:
    """Build the reply for the agent. An answer never changes the call; it only adds the answers to questions."""
    if not allowed:
        return HookReply("deny", f"{DENIED} Their reason: {escaped_exactly(words)}" if words else DENIED)
    if item.request.questions:
        return HookReply("allow", tool_input=with_answers(call.tool_input, words))
    if call.tool == PLAN_TOOL:
        # Claude Code ignores the approval unless the input comes back with it. Told no mode, it takes the last one before
        # the plan, also one that Shift-Tab only passed through.
        return HookReply("allow", tool_input=call.tool_input, mode=PLAN_MODES[mode or "manual"])
    return HookReply("allow")

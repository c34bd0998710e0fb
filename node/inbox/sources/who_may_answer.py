"""Rights to answer the items of sessions and the node's own questions, and the checks of those answers."""

from __future__ import annotations

from collections.abc import Sequence

from mesh.base.errors import Refused
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from node.base.config.live import LiveSettings
from node.base.messages.inbox import DIALOG, PASS, PROBLEM, PROPOSAL, THERE
from node.base.messages.tasks import AnswerBody
from node.base.peers.rights import SPEAK, RightSettings, may, opens_terminals_unasked
from node.inbox.check_answer import ALLOW, check_expiry, may_answer
from node.inbox.items.choices import check_picks
from node.inbox.items.how_to_answer import WITHHELD, answer_command, answer_there, no_lasting_yes
from node.inbox.items.item import Item


def decision_refusal(me: Member, sender: Member | None, named: Sequence[NodeId]) -> Refused | None:
    """Check the right to answer this machine's decisions and to steer its jobs: that of ``answer_from``, for the
    owner's machines only.
    """
    if sender is not None and sender.node == me.node:
        return None
    if sender is not None and not sender.mine:
        return Refused("only machines of the same owner may answer this", reason="other_person")
    return may_answer(me, sender, me.node, named)


def lasting_refusal(me: Member, sender: Member, rights: LiveSettings) -> Refused | None:
    """Check the right to make a rule or a lasting choice here: that of a machine that could type it in a shell."""
    if sender.node == me.node:
        return None
    settings = rights.rights().for_machine(sender.node)
    if may(SPEAK, me, sender, settings) and opens_terminals_unasked(me, settings):
        return None
    return Refused(no_lasting_yes(me.name), reason="policy")


def check_decision(
    item: Item, answer: AnswerBody, me: Member, answerer: Member, named: Sequence[NodeId], now_ms: int
) -> None:
    """Check an answer to a decision; its signature was checked before.

    Raises:
        Refused: The answer is not valid.
    """
    request, allowed = item.request, answer.decision == ALLOW
    if refusal := decision_refusal(me, answerer, named):
        raise refusal
    _check_current(item, answer, me, now_ms)
    if allowed and answerer.node != me.node and request.withheld:
        raise Refused(f"only {me.name} can allow this: {WITHHELD[request.withheld]}", reason="incomplete")
    if allowed and not request.options and not answer.reason.strip():
        raise Refused(f"this needs words: {answer_command(base32(answer.request)[:12], 1)}", reason="answers")
    _check_fit(item, answer)


def check_session_answer(
    item: Item, answer: AnswerBody, me: Member, answerer: Member, named: Sequence[NodeId], now_ms: int
) -> bool:
    """Check an answer to a session's item or to a proposal; its signature was checked before.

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
    _check_current(item, answer, me, now_ms)
    if allowed and remote and request.mode == PROPOSAL and not (item.body.cause or item.gives_right):
        raise Refused(
            f"a proposal can be accepted only on {me.name}; type there: hivemesh allow {short}", reason="local_only"
        )
    if refusal is not None and (allowed or request.mode == PROBLEM):
        raise refusal
    if allowed and remote and request.withheld:
        raise Refused(f"only {me.name} can allow this: {WITHHELD[request.withheld]}", reason="incomplete")
    _check_fit(item, answer)
    return refusal is None


def _check_current(item: Item, answer: AnswerBody, me: Member, now_ms: int) -> None:
    """Check that an answer is fresh, that the inbox can still answer its item, and that the item is as it was shown."""
    if expired := check_expiry(answer, now_ms):
        raise expired
    if item.request.mode == THERE:
        raise Refused(answer_there(item.request, me.name, refusing=True), reason="answer_there")
    if answer.digest not in (item.body.digest, item.cut_digest):
        raise Refused("the request differs from what was shown; look at it again", reason="changed")


def _check_fit(item: Item, answer: AnswerBody) -> None:
    """Check that an answer suits the kind of its item, and that a yes is to all of it."""
    request, short = item.request, base32(answer.request)[:12]
    if answer.always and (request.questions or request.mode not in (DIALOG, PASS)):
        raise Refused(f"--always does not apply to a {item.body.kind}; answer it without --always", reason="always")
    if answer.also and (answer.decision != ALLOW or answer.always or answer.reason):
        raise Refused("--also goes only with a plain allow", reason="also")
    if answer.also and all(choice.name != answer.also for choice in request.lasting):
        raise Refused(f"the agent does not offer that here; see hivemesh inbox show {short}", reason="also")
    if answer.decision != ALLOW:
        return
    if answer.mode and answer.mode not in request.modes:
        raise Refused("this item has no such mode; answer it without --mode", reason="mode")
    if request.mode == PROBLEM:
        raise Refused(f"a problem cannot be allowed; to dismiss it: hivemesh deny {short}", reason="problem")
    if answer.digest != item.body.digest:
        raise Refused(f"this was not shown in full; read it first: hivemesh inbox show {short}", reason="incomplete")
    if answer.picks:
        check_picks(item.body.asked, answer.picks)
    elif request.questions and (
        not answer.reason.strip() or request.questions not in (1, len(answer.reason.splitlines()))
    ):
        raise Refused(f"each question needs one answer: {answer_command(short, request.questions)}", reason="answers")

"""Sentences that tell a person how and where an item can be answered."""

from __future__ import annotations

from mesh.base.names import base32
from mesh.base.ports import Member
from node.base.messages.inbox import DECISION, DIALOG, EDIT, PASS, PROBLEM, PROPOSAL, SCREEN, SessionRequest
from node.base.messages.tasks import WaitingBody
from node.base.peers.rights import naming_command
from node.inbox.items.ticks import ALL

WITHHELD = {
    "secret": "it seems to contain a secret, which is not sent to other machines",
    "size": "it is too long to be sent to other machines",
}


def answer_there(request: SessionRequest, machine: str, *, refusing: bool = False) -> str:
    """Return the sentence that sends a person to the agent's own dialog, as advice or as the refusal of an answer."""
    start = "" if not refusing else "too late for the inbox; " if request.until_ms else "the inbox cannot answer this; "
    way = f": `{request.opener}`" if request.opener else f", in the session's terminal {request.terminal}".rstrip()
    return f"{start}answer it there, on {machine}{way}"


def no_lasting_yes(machine: str) -> str:
    """Return the sentence for a machine that may allow a call only once."""
    return (
        f"a lasting yes needs the right to open terminals on {machine} without asking; "
        "to give it, type there: hivemesh machine trust --terminals mine"
    )


def how_to_answer(body: WaitingBody, me: Member, machine: Member) -> tuple[str | None, str]:
    """Return what keeps this machine from settling a session's item, as the row's ``obstacle``, and what to type."""
    request, short, here = body.of_session, base32(body.request)[:12], me.node == machine.node
    assert request is not None
    deny, named = f"hivemesh deny {short}", here or me.node[:4] in request.answerers
    if request.mode == DECISION:
        return _how_to_decide(body, request, me, machine)
    if request.mode == SCREEN:
        return _how_to_choose(body, request, me, machine, named=named)
    if request.mode not in (DIALOG, PASS, PROPOSAL, PROBLEM):
        return "own_dialog", answer_there(request, machine.name)
    if request.mode == PROBLEM:
        there = "" if here else f" on {machine.label}, type there"
        if named:
            return None, f"to find the cause{there}: hivemesh doctor; to dismiss this: {deny}"
        return "not_trusted", f"to find the cause{there}: hivemesh doctor; to dismiss this{there}: {deny}"
    if request.mode == PROPOSAL and not here and not (named and (body.cause or request.takes_lasting)):
        others = " or on a machine that may answer its agents" if request.takes_lasting else ""
        return "local_only", (
            f"you can accept it only on {machine.label}{others}; to deny it: {deny}; "
            f"to accept it, type there: hivemesh allow {short}"
        )
    if request.withheld:
        return (
            request.withheld,
            f"answer it on {machine.label}: {WITHHELD.get(request.withheld, 'it is not shown in full')}; "
            f"to deny it: {deny}",
        )
    if not named:
        return (
            "not_trusted",
            f"answer it on {machine.label}, or deny it: {deny}; "
            f"for {machine.label} to accept approvals from this machine, type there: {naming_command(me)}",
        )
    if not body.complete:
        return None, f"this is only the start; before you allow it, read all of it: hivemesh inbox show {short}"
    if request.modes:
        return (
            None,
            f"hivemesh allow {short}, or {deny}; a yes gives {request.modes[0]} mode, unless you add --mode "
            f"{' or '.join(request.modes[1:])}",
        )
    return (
        None,
        f"{answer_command(short, request.questions) if request.questions else f'hivemesh allow {short}'}, or {deny}",
    )


def may_deny(request: SessionRequest, me: Member, machine: Member) -> bool:
    """Return whether this machine can deny a session's item, which mostly needs fewer rights than a yes."""
    here, named = me.node == machine.node, me.node[:4] in request.answerers
    if request.mode == DECISION:
        return here or ("member" in me.roles and (named or not request.answerers))
    if request.mode in (SCREEN, PROBLEM):
        return here or named
    return request.mode in (DIALOG, PASS, PROPOSAL)


def _how_to_choose(
    body: WaitingBody, request: SessionRequest, me: Member, machine: Member, *, named: bool
) -> tuple[str | None, str]:
    short = base32(body.request)[:12]
    if not named:
        way = f"answer it in its terminal on {machine.label}; to open that, type there: {request.opener}"
        return "not_trusted", f"{way}; to permit answers from this machine, type there: {naming_command(me)}"
    if request.withheld or not request.questions:
        return "terminal", f"answer it in its terminal: {request.opener}; to press Escape: hivemesh deny {short}"
    if not body.complete:
        return None, f"this is only the start; before you answer, read all of it: hivemesh inbox show {short}"
    ways = f"hivemesh inbox answer {short} NUMBER, or hivemesh deny {short} for Escape"
    return None, f"{ways}; or enter it: {request.opener}"


def _how_to_decide(body: WaitingBody, request: SessionRequest, me: Member, machine: Member) -> tuple[str | None, str]:
    short, options = base32(body.request)[:12], request.options
    if not may_deny(request, me, machine):
        return "not_trusted", (
            f"answer it on {machine.label}, which takes no answers from here; type there: hivemesh inbox show {short}"
        )
    if request.withheld:
        return (
            request.withheld,
            f"answer it on {machine.label}: {WITHHELD.get(request.withheld, 'it is not shown in full')}; "
            f"to deny it: hivemesh deny {short}",
        )
    if not body.complete:
        return None, f"this is only the start; before you answer, read all of it: hivemesh inbox show {short}"
    if body.kind == PROPOSAL and ALL in options:
        how = f"hivemesh inbox answer {short} {ALL}, or with numbers such as 1,3"
        if "reject" in options:  # Only lessons can be reworded.
            return None, f'{how} and "2: NEW TEXT"'
        return None, f"{how}, or {' or '.join(options[1:])}"
    if body.kind == PROPOSAL and options:
        taken = [one for one in options if one != EDIT] + ["the new text"] * (EDIT in options)
        return None, f"{answer_command(short, 1)}, with {' or '.join(taken)}"
    if body.asked:  # It explains its options, and takes nothing else.
        return None, f"{answer_command(short, 1)}, with {' or '.join(options)}"
    return None, answer_command(short, 1) + f", with {', '.join(options)} or your own words" * bool(options)


def answer_command(short: str, questions: int) -> str:
    """Return the command that answers an item in words."""
    return f"hivemesh inbox answer {short}" + ' "TEXT"' * min(questions, 8)

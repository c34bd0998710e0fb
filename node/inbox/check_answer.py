"""Rules for answers that several sources of the inbox share: their form, their expiry, and who may give them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from mesh.base.errors import Refused, Usage
from mesh.base.names import NodeId
from mesh.base.ports import Member
from node.base.messages.inbox import QUESTION
from node.base.messages.tasks import ANSWER_LIFE_MS_MAX, AnswerBody

CLOCK_SLACK_MS = 60_000
"""Difference between the clocks of two machines that is tolerated when an answer's expiry is checked."""
ALLOW = 1
DENY = 2


def check_expiry(answer: AnswerBody, now_ms: int) -> Refused | None:
    """Return the refusal of an answer that has expired or claims too long a life; None for a fresh one."""
    if now_ms <= answer.expires_ms <= now_ms + ANSWER_LIFE_MS_MAX + CLOCK_SLACK_MS:
        return None
    return Refused("the answer has expired, or the clocks of the two machines differ", reason="expired")


def may_answer(
    worker: Member, answerer: Member | None, requester: NodeId, named: Sequence[NodeId] = ()
) -> Refused | None:
    """Check whether a machine may answer a request at all.

    Args:
        worker: Machine on which the request waits.
        answerer: Machine that answers, as known to this machine.
        requester: Machine that requested the task.
        named: The worker's ``answer_from``; the worker itself may always answer. Empty means every machine of its
            owner.

    Returns:
        None if it may answer, else the reason.
    """
    if answerer is None or answerer.state in ("expelled", "expired"):
        return Refused("the machine that answered is not a member of this mesh", reason="not_a_member")
    if named and answerer.node not in (worker.node, *named):
        return Refused(
            f"{worker.label} accepts answers only from the machines in its setting answer_from, and from none that "
            f"got a no; there: hivemesh machine trust {answerer.unique_name} --approvals yes",
            reason="not_named",
        )
    if not named and not answerer.mine:
        return Refused("only machines of the worker's owner may answer", reason="other_person")
    if "member" not in answerer.roles:
        return Refused("the role of the machine that answered does not allow it to answer", reason="role")
    if answerer.node == requester != worker.node:
        return Refused(
            f"the machine that requested the task cannot approve it; answer on {worker.label} or on another machine",
            reason="requester",
        )
    return None


def possible_answerers(
    worker: Member, members: Iterable[Member], requester: NodeId, named: Sequence[NodeId]
) -> Iterator[Member]:
    """Yield the other machines that pass :func:`may_answer`."""
    return (member for member in members if member.is_in and may_answer(worker, member, requester, named) is None)


def read_answer(kind: str, word: str, reason: str, named: str = "ID") -> tuple[bool, str]:
    """Parse a person's answer to an inbox item.

    Args:
        kind: Kind of the item.
        word: ``allow``, ``deny``, or the answer to a question.
        reason: Reason for a denial, or empty.
        named: Id of the item, for the hint.

    Returns:
        True if it is allowed, and the reason for a denial or the answer to a question.

    Raises:
        Usage: The answer does not fit the kind of item.
    """
    if word == "deny":
        return False, reason
    if reason:
        raise Usage("--reason can only be used with deny")
    if kind == QUESTION and word == "allow":
        raise Usage(
            "that item is a question and needs a text as its answer", hint=f'hivemesh inbox answer {named} "TEXT"'
        )
    if kind != QUESTION and word != "allow":
        raise Usage(
            "that item needs allow or deny as its answer", hint=f"hivemesh allow {named}, or hivemesh deny {named}"
        )
    return True, word if kind == QUESTION else ""


def checked_digest(text: str) -> bytes:
    """Parse a digest as ``inbox --json`` prints it.

    Args:
        text: 64 hexadecimal digits.

    Returns:
        32 bytes.

    Raises:
        Usage: The text is not a digest.
    """
    try:
        digest = bytes.fromhex(text)
    except ValueError:
        digest = b""
    if len(digest) != 32:
        raise Usage("a digest has 64 hexadecimal digits", hint="copy it from hivemesh inbox --json")
    return digest

"""An approval gives no more than the approver has; no I/O.

Otherwise two machines without any right would have all of them: one asks for a shell, and the other approves it.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from mesh.base.errors import Refused
from mesh.base.ports import Member
from mesh.base.printable import truncate
from node.base.peers.machine_names import title
from node.base.peers.rights import RUN, SPEAK, RightSettings, may, opens_terminals_unasked

NAMES_BYTES_MAX = 100
"""Bytes of the machines that a refusal names, so that it fits into the reply to an answer."""
WORDS_DROPPED = "your words were left out, since this machine may not instruct the job's agents"
"""Note for a machine that may only pause or cancel."""


@dataclass(frozen=True, slots=True)
class Effect:
    """The effect of a yes beyond a sandboxed command without secrets.

    Attributes:
        words: They follow "this".
        could_cause: Tells whether a machine without a shell here could cause it unasked.
    """

    words: str
    could_cause: Callable[[Member], bool] = lambda machine: False


def push_effect(me: Member, settings: RightSettings) -> Effect:
    """Return the effect of a job's push."""
    return Effect("pushes with your credentials")


def job_effect(me: Member, settings: RightSettings) -> Effect:
    """Return the effect of an order or answer that starts a job's agents and commands, which can be any."""

    def runs_any_task(machine: Member) -> bool:
        has_line = any(line.concerns(machine) for line in settings.policy)
        return not has_line and may(RUN, me, machine, settings).word == "yes"

    return Effect("starts agents with your login", runs_any_task)


def has_shell(me: Member, machine: Member, settings: RightSettings) -> bool:
    """Tell whether another machine can open a shell here unasked, which is all rights in effect."""
    is_own_member = may(SPEAK, me, machine).reason != "role"
    return is_own_member and opens_terminals_unasked(me, settings.for_machine(machine.node))


def may_approve(me: Member, machine: Member, settings: RightSettings, effect: Effect | None = None) -> bool:
    """Tell whether a machine that may answer here at all may also approve an effect."""
    if machine.node == me.node or machine.node in settings.approvers:
        return True
    if machine.is_ephemeral:
        return False
    return effect is None or has_shell(me, machine, settings) or effect.could_cause(machine)


def approval_refusal(
    me: Member, machine: Member, settings: RightSettings, effect: Effect | None, answerers: Iterable[Member]
) -> Refused | None:
    """Return the refusal of an approval, which names those of the ``answerers`` that can give it; None if it counts."""
    if may_approve(me, machine, settings, effect):
        return None
    able = [me, *(other for other in answerers if may_approve(me, other, settings, effect))]
    names = truncate(", ".join(other.unique_name for other in able), NAMES_BYTES_MAX)
    why = "a temporary machine approves and steers nothing"
    if effect is not None and not machine.is_ephemeral:
        why = f"this {effect.words}, which this machine may not cause there"
    command = f"hivemesh machine trust {shlex.quote(title(machine))} --approvals yes"
    return Refused(f"{why}; answer on {names}; or to name this machine, type there: {command}", reason="not_named")

"""Rights on an open terminal: one predicate, judged on the terminal's machine, from which the actions of rows come too.

The right to open one is decided with the policy of tasks (:mod:`node.tasks.policy`).
"""

from __future__ import annotations

from dataclasses import dataclass

from mesh.base.errors import Refused
from mesh.base.names import NodeId
from mesh.base.ports import Member
from node.base.messages.terminals import SHELL
from node.base.peers.rights import SPEAK, MustAsk, RightSettings, may, naming_command
from node.terminals.terminal import Terminal

SEE = "see"
TYPE = "type"
"""Also to put a file, to forward a port and to restart."""
END = "end"
"""To kill, remove and rename."""
_WORDS = {SEE: "see", TYPE: "control", END: "change"}


@dataclass(frozen=True, slots=True)
class Access:
    """Settings of the terminal's machine: ``terminals.allow`` and ``sessions.answer_from``."""

    allow: str = "ask"
    answer_from: tuple[NodeId, ...] = ()
    must_ask: MustAsk = frozenset()
    managers: frozenset[NodeId] = frozenset()

    @property
    def rights(self) -> RightSettings:
        """The same as settings of rights."""
        return RightSettings(self.answer_from, self.allow, must_ask=self.must_ask, managers=self.managers)


def machine_refusal(me: Member, sender: Member | None, access: Access) -> Refused | None:
    """Return the refusal for a machine that may do nothing with any terminal of ``me``, else None."""
    if sender is not None and sender.node == me.node:
        return None
    if may(SPEAK, me, sender).reason == "role":
        return Refused(
            f"only its owner's machines with the role member can use the terminals of {me.name}", reason="role"
        )
    if access.allow not in ("ask", "mine"):
        remedy = "to change that, type there: hivemesh config set terminals.allow ask"
        return Refused(f"the terminals of {me.name} are closed to other machines; {remedy}", reason="policy")
    return None


def refusal(act: str, terminal: Terminal, me: Member, sender: Member | None, access: Access) -> Refused | None:
    """Check the right of a machine to act on a terminal.

    Args:
        act: SEE, TYPE or END.
        terminal: The terminal.
        me: Machine of the terminal; it has every right.
        sender: Machine that wants to act, or None if it is unknown.
        access: Settings of the terminal's machine.

    Returns:
        None if the sender has the right, else the error, whose message has the command that gives it.
    """
    if refused := machine_refusal(me, sender, access):
        return refused
    assert sender is not None
    of_agent = act == TYPE and (terminal.has_session or terminal.agent != SHELL)
    if may(SPEAK, me, sender, access.rights, shell_of=None if of_agent else terminal.opener):
        return None
    what = f"{_WORDS[act]} {'an agent' if of_agent else 'this terminal'} on {me.name}"
    return Refused(
        f"{sender.label} may not {what}; to let it, type there: {naming_command(sender)}", reason="not_named"
    )

"""The closed table of channel purposes, with who may open a channel for each.

It is applied before a handler sees a channel, so a handler that forgets to ask whose machine it is gives nothing away.
It checks owner and role; the settings behind a right are checked where the effect happens. A purpose without a row is refused.
"""

from __future__ import annotations

from dataclasses import dataclass

from mesh.base.ports import NOT_SERVED, Member
from node.peers.rights import BRAKE, INSTALL, READ, RUN, SPEAK, Right, roles_for
from node.system.build import IS_TRIAL

PURPOSE_HANDOFFS = 251
PURPOSE_ROLES = 254
PURPOSE_MAIL = 255
PURPOSE_CLAIMS = 256
NO_CLAIMS = "no claims"
"""Reason with which a machine closes that channel if it has never had a claim."""
PURPOSE_KEEPER = 257
PURPOSE_RECORD = 260


@dataclass(frozen=True, slots=True)
class Purpose:
    """One row of the table.

    Attributes:
        right: The right that it serves; single operations may need a higher one. None if it needs none of the five.
        own_only: Only machines of this machine's owner may open it; else every member, and the handler decides.
        role: Role that such a machine needs besides one for the right, or empty.
    """

    name: str
    right: Right | None = None
    own_only: bool = True
    role: str = ""


PURPOSES = {
    20: Purpose("circuit", own_only=False),
    32: Purpose("key rotation", own_only=False),
    34: Purpose("owner's key", role="admin"),
    64: Purpose("task offer", RUN, own_only=False),
    65: Purpose("task output", own_only=False),
    66: Purpose("task cancellation", own_only=False),
    67: Purpose("answer", own_only=False),
    92: Purpose("capacity", RUN, own_only=False),
    94: Purpose("task environment", RUN, own_only=False),
    97: Purpose("task input", own_only=False),
    100: Purpose("session turns", READ),
    102: Purpose("session prompt", READ),
    110: Purpose("session message", SPEAK),
    122: Purpose("shared project", READ, own_only=False),
    140: Purpose("offer of files", INSTALL),
    160: Purpose("terminal order", SPEAK),
    170: Purpose("terminal keys", SPEAK),
    180: Purpose("terminal screen", SPEAK),
    190: Purpose("way to a session", SPEAK),
    200: Purpose("session move", SPEAK),
    215: Purpose("look at the fleet", READ),
    220: Purpose("spending", READ),
    230: Purpose("hold", BRAKE),
    240: Purpose("report", READ),
    245: Purpose("clock"),
    250: Purpose("update", INSTALL),
    PURPOSE_HANDOFFS: Purpose("hand-overs", READ, role="member"),
    252: Purpose("jobs", READ),
    253: Purpose("profile", READ, role="member"),
    PURPOSE_ROLES: Purpose("roles", BRAKE, role="member"),
    PURPOSE_MAIL: Purpose("mail", BRAKE, role="member"),
    PURPOSE_CLAIMS: Purpose("soft claims", BRAKE, role="member"),
    PURPOSE_KEEPER: Purpose("exclusive claims", BRAKE, role="member"),
    PURPOSE_RECORD: Purpose("conversations and skills", READ, role="member"),
}


def refusal(purpose: int, opener: Member | None) -> str:
    """Return the reason why a machine may not open a channel, or an empty text if it may.

    Args:
        purpose: Purpose of the channel.
        opener: The linked machine, whose handshake proved that it is a member; None if its records are missing.
    """
    row = PURPOSES.get(purpose)
    if row is None:
        return NOT_SERVED
    if IS_TRIAL and row.name != "circuit":
        return "busy"
    if row.own_only and not (opener is not None and opener.mine and opener.is_in):
        return f"{row.name}: only for machines of the same owner"
    roles = (row.role,) if row.role else roles_for(row.right) if row.right and row.own_only else ()
    if roles and (opener is None or opener.roles.isdisjoint(roles)):
        return f"{row.name}: only for machines with the role {' or '.join(roles)}"
    return ""

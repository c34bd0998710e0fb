"""The closed table of channel purposes, with who may open a channel for each.

It is applied before a handler sees a channel, so a handler that forgets to ask whose machine it is gives nothing away.
Handlers may ask for more, as the policy does for tasks and the table of shares for projects. A purpose without a row is refused.
"""

from __future__ import annotations

from dataclasses import dataclass

from mesh.base.ports import NOT_SERVED, Member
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
        own_only: Only machines of this machine's owner may open it; else every member.
        role: Role that such a machine needs, or empty.
    """

    name: str
    own_only: bool = True
    role: str = ""


PURPOSES = {
    20: Purpose("circuit", own_only=False),
    32: Purpose("key rotation", own_only=False),
    34: Purpose("owner's key", role="admin"),
    64: Purpose("task offer", own_only=False),
    65: Purpose("task output", own_only=False),
    66: Purpose("task cancellation", own_only=False),
    67: Purpose("answer", own_only=False),
    92: Purpose("capacity", own_only=False),
    94: Purpose("task environment", own_only=False),
    97: Purpose("task input", own_only=False),
    100: Purpose("session turns"),
    102: Purpose("session prompt"),
    110: Purpose("session message", role="member"),
    122: Purpose("shared project", own_only=False),
    140: Purpose("offer of files", role="member"),
    160: Purpose("terminal order", role="member"),
    170: Purpose("terminal keys", role="member"),
    180: Purpose("terminal screen", role="member"),
    190: Purpose("way to a session", role="member"),
    200: Purpose("session move", role="member"),
    215: Purpose("look at the fleet"),
    220: Purpose("spending"),
    230: Purpose("hold"),
    240: Purpose("report"),
    245: Purpose("clock"),
    250: Purpose("update", role="member"),
    PURPOSE_HANDOFFS: Purpose("hand-overs", role="member"),
    252: Purpose("jobs"),
    253: Purpose("profile", role="member"),
    PURPOSE_ROLES: Purpose("roles", role="member"),
    PURPOSE_MAIL: Purpose("mail", role="member"),
    PURPOSE_CLAIMS: Purpose("soft claims", role="member"),
    PURPOSE_KEEPER: Purpose("exclusive claims", role="member"),
    PURPOSE_RECORD: Purpose("conversations and skills", role="member"),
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
    if row.role and not (opener is not None and row.role in opener.roles):
        return f"{row.name}: only for machines with the role {row.role}"
    return ""

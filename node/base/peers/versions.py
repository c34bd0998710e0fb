"""Words for a machine that runs another version: which one, and how to update it."""

from __future__ import annotations

from mesh.base.ports import Member
from node.base.peers.rights import INSTALL, roles_for
from node.base.system.build import compare, software, takes_updates


def awaits_update(member: Member) -> bool:
    """Return whether a machine counts as away only because it speaks another revision."""
    return member.is_other_revision and member.state == "live"


def version_gap(member: Member, subject: str) -> str:
    """Name both versions, with the machine's name or ``it`` as the subject."""
    theirs = (member.version or "unknown").removeprefix("hivemesh ")
    return f"{subject} runs version {theirs}, this machine {software().removeprefix('hivemesh ')}"


def way_to_update(member: Member, me: Member | None = None) -> str:
    """Return a way to bring both machines to one version that works from this one."""
    if compare(member.version, software()) == "newer":
        if member.mine and me is not None:
            return f"install that version here, or there: hivemesh machine update {me.unique_name}"
        return "install that version here"
    if not member.mine:
        return f"ask {member.owner_name} to update it"
    may_offer = me is None or not me.roles.isdisjoint(roles_for(INSTALL))
    if may_offer and takes_updates(member.version):
        return f"hivemesh machine update {member.unique_name}"
    return "hivemesh machine update --ssh USER@HOST"


def why_away(member: Member, subject: str, me: Member | None = None) -> str:
    """Join the two, for a place that shows only one text."""
    return f"{version_gap(member, subject)}; to fix it: {way_to_update(member, me)}"

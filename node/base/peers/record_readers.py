"""Which of the owner's machines read and write sealed records, and warnings about those that can read although their
role does not allow it.
"""

from __future__ import annotations

import secrets
import shlex

from mesh.base.names import NodeId
from mesh.base.ports import Member
from mesh.records.sealing import FleetSealer
from mesh.replica.group_keys import GroupKeys
from mesh.replica.replica import Replica
from node.base.peers.machine_names import title


def make_sealer(keyring: GroupKeys, replica: Replica) -> FleetSealer:
    """Make the sealer of sessions, lessons and all else that only members and viewers write and read."""

    def counts(node: NodeId) -> bool:
        member = replica.member(node)
        return member is not None and member.is_reader and member.state != "expelled" and replica.me.is_reader

    return FleetSealer(replica.me.node, keyring.fleet, counts, entropy=secrets.token_bytes)


def make_brake_sealer(keyring: GroupKeys, replica: Replica) -> FleetSealer:
    """Make the sealer of holds, quotas and the news of spending, in which workers take part."""

    def counts(node: NodeId) -> bool:
        member = replica.member(node)
        return member is not None and member.state != "expelled" and _takes_part(member) and _takes_part(replica.me)

    return FleetSealer(replica.me.node, keyring.fleet, counts, entropy=secrets.token_bytes)


def _takes_part(member: Member) -> bool:
    return member.is_reader or member.is_mere_worker


def warnings(keyring: GroupKeys, replica: Replica) -> list[str]:
    """Name the machines that have the group key without a role for it."""
    me = replica.me
    own = [one for one in replica.members() if one.is_in_fleet]
    if not me.is_reader:
        return (
            [_has_key(me, "this machine", "on an admin machine")]
            if me.is_in and keyring.has_group_key() and any(one.is_reader for one in own)
            else []
        )
    others = [one for one in own if not one.is_reader]
    where = "here" if "admin" in me.roles else "on an admin machine"
    return [_has_key(one, one.name, where) for one in others if not keyring.joined_keyless(one.node)]


def _has_key(member: Member, name: str, where: str) -> str:
    roles = ",".join(sorted(member.roles))
    return (
        f"{name} is neither member nor viewer, but an older version gave it the key to your sessions, "
        "lessons and spending. "
        f"To replace the key, {where}: hivemesh machine remove {shlex.quote(title(member))}; then: "
        f"hivemesh invite --role {roles}; "
        f"and on {member.label}: hivemesh machine leave --yes; hivemesh join -"
    )

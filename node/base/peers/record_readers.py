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
from node.base.messages.tasks import RIGHTS_REVISION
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


def _is_old(member: Member) -> bool:
    return member.revision is not None and member.revision < RIGHTS_REVISION


def is_cut_off(keyring: GroupKeys, replica: Replica, node: NodeId) -> bool:
    """Tell whether a worker lacks the newest group key, and runs a version that reads holds only with that."""
    member = replica.member(node)
    return (
        member is not None
        and member.is_mere_worker
        and _is_old(member)
        and (keyring.joined_keyless(node) or len(keyring.fleet) > 1)
    )


def warnings(keyring: GroupKeys, replica: Replica) -> list[str]:
    """Name the machines that have the group key without a role for it, and the older versions that still serve them."""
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
    found = [_has_key(one, one.name, where) for one in others if not keyring.joined_keyless(one.node)]
    names = ", ".join(one.name for one in others[:3]) + " and others" * (len(others) > 3)
    old = [one for one in own if one.is_reader and _is_old(one)] if others else []
    return found + [
        f"{one.name} runs an older version, which lets {names} read its work; to end that: "
        f"hivemesh machine update {shlex.quote(one.name)}"
        for one in old
    ]


def _has_key(member: Member, name: str, where: str) -> str:
    roles = ",".join(sorted(member.roles))
    return (
        f"{name} is neither member nor viewer, but an older version gave it the key to your sessions, "
        "lessons and spending. "
        f"To replace the key, {where}: hivemesh machine remove {shlex.quote(title(member))}; then: "
        f"hivemesh invite --role {roles}; "
        f"and on {member.label}: hivemesh leave --yes; hivemesh join -"
    )

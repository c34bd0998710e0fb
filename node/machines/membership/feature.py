"""Declarations of the commands that change the members of the mesh, or this machine's key."""

from __future__ import annotations

import secrets
from functools import partial
from pathlib import Path

from mesh.base.clock import read_clock
from mesh.link.dial import open_join
from mesh.replica.join_credentials import decide_move
from mesh.replica.promotion import PURPOSE as PROMOTION_PURPOSE
from mesh.replica.promotion import OwnerKeyReceiver
from mesh.replica.rotate_key import PURPOSE as ROTATION_PURPOSE
from mesh.replica.rotate_key import KeyRotation
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_INVITES, PURPOSE_JOIN, PURPOSE_UNCLAIMED
from node.base.supervisor import Supervisor
from node.inbox.feature import INBOX
from node.learning.lessons.feature import DEPARTED_LESSONS
from node.limits.everywhere.feature import EVERYWHERE
from node.machines.access.feature import ACCESS
from node.machines.feature import MACHINE_TRUST
from node.machines.membership.change_mesh import MeshMove
from node.machines.membership.forwarders import Forwarders
from node.machines.membership.invites import InviteHandlers
from node.machines.membership.key_rotation import KeyRotationHandlers
from node.machines.membership.members import MemberHandlers
from node.machines.membership.pair import PairHandlers
from node.machines.membership.promote import PromoteHandlers
from node.machines.membership.scripted_joins import ScriptedJoins
from node.machines.mesh import MESH
from node.tasks.feature import TASKS
from node.tasks.handlers import busy


def _change_mesh(node: Node) -> MeshMove:
    return MeshMove(
        node.identity, node.replica, node.keyring, node.overlay, partial(decide_move, Path(node.home.data_dir))
    )


def _open_invites(node: Node, nursery: Supervisor) -> InviteHandlers:
    mesh = node.get(MESH)
    node.warnings.append(mesh.issuer.warnings)
    forwarders = Forwarders(
        mesh.issuer, node.replica, node.channels, node.overlay.links, mesh.reach.addresses, read_clock
    )
    nursery.keep_running(INVITES.name, forwarders.run)
    trust = node.get(MACHINE_TRUST)
    mesh.issuer.trusted = trust.fully_trusted
    scripted = ScriptedJoins(node.replica, mesh.issuer, trust, node.get(INBOX).questions)
    nursery.keep_running(INVITES.name, scripted.run)
    everywhere = node.find(EVERYWHERE)
    if everywhere is not None:
        mesh.issuer.ended_rules = everywhere.ended_ids
    return InviteHandlers(
        node.identity.mesh,
        node.replica,
        mesh.issuer,
        mesh.discovery,
        mesh.reach.addresses,
        busy(node.get(TASKS)),
        read_clock,
        open_join,
        _change_mesh(node).move,
        mesh.reopen.set,
        node.get(ACCESS).try_publish,
        forwarders,
        trust,
        everywhere.skip if everywhere else None,
    )


INVITES: Feature[InviteHandlers] = Feature(
    "invites",
    _open_invites,
    operations=(
        Operation("invite", "invite", agents="refused"),
        Operation("invite.state", "invite_state", agents="allowed"),
        Operation("invite.answer", "invite_answer", agents="refused", command="invite --approve"),
        Operation("invite.list", "invite_list", agents="allowed"),
        Operation("invite.revoke", "invite_revoke", agents="refused"),
        Operation("join", "join", agents="refused"),
        Operation("join.open", "join_open", agents="refused", command="join"),
    ),
    serves={
        PURPOSE_INVITES: lambda node, incoming: node.get(MESH).forwarder.expect(incoming),
        PURPOSE_JOIN: "forwarders.serve",
    },
)
PAIRING: Feature[PairHandlers] = Feature(
    "pairing",
    lambda node, _: PairHandlers(node.get(INVITES), node.get(MESH).reach.port),
    operations=(
        Operation("machine.pair", "pair", agents="refused"),
        Operation("machine.pair.nearby", "nearby", agents="refused"),
    ),
)


def _open_members(node: Node, nursery: Supervisor) -> MemberHandlers:
    handlers = MemberHandlers(
        node, node.replica, node.databases["mesh.db"], node.get(DEPARTED_LESSONS), _change_mesh(node)
    )
    nursery.keep_running(MEMBERS.name, handlers.run_fleet_epochs)
    nursery.keep_running(MEMBERS.name, handlers.run_renewals)
    return handlers


MEMBERS: Feature[MemberHandlers] = Feature(
    "the upkeep of members",
    _open_members,
    operations=(
        Operation("machine.remove.plan", "remove_plan", agents="allowed"),
        Operation(replies.MACHINE_REMOVE, "remove", agents="refused"),
        Operation(replies.MACHINE_KEY_RENEW, "renew", agents="refused"),
        Operation("leave", "leave", agents="refused", command="machine leave"),
    ),
)


def _open_rotation(node: Node, nursery: Supervisor) -> KeyRotationHandlers:
    folder, identity, replica, overlay = Path(node.home.data_dir), node.identity, node.replica, node.overlay
    rotation = KeyRotation(folder, node.databases["mesh.db"], identity, replica, read_clock, secrets.token_bytes)
    nursery.keep_running(
        "key rotation", rotation.run_acknowledging, overlay.incoming(range(ROTATION_PURPOSE, ROTATION_PURPOSE + 1))
    )
    handlers = KeyRotationHandlers(folder, replica, overlay, rotation, busy(node.get(TASKS)), node.get(MESH).reopen.set)
    node.warnings.append(handlers.warnings)
    return handlers


KEY_ROTATION: Feature[KeyRotationHandlers] = Feature(
    "key rotation",
    _open_rotation,
    operations=(
        Operation(replies.MACHINE_KEY_ROTATE_PLAN, "rotate_plan", agents="allowed"),
        Operation("machine.key.rotate", "rotate", agents="refused"),
        Operation("machine.key.approve.plan", "approve_plan", agents="allowed"),
        Operation("machine.key.approve", "approve", agents="refused"),
    ),
)


def _open_promotion(node: Node, nursery: Supervisor) -> PromoteHandlers:
    folder, database, identity, replica = (
        Path(node.home.data_dir),
        node.databases["mesh.db"],
        node.identity,
        node.replica,
    )
    receiver = OwnerKeyReceiver(folder, database, identity, replica, node.addressed)
    nursery.keep_running(
        "promotion", receiver.run, node.overlay.incoming(range(PROMOTION_PURPOSE, PROMOTION_PURPOSE + 1))
    )
    handlers = PromoteHandlers(folder, database, identity, replica, node.channels, node.addressed)
    nursery.keep_running("promotion", handlers.run_notice, node.get(INBOX).questions)
    return handlers


PROMOTION: Feature[PromoteHandlers] = Feature(
    "promotion",
    _open_promotion,
    operations=(
        Operation("machine.key.promote.plan", "plan", agents="allowed"),
        Operation(replies.MACHINE_KEY_PROMOTE_DECLINE, "decline", agents="refused", command="machine pair"),
        Operation("machine.key.promote", "promote", agents="refused"),
    ),
)
UNCLAIMED: Feature[object] = Feature(
    "unclaimed work",
    "node.machines.membership.unclaimed:UnclaimedWork",
    operations=(
        Operation(replies.TASK_LIST_UNCLAIMED, "listed", agents="refused", command="task list --unclaimed"),
        Operation(replies.APPLY_INTO, "copy", agents="refused", command="apply --into"),
    ),
    serves={PURPOSE_UNCLAIMED: "serve"},
)

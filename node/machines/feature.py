"""Declarations of ``status``, ``machine list``, ``config``, ``down`` and ``self events``."""

from __future__ import annotations

from functools import partial

from mesh.records.kinds import INTRODUCTION
from mesh.replica.forgotten import ForgottenMachines
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_CONFIG
from node.base.supervisor import Supervisor
from node.inbox.feature import INBOX
from node.machines.absences import Absences
from node.machines.handlers import MachineHandlers
from node.machines.introductions import Introductions
from node.machines.invite_answers import InviteAnswers
from node.machines.joint_introductions import JointIntroductions
from node.machines.managed import MANAGED_NOTE, Managed
from node.machines.mesh import MESH
from node.machines.node_handlers import NodeHandlers
from node.machines.other_versions import OtherVersions
from node.machines.pool.load import report_load
from node.machines.trust import TrustHandlers
from node.tasks.feature import TASKS
from node.terminals.feature import TERMINALS


def _open(node: Node, nursery: Supervisor) -> MachineHandlers:
    mesh, database = node.get(MESH), node.databases["mesh.db"]
    forgotten = ForgottenMachines(database, node.replica)
    nursery.keep_running(MACHINES.name, forgotten.run)
    versions = OtherVersions(node.replica, node.get(TASKS).context.store, node.get(INBOX).questions)
    node.warnings.append(versions.warnings)
    nursery.keep_running(MACHINES.name, versions.run)
    absences = Absences(node.replica, node.overlay, mesh.reach)
    return MachineHandlers(node, mesh, node.replica, node.overlay, mesh.discovery, forgotten, absences)


MACHINES: Feature[MachineHandlers] = Feature(
    "the upkeep of members",
    _open,
    operations=(
        Operation(replies.STATUS, "status", agents="unchecked"),
        Operation(replies.PEERS, "peers", agents="unchecked"),
        Operation("machine.forget", "forget", agents="refused"),
        Operation("mesh.show", "list_keys", agents="allowed"),
        Operation("machine.key.show", "show_key", agents="allowed"),
        Operation("machine.key.root.apply", "root_apply", agents="refused"),
        Operation("machine.discover", "discover", agents="allowed"),
        Operation("machine.connect", "connect", agents="refused"),
        Operation("machine.connect.any", "connect_any", agents="refused", command="machine connect"),
    ),
)


def _open_node_commands(node: Node, nursery: Supervisor) -> NodeHandlers:
    node.live.on_reload(node.overlay.speak)
    return NodeHandlers(node, node.live)


NODE_COMMANDS: Feature[NodeHandlers] = Feature(
    "settings",
    _open_node_commands,
    operations=(
        Operation("config.get", "config_get", agents="allowed"),
        Operation("config.unset", "config_unset", agents="refused"),
        Operation(replies.CONFIG_SET, "config_set", agents="refused"),
        Operation("config.reload", "config_reload", agents="refused"),
        Operation("down", "down", agents="refused"),
        Operation("self.events", "events", agents="allowed"),
    ),
)
POOL: Feature[object] = Feature(
    "the pool of workers",
    "node.machines.pool.settings:RemoteSettings",
    operations=(Operation(replies.CONFIG_REMOTE, "send", agents="refused", command="config --machine"),),
    serves={PURPOSE_CONFIG: "serve"},
    prepare=report_load,
    wraps=(replies.PEERS, replies.DOCTOR),
)


async def _open_trust(node: Node, nursery: Supervisor) -> TrustHandlers:
    managed = Managed(node, node.get(MANAGED_NOTE))
    await managed.review()  # Before any link, and before `join --managed` can set it for the new fleet.
    node.live.write_on_reload(managed.update_note)
    node.wrap(replies.CONFIG_SET, managed.confirm)
    nursery.keep_running(MACHINE_TRUST.name, managed.run)
    terminals = node.find(TERMINALS)
    access = dict if terminals is None else terminals.fleet_access
    answers = InviteAnswers(node.replica, node.sealer)
    return TrustHandlers(node.home, node.replica, node.live, access, answers)


def _open_introductions(node: Node, nursery: Supervisor) -> Introductions:
    introductions = Introductions(node, node.get(MACHINE_TRUST), node.get(INBOX).questions)
    node.live.on_reload(partial(node.replica.wake, {INTRODUCTION}))
    nursery.keep_running(INTRODUCTIONS.name, introductions.run)
    nursery.keep_running(INTRODUCTIONS.name, JointIntroductions(node.replica, node.get(INBOX)).run)
    return introductions


MACHINE_TRUST: Feature[TrustHandlers] = Feature(
    "rights",
    _open_trust,
    operations=(
        Operation("machine.trust", "show", agents="allowed"),
        Operation("machine.trust.change", "change", agents="refused", command="machine trust"),
        Operation("trust.gaps", "gaps", agents="refused", command="machine trust"),
    ),
    wraps=(replies.CONFIG_SET,),
)
INTRODUCTIONS: Feature[Introductions] = Feature(
    "rights",
    _open_introductions,
    operations=(Operation("pair.introduce", "introduce", agents="refused", command="machine pair"),),
)

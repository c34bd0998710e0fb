"""Declarations of the node's part in backups, and of the recovery after a restore."""

from __future__ import annotations

from functools import partial

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.machines.backup.handlers import BackupHandlers
from node.machines.backup.recovery import RestoreRecovery, latest_signed
from node.machines.mesh import MESH

BACKUP: Feature[BackupHandlers] = Feature(
    "backups",
    lambda node, _: BackupHandlers(node.journal, node.replica),
    operations=(
        Operation("backup", "backup", agents="refused", command="self backup"),
        Operation("debug.bundle", "bundle", agents="refused", command="self debug"),
    ),
)


def _open_recovery(node: Node, nursery: Supervisor) -> RestoreRecovery:
    async def resume() -> None:
        for prepare in node.on_resume:
            await prepare()

    async def run() -> None:
        await node.ready.wait()  # Later features add to ``on_resume``.
        await recovery.run()

    mesh = node.get(MESH)
    signed_until = partial(latest_signed, node.replica, mesh.boot, mesh.started)
    recovery = RestoreRecovery(mesh.restore_mark, node.replica, mesh.grants, node.overlay.links, signed_until, resume)
    node.warnings.insert(0, recovery.warnings)  # First, since it explains the others.
    nursery.keep_running(RECOVERY.name, run)
    return recovery


RECOVERY: Feature[RestoreRecovery] = Feature(
    "the recovery after a restore",
    _open_recovery,
    operations=(Operation("doctor.accept_restore", "accept", agents="refused", command="doctor --accept-restore"),),
)

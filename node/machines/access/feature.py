"""Declaration of the grants for outsiders, and of the upkeep of their indexes."""

from __future__ import annotations

from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.machines.access.audit_anchor import AuditAnchor
from node.machines.access.deleted_files import DeletedFiles
from node.machines.access.handlers import AccessHandlers
from node.machines.access.index_updates import IndexUpdates
from node.machines.access.publishing.feature import INDEX_SOURCE
from node.machines.mesh import MESH


def _open(node: Node, nursery: Supervisor) -> AccessHandlers:
    mesh, indexes = node.get(MESH), IndexUpdates(node.home.index_dir)
    handlers = AccessHandlers(
        node.replica, mesh.grants, node.sealer, node.home, mesh.issuer.open, lambda: node.load(INDEX_SOURCE)
    )
    node.on_resume.append(handlers.apply)
    deleted = DeletedFiles(node.home.index_dir, mesh.grants)
    node.wrap(replies.STATUS, deleted.look_before)
    node.warnings += [handlers.warnings, indexes.warnings, deleted.warnings]
    for run in (AuditAnchor(node.replica, mesh.grants, node.sealer).run, handlers.run, indexes.run):
        nursery.keep_running(ACCESS.name, run)
    return handlers


ACCESS: Feature[AccessHandlers] = Feature(
    "the upkeep of grants",
    _open,
    operations=(
        Operation("access.grant", "grant", agents="refused"),
        Operation("access.list", "list_grants", agents="allowed"),
        Operation("access.rotate", "rotate", agents="refused"),
        Operation("access.revoke", "revoke", agents="refused"),
    ),
    wraps=(replies.STATUS,),
)

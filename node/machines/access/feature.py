"""Declaration of the grants for outsiders, and of the upkeep of their indexes."""

from __future__ import annotations

from functools import partial
from typing import Any

from mesh.base.clock import read_clock
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.inbox.feature import INBOX
from node.machines.access.audit_anchor import AuditAnchor
from node.machines.access.handlers import AccessHandlers
from node.machines.access.index_updates import IndexUpdates
from node.machines.access.outsider_questions import OutsiderQuestions
from node.machines.access.publishing.feature import INDEX_SOURCE
from node.machines.access.stale_indexes import StaleIndexes
from node.machines.mesh import MESH
from query.indexing.new_text import GONE
from query.indexing.project_files import ProjectFiles, indexed_projects, read_json


def _linked_projects(node: Node) -> list[str]:
    return sorted({row.project for row in node.get(MESH).grants.active(read_clock())})


def _drift_warnings(node: Node) -> list[str]:
    """Name the projects with active links that serve nothing."""
    return [
        f"links to {project} serve nothing, since its repository is gone; "
        "to end one: hivemesh share remove --outsider ID"
        for project in _linked_projects(node)
        if read_json(ProjectFiles(node.home.index_dir, project).drift) == GONE
    ]


def _open(node: Node, nursery: Supervisor) -> AccessHandlers:
    mesh, indexes = node.get(MESH), IndexUpdates(node.home.index_dir)
    handlers = AccessHandlers(node.replica, mesh.grants, node.sealer, node.home, lambda: node.load(INDEX_SOURCE))
    node.on_resume.append(handlers.apply)
    node.warnings += [handlers.warnings, indexes.warnings, partial(_drift_warnings, node)]
    if IS_TRIAL:  # The old version must find the grants, their log and the indexes if the update is taken back.
        return handlers
    for run in (AuditAnchor(node.replica, mesh.grants, node.sealer).run, handlers.run, indexes.run):
        nursery.keep_running(ACCESS.name, run)
    questions = OutsiderQuestions(mesh.grants, node.home.index_dir, node.get(INBOX).questions)
    nursery.keep_running("outsiders' questions", questions.run)
    stale = StaleIndexes(node.home.index_dir, partial(_linked_projects, node), node.get(INBOX).questions)
    nursery.keep_running("stale indexes", stale.run)
    return handlers


def _resume_terms(node: Node, nursery: Supervisor) -> None:
    folder = node.home.index_dir
    if not IS_TRIAL and any(ProjectFiles(folder, project).terms_writer() for project in indexed_projects(folder)):
        node.load_soon(INDEX_TERMS)


INDEX_TERMS: Feature[Any] = Feature(
    "search terms",
    "node.machines.access.index_terms:IndexTerms",
    operations=(
        Operation(replies.SHARE_INDEX_BUILD_TERMS, "choose", agents="refused", command="share index build --terms"),
    ),
    prepare=_resume_terms,
)
ACCESS: Feature[AccessHandlers] = Feature(
    "the upkeep of grants",
    _open,
    operations=(
        Operation("share.add.outsider", "grant", agents="refused", command="share add --outsider"),
        Operation("access.list", "list_grants", agents="allowed"),
        Operation("share.rotate", "rotate", agents="refused"),
        Operation("share.remove.outsider", "revoke", agents="refused", command="share remove --outsider"),
    ),
)

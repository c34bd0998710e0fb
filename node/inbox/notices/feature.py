"""Declarations of the notices that ``when`` lines send, and of the commands for rules."""

from __future__ import annotations

import os
from functools import partial

from mesh.base.clock import read_clock
from mesh.base.names import base32
from mesh.records.kinds import SESSION, WAITING
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.projects.clones import restricted_by_name
from node.base.supervisor import Supervisor
from node.inbox.notices.notices import Notices
from node.inbox.notices.rule_handlers import RuleHandlers
from node.sessions.feature import FLEET, SAY, WATCHER


def _open(node: Node, nursery: Supervisor) -> Notices:
    me, queue = base32(node.replica.me.node), node.get(SAY).delivery.queue
    clones_of = partial(restricted_by_name, node.home.gate_dir)
    notices = Notices(me, node.home.notices_file, node.get(FLEET).rows, queue, os.environ, read_clock, clones_of)
    node.warnings.append(notices.warnings)
    changes = partial(node.replica.changes, {SESSION, MEMBER_CHANGED, WAITING})
    nursery.keep_running("notifications", notices.run, node.get(WATCHER).changes, changes)
    return notices


NOTICES: Feature[Notices] = Feature("notifications", _open)
RULES: Feature[RuleHandlers] = Feature(
    "rules",
    lambda node, _: RuleHandlers(node.home, node.live, node.journal, node.get(NOTICES)),
    operations=(
        Operation("rule.add", "add", agents="allowed"),
        Operation("rule.remove", "remove", agents="refused"),
        Operation("rule.import", "may_import", agents="refused"),
        Operation("rule.test.notices", "test_notices", agents="refused", command="rule test --notices"),
    ),
)


def announce(node: Node, nursery: Supervisor, event: str, text: str) -> None:
    """Send a notice in the background."""
    nursery.start_soon(partial(node.get(NOTICES).announce, event, text, desktop=node.live.notify()))

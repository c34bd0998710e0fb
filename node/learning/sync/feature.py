"""Declaration of ``hive sync`` and ``hive export --claude``."""

from __future__ import annotations

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.inbox.feature import INBOX
from node.learning.feature import HIVE
from node.learning.sync.handlers import ClaudeHandlers


def _open(node: Node, nursery: Supervisor) -> ClaudeHandlers:
    curator, proposals = node.get(HIVE), node.get(INBOX).questions
    handlers = ClaudeHandlers(
        node.home, lambda: node.live.current.agent_folders["claude"][0], curator, node.replica, node.channels, proposals
    )
    curator.on_forget.append(handlers.remove_ended)
    node.wrap("hive.forget", handlers.forget)
    node.warnings.append(handlers.warnings)
    nursery.keep_running("learning", handlers.run)
    return handlers


CLAUDE_FILES: Feature[ClaudeHandlers] = Feature(
    "learning",
    _open,
    operations=(
        Operation("hive.export.claude", "_export", agents="refused", command="hive export --claude"),
        Operation("hive.sync", "_sync", agents="refused"),
        Operation("hive.sync.undo", "_undo", agents="refused", command="hive sync --undo"),
    ),
)

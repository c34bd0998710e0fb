"""Declaration of ``hive sync`` and ``hive export --claude``."""

from __future__ import annotations

from node.base import replies
from node.base.agents.extras import LIBRARY_AGENT
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.inbox.feature import INBOX
from node.learning.feature import HIVE
from node.learning.prompts.feature import TEACHER
from node.learning.sync.handlers import SyncHandlers
from node.tasks.feature import TASKS


def _open(node: Node, nursery: Supervisor) -> SyncHandlers:
    curator, proposals = node.get(HIVE), node.get(INBOX).questions
    handlers = SyncHandlers(
        node.home,
        lambda: node.live.current.agent_folders[LIBRARY_AGENT][0],
        curator,
        node.replica,
        node.channels,
        proposals,
        node.get(TASKS).context.own_git,
        node.get(TEACHER),
    )
    curator.on_forget.append(handlers.remove_ended)
    node.wrap(replies.HIVE_FORGET, handlers.forget)
    node.warnings.append(handlers.warnings)
    nursery.keep_running("learning", handlers.run)
    return handlers


AGENT_FILES: Feature[SyncHandlers] = Feature(
    "learning",
    _open,
    operations=(
        Operation("hive.export.claude", "_export", agents="refused", command="lesson export --claude"),
        Operation("hive.sync", "_sync", agents="refused"),
        Operation("hive.sync.undo", "_undo", agents="refused", command="lesson sync --undo"),
    ),
    wraps=(replies.HIVE_FORGET,),
)

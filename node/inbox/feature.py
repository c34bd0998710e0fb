"""Declaration of the inbox."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.inbox.service import InboxService, open_inbox
from node.sessions.feature import WATCHER


def _open(node: Node, nursery: Supervisor) -> AbstractAsyncContextManager[InboxService]:
    return open_inbox(
        node.home,
        node.live,
        node.replica,
        node.channels,
        node.sealer,
        addressed=node.addressed,
        signing_key=node.identity.node,
        mesh=node.identity.mesh,
        journal=node.journal,
        watcher=node.get(WATCHER),
        hooks=node.get(HOOKS),
    )


INBOX: Feature[InboxService] = Feature(
    "the inbox",
    _open,
    operations=(
        Operation("inbox", "handlers.inbox", agents="allowed"),
        Operation("inbox.hooks", "handlers.hooks", agents="allowed"),
        Operation("answer", "handlers.answer", agents="refused", shows_presence=True),
    ),
)

"""Declaration of ``open``, ``open --port`` and ``terminal put``."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_REACH
from node.base.supervisor import Supervisor
from node.inbox.feature import INBOX
from node.terminals.feature import PANES
from node.terminals.reach.forward import Forwarder
from node.terminals.reach.handlers import ReachHandlers, find_place
from node.terminals.reach.remote import Requests
from node.terminals.reach.server import ReachServer
from node.terminals.reach.watched_port import with_port


def _open(node: Node, nursery: Supervisor) -> ReachHandlers:
    server = ReachServer(
        node.get(PANES), Path(node.home.data_dir), partial(find_place, node), node.get(INBOX).sessions.let_read
    )
    requests = Requests(node.channels, node.replica, server.serve)
    nursery.keep_running("terminals", server.run_sweeps)
    handlers = ReachHandlers(node, server, requests, Forwarder(requests))
    node.wrap(replies.TERMINAL_ATTACH, handlers.with_window)
    node.wrap(replies.RUN_WATCH, partial(with_port, handlers))
    return handlers


REACH: Feature[ReachHandlers] = Feature(
    "terminals",
    _open,
    operations=(
        Operation("open", "open", agents="refused", shows_presence=True),
        Operation("open.port", "port", agents="refused", command="open --port"),
        Operation("terminal.put", "put", agents="refused"),
    ),
    serves={PURPOSE_REACH: "server.serve"},
    wraps=(replies.TERMINAL_ATTACH, replies.RUN_WATCH),
)

"""Declaration of ``attach`` and ``type``."""

from __future__ import annotations

from functools import partial

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_ATTACH
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.terminals.attach.handlers import AttachHandlers, find_tty
from node.terminals.attach.prompts import PromptWatch
from node.terminals.attach.server import AttachServer
from node.terminals.attach.wire import Connector
from node.terminals.feature import KEY_GUARD, PANES, TERMINALS


def _open(node: Node, nursery: Supervisor) -> AttachHandlers:
    guard, hooks = node.get(KEY_GUARD), node.get(HOOKS)
    server = AttachServer(node.get(PANES), guard, node.home.run_dir)
    prompts = PromptWatch(guard, partial(find_tty, node))
    hooks.observe(prompts.observe)
    hooks.observe_unanswered(prompts.unanswered)
    return AttachHandlers(node, server, Connector(node.get(TERMINALS), node.channels, server.serve))


ATTACH: Feature[AttachHandlers] = Feature(
    "terminals",
    _open,
    operations=(
        Operation("terminal.attach", "attach", agents="refused", command="attach"),
        Operation("terminal.type", "type_text", agents="refused", command="type", shows_presence=True),
    ),
    serves={PURPOSE_ATTACH: "server.serve_channel"},
)

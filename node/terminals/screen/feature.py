"""Declaration of ``terminal screen``, and of the live picture that the full screen shows."""

from __future__ import annotations

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_SCREEN
from node.base.supervisor import Supervisor
from node.terminals.feature import KEY_GUARD, PANES
from node.terminals.picture.server import PictureServer
from node.terminals.screen.handlers import ScreenHandlers


def _open(node: Node, nursery: Supervisor) -> ScreenHandlers:
    server = PictureServer(node.get(PANES), node.get(KEY_GUARD))
    return ScreenHandlers(node, server)


SCREEN: Feature[ScreenHandlers] = Feature(
    "terminals",
    _open,
    operations=(
        Operation("terminal.screen", "screen", agents="allowed"),
        Operation("terminal.view", "view", agents="refused", command="a live view of a terminal"),
    ),
    serves={PURPOSE_SCREEN: "server.serve_channel"},
)

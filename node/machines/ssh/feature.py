"""Declarations of links and joins through ssh."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor

if TYPE_CHECKING:
    from node.machines.ssh.piped import PipeHandlers
    from node.machines.ssh.routes import SshRoutes


def _resume(node: Node, nursery: Supervisor) -> None:
    if os.path.exists(node.home.ssh_routes_file):
        node.load_soon(SSH_ROUTES)


SSH_ROUTES: Feature[SshRoutes] = Feature(
    "links through ssh",
    "node.machines.ssh.routes:SshRoutes",
    operations=(
        Operation("machine.connect.ssh", "add", agents="refused", command="machine connect"),
        Operation("machine.connect.remove", "remove", agents="refused", command="machine connect --remove"),
        Operation("machine.connect.list", "list_all", agents="allowed"),
    ),
    prepare=_resume,
)
PIPES: Feature[PipeHandlers] = Feature(
    "links through ssh",
    "node.machines.ssh.piped:open_pipes",
    operations=(
        Operation("pipe", "link", agents="refused"),
        Operation("pipe.join", "join", agents="refused", command="join"),
        Operation("invite.admit", "admit", agents="refused", command="invite"),
    ),
)

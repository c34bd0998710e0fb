"""Declaration of the setup of the outsiders' server, which is loaded only where it is used."""

from __future__ import annotations

from typing import TYPE_CHECKING

from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.machines.query_server.places import ordered_file, ordered_host

if TYPE_CHECKING:
    from node.machines.query_server.setup import ServerSetup


def _resume_renewal(node: Node, nursery: Supervisor) -> None:
    if not IS_TRIAL and (ordered_file(node.home).exists() or ordered_host(node.home, node.live.current)):
        node.load_soon(SERVER_SETUP)


SERVER_SETUP: Feature[ServerSetup] = Feature(
    "the certificate for outsiders",
    "node.machines.query_server.setup:ServerSetup",
    operations=(Operation(replies.QUERY_SERVER, "prepare_here", agents="refused", command="share add --outsider"),),
    prepare=_resume_renewal,
)

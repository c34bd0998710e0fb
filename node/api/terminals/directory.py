"""Connects the directory of terminals to the node's settings and members."""

from __future__ import annotations

from node.api.learning import NodeParts
from node.daemon.machine_names import find_machine
from node.terminals.rights import Access
from node.terminals.service import Terminals


def open_directory(node: NodeParts) -> Terminals:
    """Create the directory of terminals."""
    live, replica = node.live, node.replica
    terminals = Terminals(
        node.runs.context,
        lambda: Access(live.current.terminals_allow, live.session_answerers()),
        lambda text: find_machine(text, [replica.me, *replica.members()]),
        lambda machine: replica.members_now.current(machine),
    )
    live.on_reload(terminals.wake)
    return terminals

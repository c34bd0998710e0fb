"""The parts from which the operations on terminals are composed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from node.api.fleet import FleetHandlers
from node.api.learning import NodeParts
from node.checkouts.worktrees import Worktrees
from node.terminals.host.host import TerminalHost
from node.terminals.key_guard import KeyGuard
from node.terminals.panes import Panes
from node.terminals.service import Terminals


@dataclass(frozen=True, slots=True)
class TerminalParts:
    """Only the modules of this package get it; they hand on the few parts that each service uses."""

    node: NodeParts
    fleet: FleetHandlers
    terminals: Terminals
    panes: Panes
    guard: KeyGuard
    worktrees: Worktrees
    host: TerminalHost
    has_message: Callable[[str, str], bool]
    """Tells whether a message of ``say`` waits for a session."""
    attached: dict[int, str] = field(default_factory=dict)
    """The terminal that each ``attach`` of this machine shows, by its process, so that ``open`` can focus its window."""

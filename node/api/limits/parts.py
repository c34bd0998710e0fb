"""The parts from which the brakes are composed."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

from node.api.fleet import FleetHandlers
from node.api.learning import NodeParts
from node.api.terminals.parts import TerminalParts
from node.checkpoints.report.attendance_file import AttendanceFile
from node.checkpoints.seam import SessionLife
from node.control.server import VerbHandler
from node.limits.budgets.limit_lines import Subject
from node.limits.budgets.pauses import Pauses
from node.limits.quota.tracker import QuotaTracker
from node.limits.spend.use import Ledger
from node.notices.notices import Notices
from node.say.delivery import Delivery
from node.supervisor import Supervisor


@dataclass(slots=True)
class LimitParts:
    """Only the modules of this package get it; they hand on the few parts that each service uses.

    Attributes:
        verbs: Receives the handlers, by the name of their operation.
        warnings: Receives the sources of warnings in ``status``.
        life: Restarts a session from its checkpoint.
        ledger: Set by ``start_spend``.
        quota: Set by ``start_quota``.
        left_usd: Returns the money that the limits leave to the tasks of a project, or None; set by ``start_budgets``.
        attendance: Set by ``start_report``.
        compact: Compacts a session in one of the node's terminals when its turn has ended; set by ``start_budgets``.
        pauses: The sessions that are paused at the gate.
    """

    node: NodeParts
    fleet: FleetHandlers
    terminals: TerminalParts
    notices: Notices
    say: Delivery
    verbs: dict[str, VerbHandler] = field(default_factory=dict)
    warnings: list[Callable[[], tuple[str, ...]]] = field(default_factory=list)
    life: SessionLife = field(default_factory=SessionLife)
    ledger: Ledger | None = None
    quota: QuotaTracker | None = None
    left_usd: Callable[[str], float | None] = field(init=False)
    attendance: AttendanceFile | None = None
    compact: Callable[[Subject], Awaitable[str]] = field(init=False)
    pauses: Pauses = field(init=False)

    def __post_init__(self) -> None:
        self.pauses = Pauses(self.node.home.gate_dir, self.node.journal)

    def announce(self, nursery: Supervisor, event: str, text: str) -> None:
        """Send a notice in the background."""
        nursery.start_soon(partial(self.notices.announce, event, text, desktop=self.node.live.notify()))

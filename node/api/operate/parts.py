"""The parts from which the HTTP interface, metrics, updates and backups are composed."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from mesh.base.db import Database
from node.api.fleet import FleetHandlers
from node.api.learning import NodeParts
from node.api.limits.parts import LimitParts
from node.api.machines import MachineHandlers
from node.control.server import Admit, VerbHandler
from node.metrics.series import Values
from node.web.server import Changes, WebServer


@dataclass(slots=True)
class OperateParts:
    """Only the modules of this package get it; they hand on the few parts that each service uses.

    Attributes:
        admit: The caller check of the control socket.
        end: Stops the node.
        verbs: The handlers of all operations by name; receives further ones.
        warnings: Receives the sources of warnings in ``status``.
        databases: The open databases, without those of grants, messages and the ledger.
        metrics: Returns the body of ``/metrics``; set by ``start_metrics``.
        collectors: Receives further sources of metrics.
        task_changes: Notifies of new tasks and states.
        is_restored: Returns whether the home was restored from a backup and has not resumed.
        on_resume: Receives what has to be done before it resumes.
        api_warnings: Receives the warnings about the HTTP interface, which ``up`` prints too.
        protection_warnings: Receives the protections that are not in force at the start, which ``up`` prints too.
        web: The HTTP interface; set by ``start_web``.
    """

    node: NodeParts
    fleet: FleetHandlers
    machines: MachineHandlers
    admit: Admit
    end: Callable[[], None]
    verbs: dict[str, VerbHandler]
    warnings: list[Callable[[], Sequence[str]]]
    limits: LimitParts
    databases: Sequence[Database]
    task_changes: Changes
    is_restored: Callable[[], bool]
    on_resume: list[Callable[[], Awaitable[None]]]
    metrics: Callable[[], Awaitable[bytes]] | None = None
    collectors: list[Callable[[Values], None]] = field(default_factory=list)
    api_warnings: list[str] = field(default_factory=list)
    protection_warnings: list[str] = field(default_factory=list)
    web: WebServer = field(init=False)

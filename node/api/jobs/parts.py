"""The parts from which jobs, profiles and their history are composed."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from mesh.base.db import Database
from node.api.learning import NodeParts
from node.api.operate.parts import OperateParts
from node.control.server import VerbHandler

if TYPE_CHECKING:
    from node.api.jobs.fleet_jobs import FleetJobs
    from node.jobs.history.history import History
    from node.jobs.work.work import Work


@dataclass(slots=True)
class JobParts:
    """Only the modules of this package get it; :mod:`node.api.jobs.assembly` sets the last three in their order.

    Attributes:
        database: ``tasks.db``.
        verbs: Receives the handlers, by the name of their operation.
    """

    node: NodeParts
    operate: OperateParts
    database: Database
    verbs: dict[str, VerbHandler] = field(default_factory=dict)
    work: Work = field(init=False)
    history: History = field(init=False)
    jobs: FleetJobs = field(init=False)

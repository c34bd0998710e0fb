"""Opens the exclusive claims."""

from __future__ import annotations

import logging
from dataclasses import replace
from functools import partial

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.replica.replica import Replica
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.caller import ProcessKey
from node.base.storage.databases import open_database
from node.base.supervisor import Supervisor
from node.base.system.processes import boot_id, state_and_start
from node.coordination.claims import sentences
from node.coordination.claims.claim import event_fields
from node.coordination.claims.exclusive.handlers import ExclusiveHandlers
from node.coordination.claims.exclusive.records import KeeperRecords
from node.coordination.claims.exclusive.runner import Runner, Surroundings
from node.coordination.claims.exclusive.service import Exclusive
from node.coordination.claims.exclusive.turn import Report
from node.coordination.claims.exclusive.view import ExclusiveClaim
from node.coordination.claims.feature import CLAIMS
from node.coordination.roles.feature import ROLES
from node.hooks.gate import expired_claims
from node.tasks.feature import TASKS

_log = logging.getLogger(__name__)


def _voters(replica: Replica) -> frozenset[NodeId]:

    others = (one.node for one in replica.members() if one.is_in_fleet and "member" in one.roles)
    return frozenset({replica.me.node, *others})


def _runs(process: ProcessKey) -> bool | None:
    state, start_ticks = state_and_start(process.pid)
    return None if state in (b"", b"Z", b"X") or start_ticks != process.start_ticks else state != b"T"


def _report(node: Node, nursery: Supervisor, report: Report) -> None:
    node.journal.record(f"claim.{report.event}", **event_fields(report.claim), cause=report.cause or "asked")
    if report.event == "broken" and report.claim.holder.session:
        nursery.start_soon(_tell, node, report.claim)


async def _tell(node: Node, claim: ExclusiveClaim) -> None:
    try:
        holder = (await node.load(ROLES)).current(claim.holder.session)
        await (await node.load(CLAIMS)).tell(
            replace(claim.holder, session=holder), sentences.lost(claim, claim.paths[0])
        )
    except MeshError as fault:
        _log.warning("a session was not told that it has lost a claim: %s", fault.message)


async def open_exclusive(node: Node, nursery: Supervisor) -> ExclusiveHandlers:
    """Start the service, with the stored claims and the keepers that the records name."""
    replica = node.replica
    database = await trio.to_thread.run_sync(open_database, node.home, "keeper.db")
    around = Surroundings(
        replica.me.node,
        database,
        node.channels,
        read_clock,
        boot_id(),
        f"{node.home.gate_dir}/{expired_claims.FILE}",
        partial(_voters, replica),
        node.get(TASKS).machine_name,
        _runs,
        node.is_restored,
        partial(_report, node, nursery),
    )
    service = Exclusive(Runner(around), KeeperRecords(replica, node.sealer, around.me))
    await nursery.start(service.run)
    node.on_resume.append(service.runner.void)

    async def key_of(call: Call) -> str:
        return (await (await node.load(CLAIMS)).caller(call)).key

    return ExclusiveHandlers(node, service, key_of)

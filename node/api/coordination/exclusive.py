"""Composition of exclusive claims."""

from __future__ import annotations

import logging
from dataclasses import replace
from functools import partial

from mesh.base.clock import read_clock
from mesh.base.db import Database
from mesh.base.errors import MeshError
from mesh.base.names import NodeId, base32
from mesh.replica.replica import Replica
from node.api.coordination.keeper import ExclusiveHandlers
from node.api.coordination.parts import CoordinationParts
from node.claims import sentences
from node.claims.claim import event_fields
from node.claims.exclusive import store
from node.claims.exclusive.records import KeeperRecords
from node.claims.exclusive.runner import Runner, Surroundings
from node.claims.exclusive.service import Exclusive
from node.claims.exclusive.turn import Report
from node.claims.exclusive.view import ExclusiveClaim
from node.control.call import Call
from node.control.caller import ProcessKey
from node.daemon.databases import open_renewable
from node.gate import lapsed
from node.messages.keeper import KEEPER_REVISION
from node.system.processes import boot_id, state_and_start

_log = logging.getLogger(__name__)


def _voters(replica: Replica) -> frozenset[NodeId]:
    def is_too_old(node: NodeId) -> bool:
        return (heard := replica.heard.get(node)) is not None and heard.presence.revision < KEEPER_REVISION

    others = (one.node for one in replica.members() if one.mine and one.is_in and "member" in one.roles and not is_too_old(one.node))
    return frozenset({replica.me.node, *others})


def _name_of(replica: Replica, node: NodeId) -> str:
    member = replica.me if node == replica.me.node else replica.member(node)
    return member.name if member else base32(node)[:8]


def _runs(process: ProcessKey) -> bool | None:
    state, start_ticks = state_and_start(process.pid)
    return None if state in (b"", b"Z", b"X") or start_ticks != process.start_ticks else state != b"T"


def _report(parts: CoordinationParts, report: Report) -> None:
    parts.operate.node.journal.record(f"claim.{report.event}", **event_fields(report.claim), cause=report.cause or "asked")
    if report.event == "broken" and report.claim.holder.session:
        parts.nursery.start_soon(_tell, parts, report.claim)


async def _tell(parts: CoordinationParts, claim: ExclusiveClaim) -> None:
    try:
        holder = (await parts.roles.load()).current(claim.holder.session)
        await (await parts.claims.load()).tell(replace(claim.holder, session=holder), sentences.lost(claim, claim.paths[0]))
    except MeshError as fault:
        _log.warning("a session was not told that it has lost a claim: %s", fault.message)


async def assemble(parts: CoordinationParts) -> ExclusiveHandlers:
    """Start the service, with the stored claims and the keepers that the records name."""
    operate, node, replica = parts.operate, parts.operate.node, parts.operate.node.replica
    database = open_renewable(node.home.keeper_db, partial(Database, node.home.keeper_db, store.SCHEMA))
    around = Surroundings(
        replica.me.node, database, node.channels, read_clock, boot_id(), f"{node.home.gate_dir}/{lapsed.FILE}",
        partial(_voters, replica), partial(_name_of, replica), _runs, operate.is_restored, partial(_report, parts),
    )  # fmt: skip
    service = Exclusive(Runner(around), KeeperRecords(replica, node.sealer, around.me))
    await parts.nursery.start(service.run)
    operate.on_resume.append(service.runner.void)

    async def key_of(call: Call) -> str:
        return (await (await parts.claims.load()).caller(call)).key

    return ExclusiveHandlers(node, service, key_of)

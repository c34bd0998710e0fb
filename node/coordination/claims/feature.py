"""Declarations of soft and of exclusive claims."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from mesh.base.errors import MeshError
from mesh.base.ports import Incoming
from mesh.records.kinds import KEEPER
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import NO_CLAIMS, PURPOSE_CLAIMS, PURPOSE_KEEPER
from node.base.supervisor import Supervisor
from node.coordination.roles.feature import ROLES
from node.hooks.event import HookEvent, HookReply
from node.hooks.feature import HOOKS
from node.hooks.protocol import CONSULT
from node.hooks.server import ReplyRank
from node.tasks.feature import TASKS
from node.tasks.state.start_conditions import ResultCheck

if TYPE_CHECKING:
    from node.coordination.claims.exclusive.handlers import ExclusiveHandlers
    from node.coordination.claims.handlers import ClaimHandlers


async def _prepare_soft(node: Node, nursery: Supervisor) -> None:
    """Load the claims at an agent's first write in a work tree, or at once if some are stored."""

    async def advise(event: HookEvent) -> HookReply:
        return (
            await (await node.load(CLAIMS)).guard.advise(event) if (event.decision or {}).get("writes") else HookReply()
        )

    node.get(HOOKS).add_responder(CONSULT, advise, ReplyRank.CLAIMS)
    if os.access(node.home.claims_file, os.F_OK):
        await node.load_or_retry(CLAIMS)


async def _serve_soft(node: Node, incoming: Incoming) -> None:
    if claims := node.find(CLAIMS):
        await claims.serve(incoming)
    else:
        incoming.channel.close_nowait(NO_CLAIMS)


CLAIMS: Feature[ClaimHandlers] = Feature(
    "claims",
    "node.coordination.claims.open:open_claims",
    operations=(
        Operation("claim.take", "take", agents="allowed"),
        Operation("claim.list", "listed", agents="allowed"),
        Operation("claim.remove", "free", agents="allowed"),
    ),
    serves={PURPOSE_CLAIMS: _serve_soft},
    needs=(ROLES,),
    prepare=_prepare_soft,
)


async def _prepare_exclusive(node: Node, nursery: Supervisor) -> None:
    """Load the claims before a result is merged if this machine has heard of one, or at once if some are stored."""

    def has_claims() -> bool:
        return node.find(EXCLUSIVE) is not None or any(
            node.sealer.unseal(one.body, one.author) for one in node.replica.entries(KEEPER)
        )

    async def check_result(check: ResultCheck) -> None:
        await (await node.load(EXCLUSIVE)).check_result(check)

    conditions = node.get(TASKS).context.brakes
    conditions.has_claims = has_claims
    conditions.at_result.append(check_result)
    if os.access(node.home.keeper_db, os.F_OK):
        await node.load_or_retry(EXCLUSIVE)


async def _serve_exclusive(node: Node, incoming: Incoming) -> None:
    try:
        exclusive = await node.load(EXCLUSIVE)
    except MeshError as fault:  # A channel that ends without a word says that the message was handled.
        return incoming.channel.close_nowait(fault.kind)
    return await exclusive.service.runner.serve(incoming)


EXCLUSIVE: Feature[ExclusiveHandlers] = Feature(
    "exclusive claims",
    "node.coordination.claims.open_exclusive:open_exclusive",
    operations=(Operation("claim.keeper", "keeper", agents="allowed", person_only={"node": "MACHINE"}),),
    serves={PURPOSE_KEEPER: _serve_exclusive},
    prepare=_prepare_exclusive,
)

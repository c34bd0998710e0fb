"""Declarations of hand-overs, of the context that a session starts with, and of summaries for other roles."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_HANDOFFS
from node.base.supervisor import Supervisor
from node.coordination.mail.feature import MAIL
from node.coordination.roles.feature import ROLES
from node.hooks.event import HookEvent, HookReply
from node.hooks.feature import HOOKS
from node.hooks.protocol import SESSION_START, STOP
from node.hooks.server import ReplyRank

if TYPE_CHECKING:
    from node.coordination.handoffs.context import Contexts
    from node.coordination.handoffs.summaries import Summaries

HANDOFFS: Feature[None] = Feature("hand-overs", "node.coordination.handoffs.service:connect", extends=MAIL)


def _prepare_contexts(node: Node, nursery: Supervisor) -> None:
    async def at_start(event: HookEvent) -> HookReply:
        return (
            await (await node.load(CONTEXTS)).at_start(event)
            if os.access(node.home.handoffs_dir, os.F_OK)
            else HookReply()
        )

    node.get(HOOKS).add_responder(SESSION_START, at_start, ReplyRank.HANDOFF)
    if os.access(node.home.handoffs_dir, os.F_OK):  # A hook does not wait as long as the loading takes.
        node.load_soon(CONTEXTS)


CONTEXTS: Feature[Contexts] = Feature(
    "hand-overs",
    "node.coordination.handoffs.context:open_contexts",
    operations=(
        Operation("session.context", "show", agents="allowed"),
        Operation("lesson.add.evidence", "promote", agents="refused", command="lesson add --evidence"),
    ),
    serves={PURPOSE_HANDOFFS: "serve"},
    needs=(ROLES,),
    prepare=_prepare_contexts,
)


def _prepare_summaries(node: Node, nursery: Supervisor) -> None:
    async def propose(event: HookEvent) -> None:
        await (await node.load(SUMMARIES)).propose(event)

    def observe(event: HookEvent) -> None:
        if (
            event.name == STOP
            and node.live.current.brain_url
            and (roles := node.find(ROLES))
            and roles.party(event.agent, event.session).role
        ):
            nursery.start_soon(propose, event)

    node.get(HOOKS).observe(observe)


SUMMARIES: Feature[Summaries] = Feature(
    "summaries", "node.coordination.handoffs.summaries:open_summaries", needs=(ROLES,), prepare=_prepare_summaries
)

"""Adds the workers' slots, GPUs and free disk to ``machine list``, and their refusals to ``doctor``."""

from __future__ import annotations

from mesh.base.names import base32
from mesh.base.ports import Member
from node.base import replies
from node.base.features import Node
from node.base.messages.tasks import ONLY_LOOK, Capacity
from node.base.operations.call import Call
from node.base.operations.checks import Check
from node.base.operations.server import HandlerOf
from node.base.peers.asking import ask_all
from node.tasks.feature import TASKS
from node.tasks.requester.capacity import request_capacity

ANSWER_S = 0.5
"""Time for a worker's answer, and so the longest delay of a list."""


def report_load(node: Node, _: object) -> None:
    """Let both operations ask the workers for their capacity."""
    context = node.get(TASKS).context

    async def ask_workers() -> list[tuple[Member, Capacity]]:
        # A list shows the links, so it must not make new ones.
        workers = [member for member in node.replica.members() if member.linked and "worker" in member.roles]
        answers = await ask_all(workers, lambda one: request_capacity(context, one.node, ONLY_LOOK), wait_s=ANSWER_S)
        return answers.got

    async def peers(handler: HandlerOf[list[replies.Peer]], call: Call) -> list[replies.Peer]:
        rows = await handler(call)
        # Most callers need only names and states, and must not wait for other machines.
        if call.flag("load"):
            capacities = {base32(member.node): capacity for member, capacity in await ask_workers()}
            for row in rows:
                capacity = capacities.get(row["node"])
                if capacity and capacity.slots:
                    row |= {"slots": capacity.slots, "slots_used": capacity.busy, "disk_free_mb": capacity.disk_free_mb}
                    row["gpus"] = {card.name: card.tasks for card in capacity.cards} or None
        return rows

    async def doctor(handler: HandlerOf[list[replies.Fields]], call: Call) -> list[replies.Fields]:
        checks = await handler(call)
        for member, capacity in await ask_workers():
            if member.mine and capacity.refusal:
                why, _, fix = capacity.detail.partition("; ")
                checks.append(Check("workers", "warn", f"{member.label} refuses tasks: {why}", fix)._asdict())
        return checks

    node.wrap(replies.PEERS, peers)
    node.wrap(replies.DOCTOR, doctor)

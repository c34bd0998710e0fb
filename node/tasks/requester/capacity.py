"""Asks a worker for its capacity."""

from __future__ import annotations

from mesh.base.errors import PeerFault
from mesh.base.names import NodeId
from mesh.base.ports import Member
from node.base.messages.tasks import TASK_MESSAGES, AskCapacity, Capacity
from node.base.peers.asking import open_channel
from node.base.peers.channels import receive_message
from node.base.peers.on_demand import LINK_S
from node.base.peers.purposes import PURPOSE_CAPACITY
from node.tasks.state.context import TaskContext

ANSWER_S = 3.0
"""Time a machine has to report its capacity; a slower one is not considered."""


def needs_link(member: Member) -> bool:
    """Return whether a machine is a live worker that must be connected to before it can be asked."""
    return member.state == "live" and not member.linked and "worker" in member.roles


def answer_s(member: Member) -> float:
    """Return the time that a machine has to report its capacity."""
    return ANSWER_S + LINK_S * needs_link(member)


async def request_capacity(context: TaskContext, node: NodeId, request: AskCapacity) -> Capacity:
    """Ask another machine for its capacity; raises Unreachable or PeerFault."""
    async with open_channel(context.channels, node, PURPOSE_CAPACITY, TASK_MESSAGES.encode(request)) as channel:
        capacity = await receive_message(channel)
    if not isinstance(capacity, Capacity):
        raise PeerFault("does not report its capacity")
    return capacity

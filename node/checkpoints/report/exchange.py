"""Requests for the attendance and the report items of the owner's other machines, and their answers."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterable, Awaitable, Callable, Sequence

import trio

from mesh.base.codec import Struct
from mesh.base.errors import MeshError, PeerFault
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, NOT_SERVED, Channels, Incoming, Member
from node.messages.report import (
    ITEMS_MAX,
    PURPOSE_REPORT,
    REPORT_MESSAGES,
    Attendance,
    ReportEnd,
    ReportItem,
    ReportRequest,
)
from node.peers.on_demand import whom_to_ask
from node.tasks.state.channels import serve_channel

SERVE_S = 10.0
"""Time in which a request must be answered; then its channel is closed."""
SERVED_MAX = 4
"""Requests that are answered at the same time; further ones wait."""

_log = logging.getLogger(__name__)


async def ask_all(channels: Channels, members: Sequence[Member], request: ReportRequest, time_s: float) -> dict[NodeId, list[Struct] | str]:
    """Ask machines at the same time; returns for each its whole answer, or the reason why there is none."""
    asked, rest = whom_to_ask(members)
    answers: dict[NodeId, list[Struct] | str] = {member.node: "it did not answer in time" for member in asked}
    answers |= {member.node: "it was not asked, as there are too many machines" for member in rest}

    async def ask(member: Member) -> None:
        try:
            answers[member.node] = await _ask(channels, member, request) if member.linked or member.state == "live" else "it is away"
        except MeshError as fault:
            answers[member.node] = "it is too old for reports; update hivemesh there" if NOT_SERVED in fault.message else fault.message

    with trio.move_on_after(time_s):
        async with trio.open_nursery() as nursery:
            for member in asked:
                nursery.start_soon(ask, member)
    return answers


async def _ask(channels: Channels, member: Member, request: ReportRequest) -> list[Struct]:
    channel = await channels.open_channel(member.node, PURPOSE_REPORT, REPORT_MESSAGES.encode(request))
    found: list[Struct] = []
    try:
        while len(found) <= ITEMS_MAX and (data := await channel.receive()) is not None:
            message = REPORT_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
            if isinstance(message, Attendance if request.since_ms is None else ReportEnd):
                return [*found, message]
            if not isinstance(message, ReportItem):
                break
            found.append(message)
    finally:
        channel.close_nowait("done")
    raise PeerFault("its answer is invalid")


async def run_answers(incoming: AsyncIterable[Incoming], answer: Callable[[ReportRequest], Awaitable[Sequence[Struct]]]) -> None:
    """Answer requests until cancelled; the table of purposes admits only the owner's machines."""
    served = trio.CapacityLimiter(SERVED_MAX)

    async def serve(one: Incoming) -> None:
        try:
            with trio.move_on_after(SERVE_S):
                request = REPORT_MESSAGES.decode_untrusted(one.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
                if not isinstance(request, ReportRequest):
                    raise PeerFault("the message is no request for a report")
                async with served:
                    for message in await answer(request):
                        await one.channel.send(REPORT_MESSAGES.encode(message))
                await one.channel.aclose()
                return
        except MeshError as fault:
            _log.info("a request for a report failed: %s", fault.message)
        one.channel.close_nowait("refused")

    async with trio.open_nursery() as nursery:
        async for one in incoming:
            nursery.start_soon(serve_channel, serve, one)

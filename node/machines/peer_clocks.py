"""Measurement of the linked machines' clocks against this one's, as NTP does it: one question, one answer, half the
round trip.

Nothing is sent unless ``doctor`` asks. A machine that does not answer, such as one of version 0.1.0 or of another
person, is judged by the date of its last presence. That is a lower bound: a machine moves the dates of its records
towards the others' clocks.
"""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import Channels, Incoming
from mesh.overlay.overlay import Overlay
from mesh.replica.replica import Replica
from node.base.messages.clock import CLOCK_MESSAGES, MESSAGE_BYTES_MAX, ClockReading
from node.base.peers.asking import open_channel
from node.base.peers.channels import Conversation
from node.base.peers.purposes import PURPOSE_CLOCK

ANSWER_S = PURPOSE_CLOCK.serve_s
"""Longest wait for a machine's clock."""


class Lead(NamedTuple):
    """The time by which another machine's clock is ahead of this one's; negative if it is behind.

    Attributes:
        measured: The machine told its clock; else the real difference may be larger.
    """

    ms: int
    measured: bool


async def tell_clock(incoming: Incoming) -> None:
    """Send this machine's clock to one that asks."""
    await incoming.channel.send(CLOCK_MESSAGES.encode(ClockReading(max(0, read_clock().wall_ms))))


async def measure_leads(overlay: Overlay, replica: Replica) -> dict[NodeId, Lead]:
    """Compare the clock with every linked machine, within ANSWER_S; one of which nothing is known is left out."""
    leads: dict[NodeId, Lead] = {}

    async def measure(node: NodeId, linked_s: float) -> None:
        if (dated_ms := replica.presence_lead_ms(node, linked_s)) is not None:
            leads[node] = Lead(dated_ms, measured=False)
        if (member := replica.member(node)) is not None and member.mine:
            with suppress(MeshError), trio.move_on_after(ANSWER_S):
                leads[node] = Lead(await _ask(overlay, node), measured=True)

    async with trio.open_nursery() as nursery:
        for node, held in overlay.links.items():
            nursery.start_soon(measure, node, held.since.steady_s)
    return leads


async def _ask(channels: Channels, node: NodeId) -> int:
    async with open_channel(channels, node, PURPOSE_CLOCK, b"") as channel:
        asked = read_clock()
        reading = await Conversation(channel, CLOCK_MESSAGES, MESSAGE_BYTES_MAX).expect(ClockReading)
        answered = read_clock()
    return reading.wall_ms - answered.wall_ms + int(500 * (answered.steady_s - asked.steady_s))

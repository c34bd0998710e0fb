"""Links on demand: above 12 members most machines have no link to each other until a service needs one."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable
from contextlib import suppress

import trio

from mesh.base.errors import Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Channel, Channels, Directory, Incoming, Member
from mesh.link.messages import FROZEN_PURPOSES
from node.base.peers.versions import awaits_update, why_away

LINK_S = 10.0
"""Longest wait for a link to a live machine."""
LOOK_S = 0.02
TRIES = 5
"""Attempts to open a channel. Before it carries the request, a link may prove dead, be replaced, or be refused for lack
of room."""
DIALLED_MAX = 32
"""Machines that a question to all machines reaches besides the linked ones; the rest count as not having answered."""


def is_reachable(member: Member) -> bool:
    """Return whether there is a link to a machine, or one can probably be made, on which channels open."""
    return not member.is_other_revision and (member.linked or member.state == "live")


def link_s(member: Member) -> float:
    """Return the time to allow for a link to a machine, besides the time for its answer."""
    return 0.0 if member.linked else LINK_S


def whom_to_ask(members: Iterable[Member], first: Collection[NodeId] = ()) -> tuple[list[Member], list[Member]]:
    """Split machines into those that a question to all of them goes to, and the rest.

    Live ones are preferred, then those in ``first``, then by the given order. Links do not change that choice, so
    a question that is repeated does not connect to more and more machines.
    """
    members = list(members)
    ranked = sorted(members, key=lambda one: (one.state != "live", one.node not in first))
    chosen = {one.node for one in ranked[:DIALLED_MAX]} | {one.node for one in members if one.linked}
    return [one for one in members if one.node in chosen], [one for one in members if one.node not in chosen]


class OnDemandChannels:
    """The channels of the mesh, where opening one to a live machine waits for its link; implements
    ``mesh.base.ports.Channels``.
    """

    def __init__(self, channels: Channels, directory: Directory) -> None:
        self._channels, self._directory = channels, directory

    async def open_channel(self, node: NodeId, purpose: int, request: bytes, *, bulk: bool = False) -> Channel:
        """Open a channel; raises ``Unreachable`` at once if the machine is not live, else after LINK_S
        without a link.
        """
        member = self._directory.member(node)
        if member is not None and awaits_update(member) and purpose not in FROZEN_PURPOSES:
            raise Unreachable(why_away(member, member.label, self._directory.me), reason="version")
        deadline = math.inf
        for _ in range(TRIES - 1):
            deadline = await self._wait_link(node, deadline)
            if (member := self._directory.member(node)) is None or not member.linked:
                break
            with suppress(Unreachable):
                return await self._channels.open_channel(node, purpose, request, bulk=bulk)
            await trio.sleep(LOOK_S)
        await self._wait_link(node, deadline)
        return await self._channels.open_channel(node, purpose, request, bulk=bulk)

    async def _wait_link(self, node: NodeId, deadline: float) -> float:
        """Wait for a missing link; returns the deadline, which the first such wait sets."""
        if self._lacks_link(node):
            self._channels.look_for(node)
            with trio.move_on_at(deadline := min(deadline, trio.current_time() + LINK_S)):
                while self._lacks_link(node):  # noqa: ASYNC110 - a machine also stops being live by time alone
                    await trio.sleep(LOOK_S)
        return deadline

    def _lacks_link(self, node: NodeId) -> bool:
        member = self._directory.member(node)
        return member is not None and not member.linked and member.state == "live" and node != self._directory.me.node

    def look_for(self, node: NodeId) -> None:
        """Connect to a machine soon."""
        self._channels.look_for(node)

    def incoming(self, purposes: range) -> trio.MemoryReceiveChannel[Incoming]:
        """Receive the channels that other machines open."""
        return self._channels.incoming(purposes)

"""The inviting side of a join through a member: chooses the forwarders of an invite, and tells them its id."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import islice

import trio

from mesh.base.clock import Now
from mesh.base.errors import Usage
from mesh.base.names import NodeId, suffix
from mesh.base.ports import Channels, Incoming, Member
from mesh.join.forwarder import FORWARD_MESSAGES, ChannelPipe, ForwardInvites
from mesh.join.invite_issuer import InviteIssuer
from mesh.link.address import Address, endpoint_of
from mesh.link.dial import parse_address
from mesh.overlay.dial_policy import dialable
from mesh.overlay.held_link import HeldLink
from mesh.records.invite import TTL_S_MAX, InviteBody
from mesh.replica.replica import Replica
from node.base.peers.asking import ask_all, open_channel
from node.base.peers.member_changes import PRESENCES_CAME
from node.base.peers.on_demand import is_reachable
from node.base.peers.purposes import PURPOSE_INVITES
from node.machines.certificates.wording import is_public_host
from node.machines.reachability import STATED_BYTES_MAX

ASKED_MAX = 4
"""Members that are asked to forward the joins of a new invite; those with the best addresses are chosen."""
ANSWER_S = 10.0
"""Longest wait for a member to agree; then the invite is made without it."""


class Forwarders:
    """The members that forward joins to this machine. An invite's addresses say which ones, so nothing is stored."""

    def __init__(
        self,
        issuer: InviteIssuer,
        replica: Replica,
        channels: Channels,
        links: Mapping[NodeId, HeldLink],
        own_addresses: Callable[[], Sequence[str]],
        read_clock: Callable[[], Now],
    ) -> None:
        self._issuer = issuer
        self._replica = replica
        self._channels = channels
        self._links = links
        self._own_addresses = own_addresses
        self._read_clock = read_clock
        self._told: dict[NodeId, tuple[bytes | None, tuple[bytes, ...]]] = {}
        """The boot of each member when it last agreed, and the invites."""
        self._telling = trio.Lock()
        self._invited = trio.Event()

    async def choose(self, count: int) -> dict[str, str]:
        """Choose addresses of members that agree to forward, one of each first; returns names by address."""
        found = self._candidates()

        def rank(one: Member) -> tuple[bool, ...]:
            # A machine at home often has a public IPv6 address, behind the router's firewall.
            return not is_public(found[one][0]), "[" in found[one][0], self._dialled(one) is None, not one.mine

        agreed = await self._tell_all(sorted(found, key=rank)[:ASKED_MAX])
        names = {found[one][0]: one.name for one in agreed}
        names |= {address: one.name for one in agreed for address in found[one]}
        return dict(islice(names.items(), count))

    async def announce(self) -> None:
        """Tell the forwarders of a new invite, and keep them informed until it expires."""
        await self._tell_all(self._uninformed())
        self._invited.set()

    async def run(self) -> None:
        """Tell a forwarder again after a failure or its restart, until cancelled."""
        while True:
            self._invited = trio.Event()
            with self._replica.changes({PRESENCES_CAME}) as changes:
                while self._issuer.unexpired():
                    await self._tell_all(self._uninformed())
                    await changes.receive()
            await self._invited.wait()

    async def serve(self, incoming: Incoming) -> None:
        """Serve a join that a member forwards."""
        channel = incoming.channel
        pipe = ChannelPipe(channel, f"a machine via {suffix(channel.peer)}")
        await self._issuer.serve_forwarded(incoming.request, pipe, channel.peer)

    def _dialled(self, member: Member) -> str | None:
        held = self._links.get(member.node)
        return held.address if held and held.address and not held.link.is_punched and is_public(held.address) else None

    def _addresses(self, member: Member) -> list[str]:
        """List a member's addresses for an invite. Another person's machine must have proved its key there."""
        stated = member.addresses if member.mine else ()
        found = [*filter(is_public, stated), *filter(None, [self._dialled(member)])]
        if not found and member.is_mere_relay:
            # It was set up to connect private networks. An address that this machine has too, as that of a bridge for
            # containers, would make it the forwarder of every invite.
            found = [one for one in stated if _parse(one) and one not in self._own_addresses()]
        return sorted(found, key=lambda address: "[" in address)

    def _candidates(self) -> dict[Member, list[str]]:
        relays = (one for one in self._replica.members() if "relay" in one.roles and is_reachable(one))
        return {one: found for one in relays if (found := self._addresses(one))}

    def _invites(self, member: Member) -> list[InviteBody]:
        addresses = set(self._addresses(member))
        return [one.body for one in self._issuer.unexpired() if not addresses.isdisjoint(one.body.addresses)]

    def _state(self, member: Member) -> tuple[bytes | None, tuple[bytes, ...]]:
        heard = self._replica.heard.get(member.node)
        return heard.presence.boot if heard else None, tuple(one.invite for one in self._invites(member))

    def _uninformed(self) -> list[Member]:
        named = {address for invite in self._issuer.unexpired() for address in invite.body.addresses}
        return [
            member
            for member, addresses in self._candidates().items()
            if not named.isdisjoint(addresses) and self._told.get(member.node) != self._state(member)
        ]

    async def _tell_all(self, members: list[Member]) -> list[Member]:
        """Send members their invites; returns those that agreed."""
        if not members:
            return []
        async with self._telling:  # Else an older list could replace a newer one.
            return [member for member, _ in (await ask_all(members, self._tell, wait_s=ANSWER_S)).got]

    async def _tell(self, member: Member) -> None:
        boot, invites = self._state(member)
        now_s = self._read_clock().wall_s
        for_s = max([0, *(one.expires_s - now_s for one in self._invites(member))])
        request = FORWARD_MESSAGES.encode(ForwardInvites(invites, min(for_s, TTL_S_MAX)))
        async with open_channel(self._channels, member.node, PURPOSE_INVITES, request) as channel:
            await channel.receive()
        self._told[member.node] = boot, invites


def _parse(address: str) -> Address | None:
    """Parse an address; None unless it fits into an invite and another machine can dial it."""
    try:
        found = Address(*parse_address(endpoint_of(address)))
    except Usage:
        return None
    return found if len(address.encode()) <= STATED_BYTES_MAX and dialable(address, loopback=False) else None


def is_public(address: str) -> bool:
    """Return whether an address fits into an invite and has the same meaning in every network."""
    found = _parse(address)
    return found is not None and is_public_host(found.host)

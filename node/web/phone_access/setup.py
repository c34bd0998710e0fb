"""Finds the best way for a new phone, and opens the one that a person has agreed to. Loaded at the first use."""

from __future__ import annotations

import shlex
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, TypeVar

import msgspec
import trio

from mesh.base.errors import MeshError, OurFault, Refused, Usage
from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.link.address import endpoint_of
from mesh.link.dial import parse_address
from node.base.features import Node
from node.base.operations.call import Call
from node.base.peers.machine_names import NoSuchMachine, find_other
from node.base.peers.rights import naming_command
from node.base.storage.state_file import StateFile
from node.base.supervisor import Supervisor
from node.machines.certificates.orders import Certificates
from node.machines.certificates.wording import parse_host
from node.machines.membership.forwarders import is_public
from node.terminals.feature import TERMINALS
from node.web.phone_access.feature import PHONES
from node.web.phone_access.handlers import Opened, Remote
from node.web.phone_access.lan import LanListener, read_networks
from node.web.phone_access.via_relay.remote_ports import RemotePorts
from node.web.phone_access.via_relay.tunnel import Tunnel
from node.web.phone_access.ways import LanWay, RelayWay, choose_lan
from node.web.tokens import ON_LAN, VIA_RELAY

RELAYS_TRIED = 4
"""Relays that are asked when none is named; ``--via`` can name any."""
Way = TypeVar("Way", LanWay, RelayWay)


@dataclass(frozen=True, slots=True)
class Setup:
    """The ways beside a VPN and one's own certificate."""

    node: Node
    remote: Remote
    ports: RemotePorts
    tunnel: Tunnel
    lan: LanListener

    async def offer(self, call: Call) -> dict[str, Any]:
        """Describe the way that ``via`` or ``lan`` names, or else the best one. Nothing is opened or changed.

        Returns:
            ``way``; ``text``, the paragraphs to agree to; ``args`` for the operation ``phone``; and their ``option``.
        """
        self.remote.refuse_on_relay()
        offer = await self._choose(call)
        is_from_afar = call.optional_text("machine") is not None
        if is_from_afar:
            offer["text"] = [self._gains(), *offer["text"]]
        if is_from_afar or offer["way"] != "direct":
            offer["text"] += self._missing_rights()
        offer["text"] += offer.pop("losses", [])
        return offer

    async def _choose(self, call: Call) -> dict[str, Any]:
        if (relay := self._named_relay(call)) is not None:
            return await self._offer_relay(relay, call)
        if (interface := call.optional_text("lan")) is not None:
            return self._offer_lan(interface, [])
        try:
            if not self.node.live.current.phone_interface:
                await self.remote.listener.choose_interface()
        except Refused as no_vpn:
            if no_vpn.reason == "no_private_network":
                with suppress(Refused):
                    return await self._offer_without_vpn(call)
            raise
        return {"way": "direct", "text": [], "args": {}, "option": ""}

    async def _offer_without_vpn(self, call: Call) -> dict[str, Any]:
        before, notes = self.tunnel.saved.state, []
        relays = [one for one in self.node.replica.members() if one.is_in_fleet and "relay" in one.roles]
        relays.sort(key=lambda one: (not before or base32(one.node) != before.relay, not one.is_mere_relay))
        for relay in relays[:RELAYS_TRIED]:
            try:
                return await self._offer_relay(relay, call)
            except MeshError as error:
                if relay.is_mere_relay:
                    notes.append(f"Your relay cannot be used: {error.message}; {error.hint}".removesuffix("; "))
        return self._offer_lan(
            "",
            notes or ["With a relay, the phone works from anywhere and gets notifications; see: hivemesh help phone"],
        )

    async def _offer_relay(self, relay: Member, call: Call) -> dict[str, Any]:
        way = self._relay_way(relay, call)
        await self.ports.probe(relay)
        return {
            "way": VIA_RELAY,
            "text": way.describe(relay.name),
            "losses": self._losses(VIA_RELAY, way, self.tunnel.saved.state),
            "args": {"via": way.relay, "host": way.host},
            "option": f"--via {shlex.quote(relay.name)}",
        }

    def _offer_lan(self, interface: str, notes: list[str]) -> dict[str, Any]:
        way = choose_lan(read_networks(), interface, self.lan.saved.state)
        text, losses = way.describe() + notes, self._losses(ON_LAN, way, self.lan.saved.state)
        return {"way": ON_LAN, "text": text, "losses": losses, "args": {"lan": way.interface}, "option": "--lan"}

    def _gains(self) -> str:
        """Say whose rights a phone gets that another machine pairs here."""
        me, access = self.node.replica.me, self.node.get(TERMINALS).fleet_access()
        others = [one for one in self.node.replica.members() if one.is_in_fleet and one.node in access]
        names = [me.name, *(one.label for one in others if me.node in access[one.node].answer_from)]
        return (
            f"The phone connects to {me.name}, also while your other machines sleep. It acts with the rights of "
            f"{me.name}: it reads all that {me.name} may read, and answers the agents on {', '.join(names)}."
        )

    def _missing_rights(self) -> list[str]:
        """Name the machines that take no answers from this one, while the person can still walk over to them."""
        me, access = self.node.replica.me, self.node.get(TERMINALS).fleet_access()
        names = sorted(
            one.name
            for one in self.node.replica.members()
            if one.is_in and one.node != me.node and one.node in access and me.node not in access[one.node].answer_from
        )
        if not names:
            return []
        return [
            f"The phone cannot yet allow prompts or write to agents on {', '.join(names)}. "
            f"To let it, run there: {naming_command(me)}"
        ]

    def _losses(self, name: str, way: Way, before: Way | None) -> list[str]:
        phones = ", ".join(one.name for one in self.remote.devices(name))
        if not phones or (before is not None and before.has_address_of(way)):
            return []
        return [f"The address changes, so these phones are revoked: {phones}."]

    def _named_relay(self, call: Call) -> Member | None:
        if (name := call.optional_text("via")) is None:
            return None
        members, hint = self.node.replica.members(), "add one: hivemesh invite --ssh SERVER --role relay"
        if all(one.node == self.node.replica.me.node for one in members):
            raise NoSuchMachine("you have no relay yet", hint=hint)
        relay = find_other(name, self.node.replica.me, members)
        if not relay.mine or "relay" not in relay.roles:
            raise Refused(f"{relay.name} is no relay of yours", reason="relay_port", hint=hint)
        return relay

    def _relay_way(self, relay: Member, call: Call) -> RelayWay:
        authority = self.node.live.current.phone_acme_directory
        if not authority.startswith("https://"):
            hint = "for Let's Encrypt: hivemesh config unset phone.acme_directory"
            raise Usage("phone.acme_directory must begin with https://", hint=hint)
        return RelayWay(parse_host(call.optional_text("host") or self._host_of(relay)), authority, base32(relay.node))

    def _host_of(self, relay: Member) -> str:
        before = self.tunnel.saved.state
        if before is not None and before.relay == base32(relay.node) and self.remote.is_in_use(VIA_RELAY):
            return before.host
        public = list(filter(is_public, (*relay.addresses, *self.node.overlay.addresses_of(relay.node))))
        if not public:
            hint = f"name it: hivemesh dashboard phone --via {shlex.quote(relay.name)} --host ADDRESS"
            raise Refused(f"no public address of {relay.name} is known", reason="relay_port", hint=hint)
        # Many phones have no IPv6.
        return parse_address(endpoint_of(min(public, key=lambda address: "[" in address)))[0]

    @asynccontextmanager
    async def open(self, call: Call) -> AsyncIterator[Opened]:
        """Open the way that ``via`` or ``lan`` names, for a block that makes its code."""
        relay, folder = self._named_relay(call), self.node.home.phone_dir
        try:
            folder.mkdir(mode=0o700, exist_ok=True)
        except OSError as error:
            raise OurFault(f"{folder} cannot be made: {error.strerror}", hint="check the disk") from None
        if relay is not None:
            async with self.tunnel.open(self._relay_way(relay, call), call) as place:
                yield Opened(VIA_RELAY, place)
        else:
            way = choose_lan(read_networks(), call.optional_text("lan") or "", self.lan.saved.state)
            async with self.lan.open_way(way) as place:
                yield Opened(ON_LAN, place, self.lan.fingerprint)


def _saved(path: Path, kind: type[Way]) -> StateFile[Way | None]:
    return StateFile(
        str(path), None, lambda fields: msgspec.convert(fields, kind), lambda way: asdict(way) if way else None
    )


async def open_setup(node: Node, nursery: Supervisor) -> Setup:
    """Start both ways; each stays closed until a phone or a code needs it."""
    remote, folder, ports = node.get(PHONES).phones.remote, node.home.phone_dir, RemotePorts(node.channels)
    certificates = await trio.to_thread.run_sync(Certificates, folder / "relay.pem")
    tunnel = Tunnel(remote, node.replica, ports, certificates, _saved(folder / "relay.json", RelayWay))
    lan = LanListener(remote, node.live, folder, _saved(folder / "lan.json", LanWay), nursery)
    remote.listeners[VIA_RELAY] = tunnel
    remote.listeners[ON_LAN] = lan
    for loop in (tunnel.run_port, tunnel.run_renewal, lan.run):
        nursery.keep_running(PHONES.name, loop)
    return Setup(node, remote, ports, tunnel, lan)

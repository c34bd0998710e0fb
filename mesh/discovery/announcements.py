"""Parses announcements from the local network and remembers the recent ones.

An announcement is untrusted: anybody who can send a packet on the local network can make one. So an address is kept
only if connecting to it stays local (private, tailnet, or on a network of this machine), loopback only if the announcer
proves that it runs on this host, and the number of remembered announcers is limited.

Source: docs/internals/protocol.md, section 8; docs/internals/threats.md, "Unauthenticated peers".
"""

from __future__ import annotations

import hashlib
import re
from base64 import b32decode
from collections.abc import Iterable
from dataclasses import dataclass, replace
from hmac import compare_digest
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

from mesh.base.names import base32, clean_name

SERVICE_TYPE = "_hivemesh._tcp.local."
TEXT_VERSION = "1"
NONCE_BYTES = 5
PROOF_BYTES = 5
INSTANCE_BYTES_MAX = 63
"""The longest name of an announcer, in bytes; one with a longer name is ignored."""
ADDRESSES_MAX = 4
"""Maximum number of addresses of one announcer that are kept: the nearest ones; further ones are dropped."""
ADDRESSES_READ_MAX = 16
"""Maximum number of addresses of one announcer that are checked; further ones are ignored."""
TEXT_BYTES_MAX = 400
"""The largest TXT record that is parsed, in bytes; an announcer with a larger one counts as having no tag."""
SIGHTINGS_MAX = 256
"""Maximum number of announcers that are remembered; when one more appears, the one not seen for longest is dropped."""
LIFE_S = 90.0
"""Time for which an announcer is remembered after its last announcement: three lost ones at the longest interval."""
REPEAT_S = 5.0
"""An announcement that only repeats the last one of its machine is passed on to the dialer at most once in this
time."""

_TAG = re.compile(rb"[a-z2-7]{13}\Z")
_INSTANCE = re.compile(r"[a-z2-7]{16}\Z")
_NEAR = tuple(
    ip_network(text) for text in ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7")
)
_PREFIX_MIN = {4: 8, 6: 32}

Address = IPv4Address | IPv6Address
Network = IPv4Network | IPv6Network


@dataclass(frozen=True, slots=True)
class Sighting:
    """The last announcement of one machine on the local network. It is not authenticated.

    Attributes:
        instance: The name of the announcement, safe to show; random with every start of a node.
        addresses: 1 to 4 pairs of an IP address (link-local ones with their scope) and a port, nearest first.
        tag: 13 characters, equal for all members of a mesh and new every hour; or None.
        seen_at: When it last arrived, in seconds of the steady clock (``mesh.base.clock.Now.steady_s``).
        pairing: The machine's name, safe to show, while its user looks for a machine to pair with; else None.
    """

    instance: str
    addresses: tuple[tuple[str, int], ...]
    tag: str | None
    seen_at: float
    pairing: str | None = None

    @property
    def endpoints(self) -> list[str]:
        """The addresses as ``HOST:PORT``."""
        return [f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in self.addresses]


@dataclass(frozen=True, slots=True)
class RawAnnouncement:
    """One machine's mDNS records, not checked yet.

    Attributes:
        name: The full name, with the service type.
        port: The port of its SRV record.
        addresses: Packed addresses, each with the number of the interface it arrived on, or 0.
        text: The bytes of its TXT record.
    """

    name: str
    port: int
    addresses: tuple[tuple[bytes, int], ...]
    text: bytes


@dataclass(frozen=True, slots=True)
class LocalView:
    """Facts about this machine that are needed to check an announcement.

    Attributes:
        host_mark: Bytes that every process of this host and network namespace can read and nobody else, or None.
        networks: The networks of this machine's own interfaces.
    """

    host_mark: bytes | None
    networks: tuple[Network, ...]


def make_instance(nonce: bytes, host_mark: bytes | None, port: int) -> str:
    """Make the instance name of an announcement.

    It looks random, but proves to processes on this host that it was made here. The second half of the name can only be
    computed by a process that can read the host mark, and depends on the port: somebody who repeats the name cannot
    direct this host to another of its ports.

    Args:
        nonce: 5 random bytes, new with every start.
        host_mark: As in :class:`LocalView`; if None, the second half proves nothing.
        port: The port announced.

    Returns:
        16 characters of lower-case base32.
    """
    assert len(nonce) == NONCE_BYTES, "a nonce of five bytes"
    return base32(nonce + _proof(nonce, host_mark or nonce, port))


def is_same_host(instance: str, host_mark: bytes | None, port: int) -> bool:
    """Check whether an announcement was made by a process on this host, for the announced port.

    Args:
        instance: The name of the announcement, as received.
        host_mark: As in :class:`LocalView`; None proves nothing.
        port: The port announced, 0 to 65535.

    Returns:
        True only where the announcer could read this host's mark.
    """
    if host_mark is None or not is_instance(instance):
        return False
    raw = b32decode(instance.upper())
    return compare_digest(raw[NONCE_BYTES:], _proof(raw[:NONCE_BYTES], host_mark, port))


def is_instance(text: str) -> bool:
    """Check whether a text has the form of a name made by :func:`make_instance`."""
    return _INSTANCE.match(text) is not None


def is_tag(text: bytes) -> bool:
    """Check whether a text has the form of the tag by which members recognise each other's announcements: 8 bytes in
    lower-case base32.
    """
    return _TAG.match(text) is not None


def parse_announcement_untrusted(raw: RawAnnouncement, here: LocalView, now_s: float) -> Sighting | None:
    """Parse and check one machine's announcement.

    Args:
        raw: The machine's mDNS records, as received.
        here: Facts about this machine.
        now_s: The steady clock, in seconds.

    Returns:
        The announcement, or None where it is of no use: another service or too long a name, no port, or no address
        that may be connected to.
    """
    label = raw.name[: -len(SERVICE_TYPE) - 1]
    if raw.name.lower() != f"{label}.{SERVICE_TYPE}".lower() or not 0 < raw.port < 65536:
        return None
    if not 0 < len(label.encode(errors="replace")) <= INSTANCE_BYTES_MAX:
        return None
    same_host = is_same_host(label, here.host_mark, raw.port)
    hosts = _hosts(raw.addresses[:ADDRESSES_READ_MAX], here.networks, same_host)
    if not hosts:
        return None
    addresses = tuple((host, raw.port) for host in hosts[:ADDRESSES_MAX])
    pairs = _text_pairs(raw.text)
    return Sighting(clean_name(label, fallback="nameless"), addresses, _tag(pairs), now_s, _pairing(pairs))


class Sightings:
    """Recent announcements by full name, at most ``sightings_max``."""

    def __init__(self, sightings_max: int = SIGHTINGS_MAX) -> None:
        self._sightings_max = sightings_max
        self._sightings: dict[str, Sighting] = {}
        self._reported_at: dict[str, float] = {}

    def note(self, name: str, sighting: Sighting) -> bool:
        """Store the newest announcement of one machine.

        Args:
            name: The full name of the announcement.
            sighting: Its parsed content.

        Returns:
            True to report it: it is new or changed, or was last reported more than ``REPEAT_S`` ago.
        """
        key = name.lower()
        before = self._sightings.pop(key, None)
        self._sightings[key] = sighting
        if len(self._sightings) > self._sightings_max:
            self._drop(next(iter(self._sightings)))
        reported_at = self._reported_at.get(key)
        unchanged = before is not None and replace(before, seen_at=sighting.seen_at) == sighting
        if unchanged and reported_at is not None and sighting.seen_at - reported_at < REPEAT_S:
            return False
        self._reported_at[key] = sighting.seen_at
        return True

    def forget(self, name: str) -> None:
        """Remove a machine that withdrew its announcement; an unknown name is ignored."""
        if name.lower() in self._sightings:
            self._drop(name.lower())

    def current(self, now_s: float) -> list[Sighting]:
        """List the announcements of the last ``LIFE_S`` seconds, newest first, and delete older ones."""
        for key in [key for key, kept in self._sightings.items() if now_s - kept.seen_at > LIFE_S]:
            self._drop(key)
        return list(reversed(self._sightings.values()))

    def seen_within(self, now_s: float, age_s: float) -> frozenset[str]:
        """List the full names, in lower case, of machines whose announcement arrived within the last
        ``age_s`` seconds.
        """
        return frozenset(key for key, kept in self._sightings.items() if now_s - kept.seen_at <= age_s)

    def _drop(self, key: str) -> None:
        del self._sightings[key]
        self._reported_at.pop(key, None)


def may_dial(address: Address, *, scoped: bool, networks: Iterable[Network], same_host: bool) -> bool:
    """Decide whether this machine may connect to an announced address.

    Args:
        address: The address, without a scope.
        scoped: True if the interface that the announcement arrived on is known.
        networks: The networks of this machine's own interfaces.
        same_host: True if the announcer proved that it runs on this host.

    Returns:
        True for private and tailnet addresses and those on a network of this machine. Loopback is allowed only on the
        same host, link-local IPv6 only with a scope, and link-local IPv4 never, since cloud metadata servers use it.
    """
    if address.is_loopback:
        return same_host
    if address.is_multicast or address.is_unspecified:
        return False
    if address.is_link_local:
        return address.version == 6 and scoped
    return any(address in network for network in _NEAR) or _is_on(address, networks)


def _is_on(address: Address, networks: Iterable[Network]) -> bool:
    """Check whether an address is in one of these networks.

    Networks so wide that they include almost any address are ignored.
    """
    return any(address in network for network in networks if network.prefixlen >= _PREFIX_MIN[network.version])


def _hosts(addresses: Iterable[tuple[bytes, int]], networks: tuple[Network, ...], same_host: bool) -> list[str]:
    """Unpack addresses and keep those this machine may connect to, nearest first, without duplicates."""
    kept: dict[str, tuple[bool, bool, int]] = {}
    for packed, scope in addresses:
        if len(packed) not in (4, 16):
            continue
        address = ip_address(packed)
        scoped = 0 < scope < 1 << 31
        if not may_dial(address, scoped=scoped, networks=networks, same_host=same_host):
            continue
        host = f"{address}%{scope}" if address.is_link_local else str(address)
        kept[host] = (not address.is_loopback, not _is_on(address, networks), address.version)
    return sorted(kept, key=lambda host: kept[host])


def _text_pairs(text: bytes) -> dict[bytes, bytes]:
    """Parse the key-value pairs of a TXT record; empty where it is too long or has another version."""
    if len(text) > TEXT_BYTES_MAX:
        return {}
    pairs: dict[bytes, bytes] = {}
    while text:
        size = text[0]
        key, _, value = text[1 : 1 + size].partition(b"=")
        pairs.setdefault(key.lower(), value)
        text = text[1 + size :]
    return pairs if pairs.get(b"v") == TEXT_VERSION.encode() else {}


def _tag(pairs: dict[bytes, bytes]) -> str | None:
    tag = pairs.get(b"t", b"")
    return tag.decode() if is_tag(tag) else None


def _pairing(pairs: dict[bytes, bytes]) -> str | None:
    name = pairs.get(b"p")
    return None if name is None else clean_name(name.decode(errors="replace"))


def _proof(nonce: bytes, host_mark: bytes, port: int) -> bytes:
    return hashlib.blake2b(nonce + port.to_bytes(2, "big"), digest_size=PROOF_BYTES, key=host_mark).digest()

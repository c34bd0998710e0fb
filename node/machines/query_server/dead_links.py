"""Decides which addresses in outsiders' links no longer lead to the server that the node runs."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from urllib.parse import urlsplit

from mesh.discovery.interfaces import LocalAddress
from node.base.config.settings import Settings
from query.access.grants import GrantRow
from query.server.address import FormerAddress, PublicAddress

WILDCARDS = ("0.0.0.0", "::")


def lost_address(settings: Settings, recorded: PublicAddress | None, own: Sequence[LocalAddress]) -> str | None:
    """Return the address in new links, if it was this machine's own and is so no longer."""
    if settings.query_serve is None:
        return None
    listen = settings.query_serve.host
    host = settings.query_host.strip("[]") or listen
    if host in WILDCARDS and recorded:
        host = urlsplit(recorded.url).hostname or ""
    address = _ip(host)
    if address is None or _is_own(address, own):
        return None
    if not settings.query_host or host == listen:
        return host
    # Version 0.5.0 copied the machine's address to query.host, where it stayed when query.serve was corrected.
    networks = (ip_network((local.host, local.prefix_bits), strict=False) for local in own if local.host == listen)
    return host if any(address in network for network in networks) else None


def known_url(row: GrantRow, former: Sequence[FormerAddress], present: str) -> str:
    """Return the server's address at the time when a token was last printed or used."""
    known_ms = max(row.created_ms, row.last_ms or 0, row.rotation.rotated_ms if row.rotation else 0)
    return next((address.url for address in former if known_ms < address.until_ms), present)


def may_answer(url: str, present: str, settings: Settings, own: Sequence[LocalAddress]) -> bool:
    """Return whether an earlier address can still lead to the server."""
    old = urlsplit(url)
    new = urlsplit(present)
    if url == present or old.hostname in settings.query_allowed_hosts or settings.query_serve is None:
        return True
    address = _ip(old.hostname or "")
    if address is None or old.scheme != new.scheme or old.port not in (new.port, settings.query_serve.port):
        return False
    if settings.query_serve.host in WILDCARDS:
        return address.is_global or _is_own(address, own)  # A global one can be that of a router.
    return old.hostname == settings.query_serve.host


def _ip(host: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(host.partition("%")[0])
    except ValueError:
        return None


def _is_own(address: IPv4Address | IPv6Address, own: Sequence[LocalAddress]) -> bool:
    return address.is_loopback or address.is_unspecified or any(ip_address(local.host) == address for local in own)

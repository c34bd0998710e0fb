"""Asks where and with which certificate outsiders are to be served, and has the node start the server."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from mesh.base.errors import MeshError, OurFault, Refused, explained
from mesh.discovery.interfaces import choose_announced, read_addresses
from node.base import replies
from node.base.config.settings import Settings
from node.cli.console import Console, shown
from node.machines.certificates.wording import describe_order, is_public_host
from node.machines.query_server.dead_links import WILDCARDS, lost_address
from node.machines.query_server.places import free_port, ordered_file
from query.server.address import is_served, read_address
from query.server.endpoint import own_address

_PLACE = re.compile(r"(?P<host>localhost|[a-z0-9-]+(?:\.[a-z0-9-]+)+|\[[0-9a-f:]+\])(?::(?P<port>[0-9]{1,5}))?")
"""A name needs a dot, so that a mistyped "no" cannot open a port."""


class Place(NamedTuple):
    """The host name or address in the link, and the port."""

    host: str
    port: int


def place_of(answer: str, proposed: Place) -> Place | None:
    """Read the answer to where the server runs; None for a no, and for anything that is not understood."""
    word = answer.strip().lower()
    if word in ("y", "yes"):
        return proposed
    typed = _PLACE.fullmatch(word)
    if typed is None:
        return None
    return Place(typed["host"], int(typed["port"] or proposed.port))


def listen_address(place: Place, own_addresses: set[str]) -> str:
    """Choose what the server listens on. A name, or a router's address, can lead to any address of this machine."""
    if place.host == "localhost":
        return f"127.0.0.1:{place.port}"
    if place.host.strip("[]") in own_addresses:
        return f"{place.host}:{place.port}"
    return f"0.0.0.0:{place.port}"


def offer_server(console: Console) -> None:
    """Offer a person who has accepted another machine's index to start the server for it."""
    if not is_server_on(console):
        console.warn("Outsiders can ask about its documents only through a server on this machine.")
        if place := ask_place(console, Place(best_host(), free_port())):
            start_server(console, place, self_signed=False)


def is_server_on(console: Console) -> bool:
    """Return whether a server runs here, or is set to."""
    return bool(console.read_settings().query_serve) or is_served(console.home.grants_db.parent)


def offer_move(console: Console) -> None:
    """Offer to move a server that has lost its address."""
    settings = console.read_settings()
    listen = settings.query_serve
    lost = lost_address(settings, read_address(console.home.grants_db.parent), read_addresses())
    if listen is None or lost is None:
        return
    console.warn(f"Outsiders read your documents at {shown(lost)}, but this machine no longer has that address.")
    is_wildcard = listen.host in WILDCARDS
    proposed = Place(own_address() if is_wildcard else best_host(), listen.port)
    place = ask_place(console, proposed)
    if place == proposed and is_wildcard:
        _restart(console, str(listen), "")
    elif place is not None:
        # A server that runs is never offered an authority's certificate, and one from there is for the lost address.
        if settings.query_certificate == str(ordered_file(console.home)):
            console.warn("At the new address, its certificate is self-signed.")
        start_server(console, place, self_signed=True)


def best_host() -> str:
    """Return the address to propose."""
    return next((address for address in choose_announced(read_addresses()) if ":" not in address), "localhost")


def ask_place(console: Console, proposed: Place) -> Place | None:
    """Ask where the server is to run; None for a no."""
    if console.yes:
        return proposed
    answer = console.read_answer(f"Serve them at {proposed.host}:{proposed.port}? [y/N, or another HOST:PORT]")
    while place_of(answer, proposed) is None and answer.strip().lower() not in ("", "n", "no"):
        answer = console.read_answer("Please type y, n, or an address such as docs.example.org:8787:")
    return place_of(answer, proposed)


def offer_certificate(console: Console, plan: replies.ServerPlan, host: str, order: Callable[[], object]) -> bool:
    """Ask, and after a yes get the certificate; returns False for a self-signed one, or the machine's own.

    Raises:
        MeshError: The order failed, and the person did not choose a self-signed certificate instead.
    """
    machine = shown(plan["machine"])
    if plan["keeps_self_signed"]:
        console.note(f"{machine} keeps its self-signed certificate, because links that were given out rely on it")
    if not plan["authority"] or not is_public_host(host):
        return False
    console.warn(shown(describe_order(f"So that the link works without a warning, {machine}", plan["authority"])))
    console.warn(f"Anybody can then find {host} in public logs. Port 80 opens briefly for each check.")
    if plan["has_phones"]:
        console.warn("Phones at that address share the authority's weekly limit.")
        console.warn("There, an iPhone's newly installed page then needs a pasted pairing link.")
    if not console.ask("Get that certificate? After a no, it is self-signed.", default=True):
        return False
    console.note(f"getting a certificate for {host}")
    try:
        order()
    except MeshError as error:
        if not console.asks_person():
            error.hint = "; ".join(filter(None, [error.hint, "or, to continue without it, add --self-signed"]))
            raise
        console.warn(shown(explained(error)))
        if not console.ask("Use a self-signed certificate instead? Browsers warn of it, and agents need a copy."):
            raise Refused("nothing was shared", reason="declined") from None
        return False
    return True


def _restart(console: Console, listen: str, host: str, certificate: str | None = None) -> None:
    changes = [("query.serve", "off"), ("query.host", host), ("query.serve", listen)]
    if certificate is not None:
        changes.insert(1, ("query.certificate", certificate))
    for key, value in changes:
        # The node replies once the server has started, or after a warning with the cause.
        change = {"key": key, "value": value, "how": "set"}
        console.call("config.set", change, timeout_s=None, on_event=console.show_event)


def _choose_certificate(console: Console, place: Place, settings: Settings, *, self_signed: bool) -> str | None:
    """Return the new value of ``query.certificate``, or None if it stays."""
    ordered = str(ordered_file(console.home))
    without = "" if settings.query_certificate == ordered else None
    if self_signed or not settings.query_tls or settings.query_key or not is_public_host(place.host):
        return without
    # --yes has never contacted an authority here.
    if not console.asks_person():
        return None if settings.query_host == place.host else without
    plan = console.call(replies.SHARE_ADD_SERVER, timeout_s=None)
    order = partial(console.call, replies.SHARE_ADD_SERVER, {"order": place.host}, timeout_s=None)
    return ordered if offer_certificate(console, plan, place.host, order) else without


def start_server(console: Console, place: Place, *, self_signed: bool) -> None:
    """Start the server at a place; if it fails, the settings are as before."""
    listen = listen_address(place, {address.host for address in read_addresses()})
    before = console.read_settings()
    certificate = _choose_certificate(console, place, before, self_signed=self_signed)
    # A copy of the machine's own address in query.host would outlast a change of query.serve.
    _restart(console, listen, "" if listen == f"{place.host}:{place.port}" else place.host, certificate)
    if not is_served(console.home.grants_db.parent):
        earlier = None if certificate is None else before.query_certificate
        _restart(console, str(before.query_serve or "off"), before.query_host, earlier)
        raise OurFault(
            f"nothing was shared, because the server could not start at {listen}",
            hint="run this again, and answer with another HOST:PORT",
        )

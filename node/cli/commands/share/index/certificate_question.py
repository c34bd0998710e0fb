"""The question whether the outsiders' server gets its certificate from an authority."""

from __future__ import annotations

from collections.abc import Callable

from mesh.base.errors import MeshError, Refused
from node.base import replies
from node.cli.console import Console, shown
from node.machines.certificates.wording import describe_order
from node.machines.query_server.places import is_public_host
from query.server.request_filter import is_address

PHONE_MACHINES_MAX = 1
"""Machines with phones that fit beside the server into Let's Encrypt's five certificates a week for one IP address."""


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
    if plan["phone_machines"]:
        console.warn("If phones use the same address, an iPhone's newly installed page needs a pasted pairing link.")
    if plan["phone_machines"] > PHONE_MACHINES_MAX and is_address(host):
        console.warn("With those phones, this address may exceed the authority's weekly limit; a name avoids that.")
    if not console.ask("Get that certificate? After a no, it is self-signed.", default=True):
        return False
    console.note(f"getting a certificate for {host}")
    try:
        order()
    except MeshError as error:
        if not console.asks_person():
            error.hint = "; ".join(filter(None, [error.hint, "or, to go on without it, add --self-signed"]))
            raise
        console.warn(shown(f"{error.message}; {error.hint}".removesuffix("; ")))
        if not console.ask("Use a self-signed certificate instead? Browsers warn of it, and agents need a copy."):
            raise Refused("nothing was shared", reason="declined") from None
        return False
    return True

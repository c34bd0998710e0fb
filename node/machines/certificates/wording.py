"""The names that a certificate can have, and the words in which a person agrees to one or mends its port. No I/O."""

from __future__ import annotations

import re
from ipaddress import ip_address
from urllib.parse import urlsplit

from mesh.base.errors import Usage

_NAME = re.compile(r"(?=.{1,253}\Z)([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z][a-z0-9-]{1,62}")


def parse_host(text: str, example: str = "--host phone.example.org") -> str:
    """Return a host name or IP address as a certificate has it; raises ``Usage``."""
    host = text.strip().strip("[]").lower().removesuffix(".")
    try:
        return str(ip_address(host.partition("%")[0]))
    except ValueError:
        if _NAME.fullmatch(host):
            return host
    raise Usage(
        f"{text[:80]!r} is no host name or IP address", hint=f"give it in ASCII, without https:// or a port: {example}"
    )


def is_public_host(host: str) -> bool:
    """Return whether an authority could check a name or an IP address."""
    try:
        return ip_address(host.strip("[]")).is_global
    except ValueError:
        return "." in host and not host.endswith((".local", ".lan", ".internal", ".home.arpa"))


def describe_order(machine: str, directory_url: str) -> str:
    """Say what the authority learns, and what the person accepts."""
    authority, terms = urlsplit(directory_url).hostname or "", ""
    if authority.endswith(".letsencrypt.org"):
        authority, terms = "Let's Encrypt", " (https://letsencrypt.org/repository/)"
    return (
        f"{machine} gets and renews a certificate from {authority}, which publishes the address. "
        f"By going on you accept its terms{terms}."
    )


def allow_port_hint(port: int) -> str:
    """Tell how a machine's users may open a low port."""
    return (
        f"to let its users open ports from {port} up, run there: "
        f"`echo net.ipv4.ip_unprivileged_port_start={port} | sudo tee /etc/sysctl.d/50-hivemesh.conf "
        "| sudo sysctl -p -`"
    )


def web_server_hint(machine: str, port: int) -> str:
    """Tell how the authority's check gets past a web server."""
    return (
        f"if a web server on {machine} uses port {port}, let it pass /.well-known/acme-challenge/ on to a free "
        "port above 1023, and run there: hivemesh config set phone.challenge_port PORT"
    )

"""Where the outsiders' server listens, which host its ordered certificate is for, and the cures of a failed setup."""

from __future__ import annotations

import socket
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.machines.certificates.wording import allow_port_hint, web_server_hint
from query.server.address import FOLDER

PORTS = range(8787, 8797)
"""Ports of which the first free one is proposed."""


def free_port() -> int:
    """Return the port to propose."""
    for port in PORTS:
        with socket.socket() as probe, suppress(OSError):
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(("", port))
            return port
    return PORTS[0]


def in_url(host: str) -> str:
    """Put an IPv6 address into brackets."""
    return f"[{host}]" if ":" in host else host


def ordered_file(home: Home) -> Path:
    """Return the file of the certificate from an authority, with its key."""
    return (home.grants_db.parent / FOLDER / "ordered.pem").absolute()


def ordered_host(home: Home, settings: Settings) -> str:
    """Return the host that the server serves with a certificate from an authority, or an empty text."""
    if settings.query_serve is None or settings.query_certificate != str(ordered_file(home)):
        return ""
    return stated_host(settings) or settings.query_serve.host


def stated_host(settings: Settings) -> str:
    """Return the name or address in ``query.host``, which may be a URL; empty if there is no valid one."""
    try:
        return (urlsplit("//" + settings.query_host.rpartition("//")[2]).hostname or "")[:253]
    except ValueError:
        return ""


def cure(reason: str, machine: str) -> str:
    """Word the hint for a refusal. A host sends only the reason, because a person pastes the hint into a shell."""
    return {
        "port_privileged": f"{web_server_hint(machine, 80)}; otherwise, {allow_port_hint(80)}",
        "port_taken": web_server_hint(machine, 80),
        "certificate": f"open TCP port 80 in the firewall of {machine} and point any name to it, or try again later",
        "authority": f"on {machine}, run there: hivemesh config unset phone.acme_directory",
        "old_phones": "update the machine of these phones first: hivemesh machine update MACHINE",
        "server": f"on {machine}, see there: hivemesh status",
        "start": "run this again, and answer with another HOST:PORT",
    }.get(reason, "")

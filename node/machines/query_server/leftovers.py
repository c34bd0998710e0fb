"""Finds what stays open or stored after the last link of a share has ended."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from mesh.base.clock import read_clock
from node.base.config.settings import Settings

if TYPE_CHECKING:
    from query.access.grant_store import Register
    from query.access.publications import Publication


@dataclass(frozen=True, slots=True)
class Leftover:
    """A copy of an index or an open port that no link needs.

    Attributes:
        project: The project of the copy; empty if only this machine's port is left.
        text: Says what is left.
        command: Removes it, on this machine.
    """

    project: str
    text: str
    command: str

    @property
    def warning(self) -> str:
        """The text with its command."""
        return f"{self.text}; to remove that: {self.command}"


def read_leftovers(register: Register, settings: Settings) -> list[Leftover]:
    """List the leftovers by this machine's grants and settings."""
    linked = {row.project for row in register.active(read_clock())}
    once_linked = {row.project for row in register.list()}
    port = None
    if settings.query_serve is not None:
        port = settings.query_serve.port
    return find_leftovers(register.publications(), linked, once_linked, port)


def find_leftovers(
    publications: Mapping[str, Publication], linked: Collection[str], once_linked: Collection[str], port: int | None
) -> list[Leftover]:
    """List the leftovers that this machine knows of.

    Args:
        publications: Those of which it is the source or the host, by project.
        linked: The projects with an active link.
        once_linked: The projects with any link, also an ended one.
        port: The port of the server for outsiders that its node runs.
    """
    hosted = [name for name, publication in publications.items() if publication.state == "hosted"]
    linked_here = [name for name in linked if name in hosted or name not in publications]
    leftovers = []
    for project, publication in sorted(publications.items()):
        is_awaited = project in hosted and project not in once_linked  # It was accepted, and may not have arrived.
        if project in linked or publication.state == "withdrawn" or is_awaited:
            continue
        if project in hosted:
            host, host_port, needs_port = "this machine", port, bool(linked_here)
        else:
            host, host_port = publication.name, urlsplit(publication.url).port
            needs_port = any(name in linked and other.node == publication.node for name, other in publications.items())
        text = f"{project} has no active link, but {host} still has a copy of its index"
        if host_port and not needs_port:
            text += f", and port {host_port} is open there"
        leftovers.append(Leftover(project, text, f"hivemesh share index unpublish {shlex.quote(project)}"))
    if port and once_linked and not linked_here and not hosted:
        text = f"no link for outsiders is active here, but port {port} is still open"
        leftovers.append(Leftover("", text, "hivemesh config set query.serve off"))
    return leftovers

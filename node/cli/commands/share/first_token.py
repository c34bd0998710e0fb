"""Preparation of a typed ``share add --outsider``: the questions, the index and the server that the link needs."""

from __future__ import annotations

import re
import socket
from pathlib import Path
from typing import NamedTuple

from mesh.base.errors import MeshError, OurFault, Refused, Usage
from mesh.discovery.interfaces import choose_announced, read_addresses
from node.base.config.settings import load_settings
from node.base.projects.owners import named_tree
from node.base.projects.work_tree import working_folder
from node.cli.client import call
from node.cli.commands.share.index.build import branch_name, build_for_link
from node.cli.commands.share.index.local_grants import publication_of
from node.cli.commands.share.link_checks import describe_index, name_deleted, name_served
from node.cli.console import Console, shown
from node.machines.query_server.dead_links import WILDCARDS, lost_address
from query.indexing.build import preview_files
from query.indexing.drift import deleted_files
from query.indexing.git_source import commit_of, git_folder_of, locate
from query.indexing.head import read_head, read_meta
from query.indexing.project_files import ProjectFiles
from query.search.index import IndexMeta, index_path
from query.server.address import is_served, read_address
from query.server.endpoint import own_address

PORTS = range(8787, 8797)
"""Ports of which the first free one is proposed."""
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


def prepare(console: Console, project: str, *, wants_index: bool, wants_server: bool) -> None:
    """Build the index and start the server, where they are wanted and missing, after the person's yes.

    Raises:
        Refused: The answer was no.
        Usage: There is no index, and the command does not run in the project.
        OurFault: The server did not start.
    """
    published = publication_of(console, project)
    has_index = index_path(console.home.index_dir, project).exists()
    needs_index = wants_index and not has_index and not published
    is_on = load_settings(console.home, console.environ).query_serve or is_served(console.home.grants_db.parent)
    needs_server = wants_server and not is_on and not (published and published.state == "published")
    if not needs_index and not needs_server:
        return
    tree = named_tree(working_folder(), project)
    if needs_index and tree is None:
        raise Usage(f"{project} has no index yet", hint=f"run this in the repository of {project}")

    if needs_index and tree is not None:
        root, git = locate(Path(tree.top))
        if commit := commit_of(git):
            files = ProjectFiles(console.home.index_dir, project)
            name_served(console, preview_files(git, files, IndexMeta(project, commit, str(root), 0)))
    console.warn(
        f"With the link, anyone can read the committed documents, doc comments and public signatures of "
        f"{shown(project)}, but no other code."
    )
    place = _ask_place(console, Place(_best_host(), next(filter(_is_free, PORTS), PORTS[0]))) if needs_server else None
    is_agreed = place is not None if needs_server else console.ask("Share them?")
    if not is_agreed:
        raise Refused("nothing was shared", reason="declined")
    if needs_index and tree is not None:
        build_for_link(console, Path(tree.top), project)
    if place is not None:
        _serve(console, place)


def offer_updates(console: Console, project: str, *, wants_index: bool, wants_server: bool) -> None:
    """Offer to rebuild an outdated index, and to move a server that has lost its address."""
    if console.yes:  # A private branch may be checked out, and the new network may be a public one.
        return
    if wants_index and index_path(console.home.index_dir, project).exists():
        _offer_rebuild(console, project)
    if wants_server and not publication_of(console, project):
        _offer_move(console)


def _offer_rebuild(console: Console, project: str) -> None:
    index_dir = console.home.index_dir
    try:
        meta = read_meta(index_dir, project)
        root = Path(meta.repository)
        git = git_folder_of(root)
        if git is None:
            return
        branch, stamp = read_head(root, git, ProjectFiles(index_dir, project).followed_branch(meta.repository))
    except MeshError as error:
        console.warn(f"warning: {shown(error.message)}")
        return
    if stamp.commit in ("", meta.commit):
        return
    console.warn(f"{project} has changed since {describe_index(console, meta)}.")
    name_deleted(console, deleted_files(index_dir, project))
    if console.ask(f"Rebuild the index first, from {branch_name(branch or 'HEAD')} at {stamp.commit[:12]}?"):
        build_for_link(console, root, project)


def _offer_move(console: Console) -> None:
    settings = load_settings(console.home, console.environ)
    listen = settings.query_serve
    lost = lost_address(settings, read_address(console.home.grants_db.parent), read_addresses())
    if listen is None or lost is None:
        return
    console.warn(f"Outsiders read your documents at {shown(lost)}, but this machine no longer has that address.")
    is_wildcard = listen.host in WILDCARDS
    proposed = Place(own_address() if is_wildcard else _best_host(), listen.port)
    place = _ask_place(console, proposed)
    if place == proposed and is_wildcard:
        _restart(console, str(listen), "")
    elif place is not None:
        _serve(console, place)


def _best_host() -> str:
    return next((address for address in choose_announced(read_addresses()) if ":" not in address), "localhost")


def _ask_place(console: Console, proposed: Place) -> Place | None:
    if console.yes:
        return proposed
    answer = console.read_answer(f"Serve them at {proposed.host}:{proposed.port}? [y/N, or another HOST:PORT]")
    while place_of(answer, proposed) is None and answer.strip().lower() not in ("", "n", "no"):
        answer = console.read_answer("Please type y, n, or an address such as docs.example.org:8787:")
    return place_of(answer, proposed)


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("", port))
        except OSError:
            return False
    return True


def _restart(console: Console, listen: str, host: str) -> None:
    for key, value in (("query.serve", "off"), ("query.host", host), ("query.serve", listen)):
        # The node replies once the server has started, or after a warning with the cause.
        change = {"key": key, "value": value, "how": "set"}
        call(console.home, "config.set", change, timeout_s=None, on_event=console.show_event)


def _serve(console: Console, place: Place) -> None:
    listen = listen_address(place, {address.host for address in read_addresses()})
    before = load_settings(console.home, console.environ)
    # A copy of the machine's own address in query.host would outlast a change of query.serve.
    _restart(console, listen, "" if listen == f"{place.host}:{place.port}" else place.host)
    if not is_served(console.home.grants_db.parent):
        _restart(console, str(before.query_serve or "off"), before.query_host)
        raise OurFault(
            f"nothing was shared, because the server could not start at {listen}",
            hint="run this again, and answer with another HOST:PORT",
        )

"""``share add --outsider --via MACHINE``: builds the index, publishes it to a machine, and starts the server there."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from mesh.base.errors import MeshError, Refused, Usage
from node.base import replies
from node.cli.commands.share.first_token import describe_link, offer_following
from node.cli.commands.share.index.build import build_for_link
from node.cli.commands.share.index.local_grants import active_here, publication_of
from node.cli.commands.share.index.publish import print_unpublished, warn_old_tokens
from node.cli.commands.share.index.start_server import Place, ask_place, offer_certificate
from node.cli.commands.share.link_checks import answers, name_left_out, offer_formats
from node.cli.commands.share.linked_files import offer_linked
from node.cli.console import Console, counted, shown
from node.machines.query_server.places import in_url
from query.search.index import index_path
from query.server.address import PublicAddress
from query.server.client_commands import url_from


@contextmanager
def serve_via(console: Console, project: str, via: str, *, url: str | None, self_signed: bool) -> Iterator[None]:
    """Have a machine serve a project, for a block that makes its link. After a failure, a new publication ends."""

    def on_host(step: str, **arguments: object) -> replies.ServerPlan:
        given = {"project": project, "node": via, "step": step, **arguments}
        return console.call(replies.SHARE_ADD_HOST_SERVER, given, timeout_s=None)

    plan = on_host("plan")
    published = publication_of(console, project)
    is_new = published is None or published.state != "published"
    needs_index = not index_path(console.home.index_dir, project).exists()
    place = None
    is_ordered = False
    if is_new or needs_index or not plan["url"]:
        root = describe_link(console, project, needs_index=needs_index)
        place = _agree(console, project, plan, url)
        if root is not None:
            build_for_link(console, Path(root), project)
    if console.may_ask():
        offer_following(console, project)
        offer_formats(console, project)
        offer_linked(console, project)
    elif not console.as_json:
        name_left_out(console, project)
        offer_linked(console, project, may_ask=False)
    if place is not None and not self_signed:
        is_ordered = offer_certificate(console, plan, place.host, partial(on_host, "order", host=place.host))
    try:
        given = {"project": project, "node": via, "accept": True}
        found: Any = console.call("share.index.publish", given, timeout_s=None)
        warn_old_tokens(console, found)
        if place is not None:
            plan = on_host("open", host=place.host, port=place.port, is_ordered=is_ordered)
        yield
    except (MeshError, KeyboardInterrupt):
        if is_new and publication_of(console, project):
            _withdraw(console, project)
        raise
    machine = shown(plan["machine"])
    if plan["url"] and not answers(PublicAddress(url or plan["url"])):
        console.warn(
            f"warning: this machine gets no answer at {shown(url or plan['url'])}; "
            f"open that TCP port in the firewall of {machine}, and check that the address leads there"
        )
    console.note(shown(f"to end this share: hivemesh share remove {project} --outsider --via {shlex.quote(via)}"))


def _agree(console: Console, project: str, plan: replies.ServerPlan, url: str | None) -> Place | None:
    """Say what the host gets, and ask; returns where its server is to start, or None if it runs."""
    machine = shown(plan["machine"])
    console.warn(f"{machine} can read all of that, and the outsiders' tokens and questions.")
    if earlier := sum(row.project == project for row in active_here(console)):
        console.warn(f"It also answers to the project's {counted(earlier, 'earlier token')}.")
    if plan["url"]:
        console.confirm(f"Serve them at {shown(plan['url'])}, which is open already?", "nothing was shared")
        return None
    proposed = Place(in_url(plan["host"]), plan["port"])
    if url is not None:
        stated = urlsplit(url_from(url))
        if stated.scheme != "https" or stated.path or not stated.port:
            raise Usage("with --via, --url needs the form https://HOST:PORT", hint="--url https://example.org:8787")
        proposed = Place(in_url(stated.hostname or ""), stated.port)
    if not proposed.host:
        raise Usage(f"no address of {machine} is known", hint="name it: --url https://HOST:8787")
    console.warn(f"TCP port {proposed.port} of {machine} opens to everybody, until you remove its last share.")
    if url is not None or not console.may_ask():
        place = proposed if console.ask(f"Serve them at {proposed.host}:{proposed.port}?") else None
    else:
        place = ask_place(console, proposed)
    if place is None:
        raise Refused("nothing was shared", reason="declined")
    return place


def _withdraw(console: Console, project: str) -> None:
    try:
        found: Any = console.call("share.index.unpublish", {"project": project})
    except MeshError:
        console.warn(f"warning: {project} is still published; to end that: hivemesh share index unpublish {project}")
        return
    if found["problem"]:
        print_unpublished(console, found)

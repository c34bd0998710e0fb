"""``share index publish|accept|unpublish``: let a machine that outsiders can reach serve another one's index."""

from __future__ import annotations

import argparse
import shlex
from typing import Any

from node.base import replies
from node.cli.console import Console, shown

SERVE = "hivemesh config set query.serve 0.0.0.0:8787"


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare the three commands and their arguments."""
    publish, accept, unpublish = map(inner.add_parser, ("publish", "accept", "unpublish"))
    for command, act in ((publish, _publish), (accept, _accept), (unpublish, _unpublish)):
        command.add_argument("project", metavar="PROJECT", help="name of an indexed project")
        command.set_defaults(act=act)
    publish.add_argument("--to", metavar="MACHINE", required=True, help="the machine that outsiders can reach")
    accept.add_argument("--from", dest="source", metavar="MACHINE", required=True, help="the machine with the index")


def _publish(arguments: argparse.Namespace, console: Console) -> int:
    given = {"project": arguments.project, "node": arguments.to}
    return console.show(console.call("share.index.publish", given, timeout_s=None), _print_published)


def _print_published(console: Console, found: Any) -> None:
    project, host = shown(found["project"]), shown(found["node"])
    console.text(f"published {project} at {shown(found['commit'])[:12]} to {host}; each new index follows")
    console.text(f"{host} can read the whole index, and the outsiders' tokens and questions")
    if found["url"]:
        console.line(f"address: {shown(found['url'])}")
    console.flush()
    if not found["url"]:
        console.note(f"{host} has no server yet; run there: {SERVE}")
    warn_old_tokens(console, found)
    console.note(f"create a token here: hivemesh share add {project} --outsider")


def warn_old_tokens(console: Console, published: Any) -> None:
    """Name the tokens that do not work on the host."""
    host = shown(published["node"])
    for grant in published["to_rotate"]:
        console.warn(
            f"warning: {host} cannot check an older version's token; replace it: hivemesh share rotate {grant}"
        )


def _accept(arguments: argparse.Namespace, console: Console) -> int:
    given = {"project": arguments.project, "node": arguments.source}
    console.show(console.call(replies.SHARE_INDEX_ACCEPT, given), _print_accepted)
    if console.on_terminal and console.asks_person():
        from node.cli.commands.share.index.start_server import offer_server

        offer_server(console)
    return 0


def _print_accepted(console: Console, found: replies.AcceptedIndex) -> None:
    project, source = shown(found["project"]), shown(found["node"])
    console.text(f"this machine takes the index and the grants of {project} from {source}")
    console.flush()
    host = shown(shlex.quote(found["this_node"]))
    console.note(f"next, run there: hivemesh share index publish {project} --to {host}")
    console.note(f"or, for a link at once, run there: hivemesh share add {project} --outsider --via {host}")


def _unpublish(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("share.index.unpublish", {"project": arguments.project})
    return console.show(found, print_unpublished) or int(bool(found["problem"]))


def print_unpublished(console: Console, found: Any) -> None:
    """Say whether the host has removed a project."""
    project, host = shown(found["project"]), shown(found["node"])
    if found["problem"]:
        console.warn(
            f"{host} was not reached ({shown(found['problem'])}), and serves {project} until it is. "
            f"To end that now, run there: hivemesh share index unpublish {project}"
        )
    else:
        console.text(f"removed the index and the grants of {project} from {host}")

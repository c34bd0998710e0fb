"""``terminal attach``: enters a terminal of any of the owner's machines."""

from __future__ import annotations

import argparse
import os
import select
from functools import partial
from typing import Any

from mesh.base.errors import MeshError, OurFault, Refused, Usage
from node.base.messages.attach import CELLS_MAX
from node.cli.client import ANSWER_S
from node.cli.commands.terminal.attach_view import AttachView
from node.cli.commands.terminal.local_terminal import open_local_terminal
from node.cli.commands.terminal.node_link import NodeLink
from node.cli.commands.terminal.prefix_key import parse_prefix
from node.cli.console import Console, shown
from node.cli.names.any_name import with_any_name
from node.cli.names.resolve import run_instead
from node.cli.names.targets import Target


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``attach``."""
    parser.add_argument(
        "id",
        metavar="ID",
        help="name or id of a terminal or session, also as MACHINE:NAME; or JOB[/STEP], for its page",
    )
    parser.add_argument("--watch", action="store_true", help="only look: send no keys, and leave the size as it is")
    parser.set_defaults(act=_attach)


def _attach(arguments: argparse.Namespace, console: Console) -> int:
    enter, open_job = partial(attach, console, watch=arguments.watch), partial(_open_job, arguments, console)
    return int(with_any_name(console, "terminal attach", arguments.id, enter, open_job))


def _open_job(arguments: argparse.Namespace, console: Console, job: Target) -> int:
    if not (os.isatty(0) and os.isatty(1)):
        raise Usage(
            "the page of a job needs a terminal",
            hint=f"to follow it here: hivemesh wait {arguments.id.partition('/')[0]}",
        )
    return run_instead(arguments, console, ("fleet", "tui"), job.whole_name)


def attach(console: Console, terminal: str, *, watch: bool = False) -> int:
    """Show a terminal until the user leaves it or its program ends; returns the exit code.

    Raises:
        MeshError: It cannot be entered, or the right to see it has ended.
    """
    environ = console.environ
    request = {
        "terminal": terminal,
        "watch": watch,
        "truecolor": environ.get("COLORTERM") in ("truecolor", "24bit"),
        "inside": environ.get("HIVEMESH_TERMINAL"),
    }

    def connect(size: tuple[int, int], mark: int, alternate: bool) -> NodeLink:
        return NodeLink(
            console.home, {**request, "cols": size[0], "rows": size[1], "mark": mark, "alternate": alternate}
        )

    on_terminal = os.isatty(0) and os.isatty(1)
    cols, rows = os.get_terminal_size(1) if on_terminal else (0, 0)
    request["no_tty"] = not on_terminal  # The node refuses that, after it has refused agents.
    size = min(cols or 80, CELLS_MAX), min(rows or 24, CELLS_MAX)
    link = connect(size, 0, False)
    try:
        found, first = _wait_accepted(link)
        request["terminal"] = f"{found['node']}:{found['terminal']}"
        prefix = parse_prefix(found["prefix"], environ)
        with open_local_terminal(switches_screens=False) as local:
            closed = AttachView(
                local, link, size, connect, prefix, found["name"], copies=bool(found.get("clipboard"))
            ).run(first)
    finally:
        link.close()
    if closed is None:
        console.note(f"left {shown(found['name'])}:{shown(found['title'])}; it keeps running")
    elif closed.reason == "ended":
        console.note(shown(closed.message))
    elif closed.reason == OurFault.kind:
        raise OurFault(closed.message, hint=closed.hint)
    else:
        raise Refused(closed.message, reason=closed.reason, hint=closed.hint)
    return 0


def _wait_accepted(link: NodeLink) -> tuple[dict[str, Any], list[object]]:
    """Return the node's description of the terminal, and the messages that came with it."""
    while select.select([link.fd], [], [], ANSWER_S)[0]:
        found, *first = link.receive() or [None]
        if isinstance(found, MeshError):
            raise found
        if isinstance(found, dict):
            return found, first
    raise OurFault("the node does not answer", hint="check it: hivemesh doctor")

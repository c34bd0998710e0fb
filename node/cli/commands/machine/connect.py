"""``machine connect``: reach a machine at an address or through ssh; list and remove ssh routes."""

from __future__ import annotations

import argparse
import shlex
from typing import Any

from mesh.base.errors import Usage
from node.base.config.addresses import MESH_PORT, parse_remote
from node.base.system.ssh import SCHEME, parse_target
from node.cli.console import Console, shown
from node.cli.names.labels import labelled
from node.cli.table import Column, machine, print_table

HEADS = (Column("STATE"), Column("MACHINE"), Column("SSH ROUTE"))
_ADD = "hivemesh machine connect MACHINE ssh://USER@HOST"


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``connect``."""
    parser.add_argument("node", metavar="MACHINE", nargs="?", help="name or fingerprint of a machine")
    parser.add_argument(
        "address",
        metavar="ADDRESS",
        nargs="?",
        help=f"HOST[:PORT] (default port: {MESH_PORT}), wss://NAME/PATH, or an ssh:// URL with any user and port",
    )
    parser.add_argument("--remove", action="store_true", help="remove the ssh route to the machine")
    parser.set_defaults(act=_connect)


def _connect(arguments: argparse.Namespace, console: Console) -> int:
    node, address = arguments.node, arguments.address
    found: Any
    if arguments.remove:
        if node is None or address is not None:
            raise Usage("--remove takes a machine and no address", hint="hivemesh machine connect MACHINE --remove")
        found = console.call("machine.connect.remove", {"node": node})
        return console.show_line(found, f"removed the route {shown(found['address'])}")
    if node is None:
        return console.show(console.call("machine.connect.list"), _print_routes)
    if address is None:
        raise Usage("the address is missing", hint=f"write HOST[:PORT] after the machine, or: {_ADD}")
    if address.startswith(SCHEME):
        found = add_ssh_route(console, node, address)
    elif "@" in address and "://" not in address:
        command = shlex.join(["hivemesh", "machine", "connect", node, str(parse_target(address))])
        raise Usage("an address with a user needs ssh:// before it", hint=command)
    else:
        address = _checked(address)
        found = console.call("machine.connect", {"node": node, "address": address})
    return console.show_line(found, f"connected to {shown(found['name'])} at {address}")


def _checked(address: str) -> str:
    endpoint = parse_remote(address)
    if not endpoint.host or not endpoint.port:
        raise Usage(
            f"{address[:80]!r} is not an address", hint=f"write HOST or HOST:PORT; the default port is {MESH_PORT}"
        )
    return str(endpoint)


def add_ssh_route(console: Console, node: str, destination: str) -> Any:
    """Have the node log in to a machine with this terminal's ssh agent, and keep that route."""
    args = {"node": node, "address": str(parse_target(destination)), "agent": console.environ.get("SSH_AUTH_SOCK", "")}
    return console.call("machine.connect.ssh", args, timeout_s=None)


def _print_routes(console: Console, found: Any) -> None:
    rows = [(row["state"], machine(row), row["address"]) for row in labelled(console, found)]
    print_table(console, HEADS, rows, empty=f"no ssh routes; to add one: {_ADD}")
    for error in filter(None, (row["error"] for row in found)):
        console.note(shown(error["message"]))
        console.note(f"  {shown(error['hint'])}")

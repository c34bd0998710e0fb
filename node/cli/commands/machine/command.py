"""``machine list|discover|forget|key``: list and manage the machines of the mesh."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import Usage
from mesh.base.quantities import parse_duration_s
from node.base import replies
from node.cli.client import ANSWER_S
from node.cli.console import Console, age, shown, size
from node.cli.lists import Listing, fields, filters_of
from node.cli.table import Column, local_time, machine, print_fields, print_table

DISCOVER_S_MAX = 30
"""Largest `machine discover --timeout`; more is a usage error."""

PEERS_HEADS = (
    Column("STATE"),
    Column("MACHINE"),
    Column("PERSON", 4),
    Column("ROLES", 6),
    Column("LINK", 1),
    Column("RTT", 5),
    Column("SEEN", 2),
    Column("VERSION", 7),
    Column("ADDRESSES", 3),
    Column("SLOTS", 1),
    Column("FREE DISK", 1),
)
MACHINES = Listing(
    "machines",
    ("live", "stale", "gone", "expelled", "expired"),
    fields("name", "fingerprint", "owner", "roles", "addresses", "version"),
    without=("project",),
    has_labels=True,
)
NO_PEERS = "no other machines yet; invite one: hivemesh invite"
MEMBERS_HEADS = (
    Column("STATE"),
    Column("MACHINE"),
    Column("PERSON", 1),
    Column("ROLES", 3),
    Column("CERTIFICATE UNTIL", 2),
)
DISCOVER_HEADS = (Column("MACHINE"), Column("NETWORK ID", 2), Column("ADDRESSES"), Column("PORT", 1))


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``machine list|discover|forget``."""
    inner = parser.add_subparsers(required=True)
    listing = inner.add_parser("list")
    MACHINES.add_options(listing)
    listing.add_argument(
        "--rights", action="store_true", help="show what each machine may do on this one, and the setting behind it"
    )
    listing.set_defaults(act=_list)
    discover = inner.add_parser("discover")
    discover.add_argument("--timeout", metavar="3s", default="3s", help="how long to listen, at most 30s")
    discover.set_defaults(act=_discover)
    forget = inner.add_parser("forget")
    forget.add_argument("nodes", metavar="MACHINE", nargs="*", help="name or fingerprint of a gone or expelled machine")
    forget.add_argument("--gone", action="store_true", help="all of them")
    forget.set_defaults(act=_forget)


def declare_key(parser: argparse.ArgumentParser) -> None:
    """Declare ``machine key``."""
    from node.cli.commands.machine.key_promote import declare_promote
    from node.cli.commands.machine.key_root import declare
    from node.cli.commands.machine.key_rotate import declare_approve, declare_rotate

    inner = parser.add_subparsers(required=True)
    inner.add_parser("list").set_defaults(act=_list_keys)
    renew = inner.add_parser("renew")
    renew.add_argument("node", metavar="MACHINE", help="name or fingerprint of a machine")
    renew.set_defaults(act=_renew)
    inner.add_parser("show").set_defaults(act=_show_key)
    declare_promote(inner.add_parser("promote"))
    declare_rotate(inner.add_parser("rotate"))
    declare_approve(inner.add_parser("approve"))
    declare(inner.add_parser("root"))


def _list(arguments: argparse.Namespace, console: Console) -> int:
    explain = not (arguments.watch or console.as_json or filters_of(arguments))
    below: list[Mapping[str, object]] = []
    on_event = below.append if explain else console.show_event

    def fetch() -> tuple[Any, list[str]]:
        args = {"rights": arguments.rights, "explain": explain, "load": True}
        if console.on_terminal and not arguments.state:  # People need not see the memberships that have ended.
            args["members"] = True
        return console.call(replies.PEERS, args, on_event=on_event), []

    code = MACHINES.show(console, arguments, fetch, lambda _, found: _print_peers(console, found, arguments))
    for event in below:
        console.show_event(event)
    return code


def _print_peers(console: Console, found: list[replies.Peer], arguments: argparse.Namespace) -> None:
    if arguments.rights and found:
        _print_rights(console, found)
    elif any(row.get("gpus") for row in found):
        rows = [(*peer_cells(row), _cards_in_use(row.get("gpus"))) for row in found]
        print_table(console, (*PEERS_HEADS, Column("GPUS")), rows)
    else:
        print_table(console, PEERS_HEADS, [peer_cells(row) for row in found], empty=NO_PEERS)
    for row in found:
        if row.get("update") and not arguments.watch:
            console.note(shown(f"{row['name']} runs another version, so it is treated as offline: {row['update']}"))


def _print_rights(console: Console, found: list[replies.Peer]) -> None:
    for row in found:
        console.text(f"{shown(machine(row))}, of {shown(_person(row))}, as {shown(', '.join(row['roles']))}, may here:")
        for one in row["rights"]:
            console.line(f"  {one['right']:<9}{one['answer']:<5}{shown(one['because'])}")


def peer_cells(row: replies.Peer) -> tuple[object, ...]:
    """Format a machine as a row below PEERS_HEADS."""
    slots = free_disk = None
    if row.get("slots"):
        slots = f"{row['slots_used']}/{row['slots']}"
    if (free_mb := row.get("disk_free_mb")) is not None:
        free_disk = f"{size(free_mb * 1_000_000)}B"
    return (
        row["state"],
        machine(row).removesuffix(f" ({row['state']})"),
        _person(row),
        row["roles"],
        _link(row),
        None if row["rtt_ms"] is None else f"{row['rtt_ms']:.0f} ms",
        age(row["last_seen_s"]),
        str(row["version"] or "").removeprefix("hivemesh "),
        row["addresses"],
        slots,
        free_disk,
    )


def _cards_in_use(cards: dict[str, int] | None) -> str | None:
    """Count the cards in use, and name those that have a number."""
    if not cards:
        return None
    used = [name for name, tasks in cards.items() if tasks]
    numbers = ",".join(filter(str.isdecimal, used))
    count = f"{len(used)}/{len(cards)}"
    return f"{count} (#{numbers})" if numbers else count


def _link(row: replies.Peer) -> str | None:
    if row.get("ssh"):
        return "ssh"
    return "relayed" if row["link"] == "circuit" else row["link"]


def _forget(arguments: argparse.Namespace, console: Console) -> int:
    if bool(arguments.nodes) == arguments.gone:
        raise Usage("machine forget needs machines or --gone", hint="hivemesh machine forget --gone")
    found: Any = console.call("machine.forget", {"nodes": arguments.nodes, "gone": arguments.gone})
    return console.show(found, _print_forgotten)


def _print_forgotten(console: Console, found: Any) -> None:
    if found:
        console.line(f"removed from the lists: {', '.join(shown(machine(row)) for row in found)}")
    else:
        console.note("no machine is gone or expelled")


def _discover(arguments: argparse.Namespace, console: Console) -> int:
    timeout_s = parse_duration_s(arguments.timeout)
    if timeout_s > DISCOVER_S_MAX:
        raise Usage(f"--timeout is at most {DISCOVER_S_MAX}s", hint="hivemesh machine discover --timeout 10s")
    found: Any = console.call("machine.discover", {"timeout": arguments.timeout}, timeout_s=timeout_s + ANSWER_S)
    return console.show(found, _print_discovered)


def _print_discovered(console: Console, found: Any) -> None:
    rows = [(row["known"] or "unknown", row["instance"], row["addresses"], row["port"]) for row in found]
    print_table(console, DISCOVER_HEADS, rows, empty="no node announces itself on this network")


def _renew(arguments: argparse.Namespace, console: Console) -> int:
    found = console.call(replies.MACHINE_KEY_RENEW, {"node": arguments.node})
    return console.show_line(
        found, f"renewed the certificate of {shown(found['name'])} until {local_time(found['expires_at'])}"
    )


def _list_keys(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("mesh.show"), _print_mesh)


def _print_mesh(console: Console, found: Any) -> None:
    console.line(f"mesh {shown(found['id'])}, created {local_time(found['created_at'])}")
    rows = [
        (row["state"], machine(row), _person(row), row["roles"], local_time(row["expires_at"]))
        for row in found["members"]
    ]
    print_table(console, MEMBERS_HEADS, rows, empty="no members")


def _person(row: replies.Peer) -> str:
    return str(row["owner"]) + (" (me)" if row["mine"] else "")


def _show_key(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("machine.key.show"), print_fields)

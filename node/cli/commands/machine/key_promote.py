"""``machine key promote``: makes a second machine able to invite, approve, expel and renew."""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable
from shlex import quote
from typing import Any

from mesh.base.errors import MeshError
from mesh.base.ports import READING_ROLES
from node.base import replies
from node.base.operations.unheard import machine_label
from node.base.replies import Name, Reply
from node.cli.console import Console, shown
from node.cli.names.labels import known_machines

LINK_S = 30.0
"""Longest wait for the link to a machine that has just joined."""
RIGHTS_S = 8.0
"""Longest further wait for the news that it has given terminals to this one; then the default is no."""


def declare_promote(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``machine key promote``."""
    parser.add_argument("node", metavar="MACHINE", help="name or fingerprint of a machine")
    parser.set_defaults(act=_promote)


def _promote(arguments: argparse.Namespace, console: Console) -> int:
    plan: Any = console.call("machine.key.promote.plan", {"node": arguments.node})
    name = shown(plan["name"])
    if plan.get("already"):
        return console.show_line(plan, f"{name} is already promoted: it can invite, approve, expel and renew")
    if not console.as_json:
        console.note(f"{name} of {shown(plan['owner'])}: {shown(plan['fingerprint'])}")
        console.note("compare this fingerprint with the one that the machine shows, there: hivemesh machine key show")
        console.note(
            f"{name} will be able to invite, approve, expel and renew"
            + (f", and gets {shown(plan['owner'])}'s key" if plan["owner_key"] else "; no key is sent to it")
        )
        if plan["mine"] and set(plan["roles"]).isdisjoint(READING_ROLES):
            console.warn(f"warning: {name} cannot read your sessions, lessons and spending now; as an admin it can")
    console.confirm(
        f"Promote {shown(machine_label(plan, known_machines(console)))}?",
        f"{name} was not promoted",
        reason="needs_yes",
        hint="to confirm, answer y or add --yes",
    )
    found: Any = console.call("machine.key.promote", {"node": plan["node"], "fingerprint": plan["fingerprint"]})
    return console.show_line(found, f"promoted {name}")


def offer_promotion(console: Console, node: str, *, gave_terminals: bool) -> None:
    """Ask whether a machine that digits or ssh have just identified becomes the fleet's second admin."""
    if not console.asks_person():
        return
    try:
        plan: Any = console.call("machine.key.promote.plan", {"node": node})
    except MeshError:  # The root key is elsewhere.
        return
    if not plan.get("is_second"):
        return
    name = shown(plan["name"])
    later = f"hivemesh machine key promote {quote(name)}~{node[:4]}"
    try:
        _wait_for(console, replies.PEERS, LINK_S, lambda rows: any(row["node"] == node and row["link"] for row in rows))
        is_mutual = gave_terminals and _wait_for(
            console, "trust.gaps", RIGHTS_S, lambda gaps: node in gaps["terminals_on"]
        )
        console.warn(
            "Only this machine can add and remove machines; if it is lost, none can. "
            "A second admin gets your owner key, and could remove this machine."
        )
        if console.ask(f"May {name} add and remove machines too?", default=is_mutual):
            console.call("machine.key.promote", {"node": node, "fingerprint": plan["fingerprint"]})
            console.note(f"promoted {name}")
        else:
            console.call(replies.MACHINE_KEY_PROMOTE_DECLINE)
            console.note(f"to allow it later: {later}")
    except MeshError as error:
        console.warn(f"warning: {name} was not promoted: {shown(error.message)}; to try again: {later}")


def _wait_for(console: Console, operation: Name[Reply], wait_s: float, holds: Callable[[Reply], bool]) -> bool:
    until_s = time.monotonic() + wait_s
    while not holds(console.call(operation)):
        if time.monotonic() > until_s:
            return False
        time.sleep(0.2)
    return True

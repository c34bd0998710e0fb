"""``machine key promote``: makes a second machine able to invite, approve, expel and renew."""

from __future__ import annotations

import argparse
from typing import Any

from mesh.base.errors import Refused
from mesh.base.ports import READING_ROLES
from node.base.operations.unheard import machine_label
from node.cli.client import call
from node.cli.console import Console, shown
from node.cli.names.labels import known_machines


def declare_promote(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``mesh promote``."""
    parser.add_argument("node", metavar="MACHINE", help="name or fingerprint of a machine")
    parser.set_defaults(act=_promote)


def _promote(arguments: argparse.Namespace, console: Console) -> int:
    plan: Any = call(console.home, "mesh.promote.plan", {"node": arguments.node})
    name = shown(plan["name"])
    if plan.get("already"):
        return console.show(
            plan, lambda *_: console.line(f"{name} is already promoted: it can invite, approve, expel and renew")
        )
    if not console.as_json:
        console.note(f"{name} of {shown(plan['owner'])}: {shown(plan['fingerprint'])}")
        console.note("compare this fingerprint with the one that the machine shows, there: hivemesh machine key show")
        console.note(
            f"{name} will be able to invite, approve, expel and renew"
            + (f", and gets {shown(plan['owner'])}'s key" if plan["owner_key"] else "; no key is sent to it")
        )
        if plan["mine"] and set(plan["roles"]).isdisjoint(READING_ROLES):
            console.warn(f"warning: {name} cannot read your sessions, lessons and spending now; as an admin it can")
    if not console.ask(f"Promote {shown(machine_label(plan, known_machines(console)))}?"):
        raise Refused(f"{name} was not promoted", reason="needs_yes", hint="to confirm, answer y or add --yes")
    found: Any = call(console.home, "mesh.promote", {"node": plan["node"], "fingerprint": plan["fingerprint"]})
    return console.show(found, lambda *_: console.line(f"promoted {name}"))

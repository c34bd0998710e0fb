"""``machine trust``: shows and changes what other machines may do on this one."""

from __future__ import annotations

import argparse
from shlex import quote
from typing import Any

from node.cli.console import Console, shown
from node.cli.names.labels import labelled
from node.cli.table import Column, machine, print_table

_FOR_ALL = {"runs": "run commands and agents", "terminals": "open terminals as you", "updates": "update HiveMesh"}
_BY_NAME = {
    "sessions": "answer agents' prompts and instruct them",
    "approvals": "approve waiting tasks, and steer jobs",
}
_RIGHTS = _FOR_ALL | _BY_NAME
_RECEIVES = {
    "yes": "It receives your work; --must-ask yes ends that.",
    "ask": "It receives work only from clones whose `task files` says yes to it; see --receives.",
    "no": "It receives no work; see --receives.",
}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``machine trust``."""
    parser.add_argument("node", metavar="MACHINE", nargs="?", help="another machine; default: list all")
    for right, words in _FOR_ALL.items():
        about = f"all your machines may {words} here: at once, after your approval, or never"
        parser.add_argument(
            f"--{right}", type=_as_setting, choices=("mine", "ask", "off"), metavar="mine|ask|off", help=about
        )
    for right, words in _BY_NAME.items():
        parser.add_argument(f"--{right}", choices=("yes", "no"), metavar="yes|no", help=f"MACHINE may {words} here")
    about = "yes: MACHINE needs your approval, like a new one; no: it gets the rights of all your machines"
    parser.add_argument("--must-ask", choices=("yes", "no"), metavar="yes|no", help=about)
    about = "MACHINE may receive your work and files although you do not trust it; it gets no rights here"
    parser.add_argument("--receives", choices=("yes", "no"), metavar="yes|no", help=about)
    parser.set_defaults(act=_trust)


def _as_setting(word: str) -> str:
    """Take the words of the table too."""
    return {"yes": "mine", "no": "off"}.get(word, word)


def _trust(arguments: argparse.Namespace, console: Console) -> int:
    changes = {right: word for right in (*_RIGHTS, "must_ask", "receives") if (word := getattr(arguments, right))}
    found = console.call("machine.trust.change" if changes else "machine.trust", {"machine": arguments.node, **changes})
    return console.show(found, _print_rights)


def _print_rights(console: Console, found: Any) -> None:
    here, settings = shown(found["name"]), found["settings"]
    console.text(f"What other machines may do on {here}:")
    heads = [Column(head.upper()) for head in ("machine", *_RIGHTS)]
    rows = [(machine(row), *(row[right] for right in _RIGHTS)) for row in labelled(console, found["machines"])]
    print_table(console, heads, rows, empty="there is no other machine yet")
    for row in found["machines"]:
        if row.get("must_ask"):
            name = shown(f"{quote(row['name'])}~{row['node'][:4]}")
            console.text(f"{shown(row['name'])} is not trusted with {', '.join(row['must_ask'])}; to change that:")
            console.line(console.advice(f"  hivemesh machine trust {name} --must-ask no"))
            console.text(_RECEIVES[row["receives"]])
    console.line("\nFor all your machines that you trust, also later ones (mine, ask or off):")
    for right, words in _FOR_ALL.items():
        value = settings["terminals.allow" if right == "terminals" else right]
        console.line(f"  {f'--{right} {value}':<18}{words}")
    console.line("For one MACHINE (yes or no):")
    for right, words in _BY_NAME.items():
        later = "yes" if right == "approvals" and not settings["answer_from"] else "no"
        console.line(f"  --{right:<16}{words}; once trusted: {later}")
    console.text("A machine approves a shell, an agent or secrets only after --approvals yes, or if it may start them.")
    if settings.get("managed"):
        console.text(console.advice("Your admins have all rights here; to end that: hivemesh config set managed off"))
    console.text(f"This binds only {here}. Each machine decides what may be done on it.", indent=0)

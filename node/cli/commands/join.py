"""``join``: joins a fleet with an invite."""

from __future__ import annotations

import argparse
import os
import sys
import time
from contextlib import suppress
from typing import Any

from mesh.base.errors import MeshError, Unreachable, Usage
from mesh.base.quantities import parse_duration_s
from node.base import replies
from node.cli.console import Console, age, shown
from node.cli.hidden_input import hidden_input

RETRY_S = 5.0
"""Pause between two tries with ``--keep-trying``."""
PASTE_CHARS_MAX = 64 * 1024
"""Characters of stdin that are read for an invite; the rest is ignored."""
JOIN_S = 180.0
"""Longest wait for the next line from the node during a join, which may have to find the inviting machine on the LAN.
"""
MANAGED = (
    "your admin machines in this fleet, also later ones, now have full access to this account, as with ssh; "
    "to end that: hivemesh config set managed off"
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``join``."""
    parser.add_argument(
        "code",
        metavar="CODE|-",
        nargs="*",
        help="link, code or phrase of the invite; - reads it from stdin; default: HIVEMESH_INVITE",
    )
    parser.add_argument(
        "--leave-current",
        action="store_true",
        help="leave the present fleet even if it has other machines, or tasks are unfinished",
    )
    parser.add_argument(
        "--managed", action="store_true", help="give all rights on this machine to your admin machines, and to no other"
    )
    parser.add_argument("--keep-trying", metavar="1h", help="try for this long while the inviting machine is off")
    parser.set_defaults(act=_join)


def _join(arguments: argparse.Namespace, console: Console) -> int:
    from mesh.base.names import fingerprint_text
    from mesh.records.invite import PREFIX, read_link_untrusted
    from mesh.records.kinds import Role, role_names
    from node.cli.commands.init.first_start import offer_setup
    from node.cli.commands.machine.offered_rights import ask_after_join
    from node.cli.commands.self.service import offer_service, start_first_node
    from node.cli.shared.right_questions import is_managed, settle_answer_from, settle_runs

    until_s = time.monotonic() + (parse_duration_s(arguments.keep_trying) if arguments.keep_trying else 0)
    text = _code(" ".join(arguments.code), console)
    args: dict[str, object] = {"invite": text, "leave_current": arguments.leave_current}
    if PREFIX in text:
        read_link_untrusted(text)
        start_first_node(console)
    else:
        args |= _opened(text, console, until_s)
    invite = read_link_untrusted(str(args["invite"]))
    if arguments.managed and not invite.mine:
        raise Usage("--managed needs an invite for a machine of your own, without --for", hint="leave out --managed")
    whose = (
        f"one more machine of {shown(invite.owner_name)}" if invite.mine else f"a machine of {shown(invite.owner_name)}"
    )
    roles = ", ".join(role_names(Role(invite.roles)))
    while_s = "" if invite.life_s is None else f", for {age(invite.life_s)} only"
    console.note(
        f"this machine becomes {whose}, as {roles}{while_s}, in the mesh of the machine with the key "
        f"{fingerprint_text(invite.issuer_key)}"
    )
    if PREFIX not in text and console.may_ask() and not console.ask("Join it?", default=True):
        console.note("not joined")
        return 5
    found = _call_until(console, "join", args, until_s)
    console.show_text(
        found,
        f"joined as {shown(found['name'])}, a machine of {shown(found['owner'])}: "
        f"{shown(', '.join(found['roles']))}; invited by {shown(found['via'])}",
    )
    console.flush()
    if invite.mine and not invite.roles & (Role.MEMBER | Role.VIEWER):
        console.note("with these roles it reads no sessions, lessons or spending of the other machines")
    if arguments.managed or is_managed(console):
        with suppress(MeshError):  # Waits until the node has opened its new mesh, which ends an earlier `managed`.
            console.call(replies.STATUS)
    is_guided = invite.roles & Role.MEMBER and console.asks_person()
    if arguments.managed:
        console.call("config.set", {"key": "managed", "value": "on"})
    elif invite.mine and is_guided:
        ask_after_join(console)
    elif invite.mine:
        if invite.roles & Role.WORKER:
            settle_runs(console, after_join=True)
        if invite.roles & Role.MEMBER:
            settle_answer_from(console)
    if invite.mine and is_managed(console):
        console.warn(MANAGED)
    if invite.mine and console.asks_person():
        offer_setup(console)
    else:
        offer_service(console)
    return 0


def _call_until(console: Console, operation: str, args: dict[str, object], until_s: float) -> Any:
    """Call the node, and again while the inviting machine is not reached and there is time left."""
    while True:
        try:
            return console.call(operation, args, timeout_s=JOIN_S, on_event=console.show_event)
        except MeshError as error:
            # A machine that many join at once refuses as one without the invite does.
            may_pass = error.kind == Unreachable.kind or error.reason == "no_open_invite"
            if not may_pass or time.monotonic() + RETRY_S > until_s:
                raise
            console.note(f"{shown(error.message)}; trying again")
        time.sleep(RETRY_S)


def _opened(text: str, console: Console, until_s: float) -> dict[str, object]:
    """Fetch the link for a code or phrase from the machine that created it; typing errors are found before anything is
    sent.
    """
    from mesh.join.short_code import read_code_untrusted
    from node.cli.commands.self.service import start_first_node

    read_code_untrusted(text)
    start_first_node(console)
    console.note("looking for the machine that created this code; this can take half a minute")
    found = _call_until(console, "join.open", {"code": text}, until_s)
    return {"invite": found["link"], "address": found["address"]}


def _code(argument: str, console: Console) -> str:
    """Read the invite from the arguments, stdin or the environment; it is secret, so no output contains it."""
    if argument == "-":
        if sys.stdin.isatty():
            with hidden_input("paste the invite (hidden), then Enter: "):
                code = _read_paste()
        else:
            code = sys.stdin.read(PASTE_CHARS_MAX)
    else:
        code = argument or console.environ.get("HIVEMESH_INVITE", "")
    # Processes that this command starts, such as the node, must not inherit the secret.
    os.environ.pop("HIVEMESH_INVITE", None)
    if not code.strip():
        raise Usage("the invite is missing", hint="paste it into `hivemesh join -`, or set HIVEMESH_INVITE")
    return code


def _read_paste() -> str:
    """Read an invite from the terminal: one line, or further ones while a link that was copied with line breaks is
    incomplete.
    """
    from mesh.records.invite import PREFIX, BadInvite, read_link_untrusted

    line = text = sys.stdin.readline(PASTE_CHARS_MAX)
    while PREFIX in text and line.strip() and len(text) < PASTE_CHARS_MAX:
        try:
            read_link_untrusted(text)
            break
        except BadInvite as incomplete:
            if incomplete.reason != "typo":
                break
        if line == text:
            print(
                "\nthe link is not complete yet; paste the rest, or press Enter to stop: ",
                end="",
                file=sys.stderr,
                flush=True,
            )
        line = sys.stdin.readline(PASTE_CHARS_MAX)
        text += line
    return text

"""``invite``: lets a machine or a person into the fleet."""

from __future__ import annotations

import argparse
import time
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import Refused, Usage
from mesh.base.quantities import parse_duration_s
from node.base import replies
from node.cli.commands.machine.offered_rights import answer_for, answerable_hosts
from node.cli.commands.machine.remove_leave import offer_removal
from node.cli.console import Console, counted, shown
from node.cli.shared.right_questions import instruct_question
from node.cli.since import parse_life_s
from node.cli.table import Column, local_time, print_table

WATCH_S = 1.0
"""Seconds between two requests for the state of an invite, while a terminal waits for its use."""

ROLES_HELP = (
    "repeatable; "
    "default: member, worker and relay, but worker with --uses or --ephemeral. "
    "Of your own machines, a member reads your sessions, lessons and spending, "
    "holds, "
    "denies and sends mail,"
    " and does more where a machine's settings allow it. A viewer reads and can set holds. "
    "A worker runs your tasks and sees only those."
    " A relay passes on encrypted traffic and reads nothing"
)

HEADS = (
    Column("INVITE"),
    Column("PERSON"),
    Column("ROLES", 4),
    Column("USES LEFT", 1),
    Column("EXPIRES", 2),
    Column("JOINED", 3),
)


def declare_new(parser: argparse.ArgumentParser) -> None:
    """Declare ``machine invite``."""
    parser.add_argument(
        "--ssh",
        metavar="USER@HOST",
        help="add this machine at once: install hivemesh there over ssh, start it and join it",
    )
    parser.add_argument("--ssh-home", metavar="DIR", help="with --ssh: keep its data in this folder, on a local disk")
    parser.add_argument(
        "--for",
        dest="person",
        metavar="PERSON",
        help="the machine belongs to a new person of this name; default: to you",
    )
    parser.add_argument("--role", metavar="R", action="append", help=ROLES_HELP)
    parser.add_argument(
        "--trust", action="store_true", help="give it the rights that all your machines have; else it must ask"
    )
    parser.add_argument("--uses", metavar="N", type=int, default=1, help="how many machines can join with it")
    parser.add_argument("--expires", dest="ttl", metavar="24h", help="how long it is valid")
    form = parser.add_mutually_exclusive_group()
    form.add_argument(
        "--code", action="store_true", help="a short code to type instead of the link; for one machine, for 10 minutes"
    )
    form.add_argument(
        "--words", action="store_true", help="a phrase to read out instead of the link; for one machine, for 10 minutes"
    )
    form.add_argument("--qr", action="store_true", help="also draw the link as a QR code, on a terminal")
    parser.add_argument(
        "--no-addresses",
        action="store_true",
        help="leave out this machine's addresses; the other machine finds it on the LAN",
    )
    parser.add_argument("--ephemeral", metavar="1h", help="end the membership after this time (1m to 7d)")
    parser.add_argument(
        "--approve",
        action="store_true",
        help="with --code or --words: show the joining machine here, and ask before it is let in",
    )
    parser.set_defaults(act=_invite)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``invite``."""
    declare_new(parser)
    inner = parser.add_subparsers()
    inner.add_parser("list").set_defaults(act=_list)
    revoke = inner.add_parser("revoke")
    revoke.add_argument("invite", metavar="ID", help="the start of its id")
    revoke.set_defaults(act=_revoke)


def _invite(arguments: argparse.Namespace, console: Console) -> int:
    ttl = "24h" if arguments.ttl is None else f"{parse_life_s(arguments.ttl)}s"
    if arguments.person is not None and not arguments.person.strip():
        raise Usage("--for needs a person's name", hint="for a machine of your own: hivemesh invite")
    if arguments.approve and not console.may_ask():
        raise Refused(
            "--approve needs a terminal",
            reason="needs_terminal",
            hint="without --approve, anyone who has the code can join",
        )
    args: dict[str, object] = {
        "roles": arguments.role or [],
        "uses": arguments.uses,
        "ttl": ttl,
        "no_addresses": arguments.no_addresses,
        "code": arguments.code,
        "words": arguments.words,
        "trust": arguments.trust,
    }
    if arguments.approve:
        args["approve"] = True
    if arguments.ephemeral is not None:
        args["ephemeral"] = f"{parse_duration_s(arguments.ephemeral)}s"
    if arguments.ssh_home is not None and (arguments.ssh is None or not arguments.ssh_home.startswith("/")):
        raise Usage(
            "--ssh-home needs --ssh, and an absolute path on that machine",
            hint="hivemesh invite --ssh USER@HOST --ssh-home /local/hivemesh",
        )
    is_for_many = arguments.uses > 1 or arguments.ephemeral is not None
    roles = " ".join(arguments.role or ["member"])
    may_ask = console.asks_person() and not arguments.trust
    # Workers and relays read nothing, and an ssh login is the person's own.
    if may_ask and arguments.person is None and arguments.ssh is None and ("member" in roles or "viewer" in roles):
        arguments.person = _ask_person(console)
    if arguments.person is not None:
        args["for"] = arguments.person
    elif is_for_many and not arguments.role and not arguments.trust:
        args["roles"] = _ask_roles(console) if may_ask else ["worker"]
    if arguments.ssh is not None:
        from node.cli.commands.machine.invite_ssh import invite_by_ssh

        return invite_by_ssh(arguments, args, console)
    found: Any = console.call("invite", args, on_event=console.show_event)
    if may_ask and not is_for_many and found["own_member"]:
        _answer_beforehand(console, found["id"])
    if console.as_json:
        console.json(found)
        return 0
    whose = shown(found["owner"])
    about = (
        f"for a machine of {whose}, as {shown(', '.join(found['roles']))}"
        f"{f', for {arguments.ephemeral} only' if arguments.ephemeral else ''}; {counted(found['uses'], 'use')}"
    )
    coded = found.get("code") or found.get("words")
    if coded:
        console.line(shown(coded))
        console.note(f"{about}, until {local_time(found['code_expires_at'])}")
        console.note(f"go to the other machine, and type there: hivemesh join {shown(coded)}")
        return _wait_for_use(found["id"], console, asks=arguments.approve) if console.may_ask() else 0
    _show_link(found, about, console, qr=arguments.qr)
    return 0


def _ask_person(console: Console) -> str | None:
    """Ask whose machine it is; None for the person's own."""
    own = {"", "y", "yes", "me", "mine", "my own", console.call("machine.key.show")["owner"].casefold()}
    question = "Whose machine is it? Enter if it is yours, or the person's name:"
    while line := console.read_answer(question):
        name = line.strip()
        if name.casefold() in own:
            return None
        if name.casefold() not in ("", "n", "no"):
            return name
        question, own = "The person's name:", own - {""}
    raise Refused("no invite was created", reason="declined")


def _ask_roles(console: Console) -> list[str]:
    """Ask what the machines of an invite are for, which no person may watch joining."""
    console.warn("What are these machines for?")
    console.warn("  w  Workers run your tasks, and receive their files. They get no right on any other machine.")
    console.warn("  m  Members read your sessions. Once you trust them, they get what all your machines may do.")
    console.warn("For a CI job that sends runs, press Ctrl-C, and see: hivemesh invite --help")
    return [] if console.ask_without_default("Worker or member? [W/m]", "worker", "member") == "member" else ["worker"]


def _answer_beforehand(console: Console, invite: str) -> None:
    """Ask what the new machine may do on those for which this one may answer, in place of their items in the inbox."""
    status = console.call(replies.STATUS)
    hosts = {status["node"]["id"]: shown(status["node"]["name"])} | answerable_hosts(console)
    guest = "the new machine"
    console.warn("A yes gives it all rights that your machines have on each other. Enter: decide later, in the inbox.")
    question = f"{instruct_question(guest, ', '.join(hosts.values()))} [y/n, or c to choose]"
    if word := console.ask_without_default(question, "yes", "no", "choose"):
        answer_for(console, {"invite": invite}, guest, hosts, word)


def _show_link(found: Mapping[str, Any], about: str, console: Console, *, qr: bool) -> None:
    console.line(shown(found["link"]))
    if qr:
        _draw(str(found["link"]), console)
    console.note(f"{about}, until {local_time(found['expires_at'])}")
    console.note("anyone who has this link can join. Paste it on the other machine, there: hivemesh join -")
    if forwarders := found.get("forwarders"):
        names = " or ".join(dict.fromkeys(shown(one["name"]) for one in forwarders))
        console.note(f"from another network it joins through {names}, while this machine is online")
    if console.may_ask():
        console.note("a machine that you reach with ssh needs no link: hivemesh invite --ssh USER@HOST")


def _list(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("invite.list"), _print_invites)


def _print_invites(console: Console, found: Any) -> None:
    rows = [
        (
            str(row["id"])[:12],
            row["owner"],
            row["roles"],
            f"{row['uses_left']} of {row['uses']}",
            local_time(row["expires_at"]),
            row["joined"],
        )
        for row in found
    ]
    print_table(console, HEADS, rows, empty="no open invites")


def _revoke(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("invite.revoke", {"id": arguments.invite}), _print_revoked)


def _print_revoked(console: Console, found: Any) -> None:
    console.line(f"revoked {shown(found['id'])}")
    if found["joined"]:
        console.note(
            f"still members: {shown(', '.join(found['joined']))}; to remove one: hivemesh machine remove MACHINE"
        )


def _draw(link: str, console: Console) -> None:
    """Draw a link as a QR code, if stdout is a terminal."""
    if not console.on_terminal:
        return
    from node.cli.qr_code import draw_link

    drawn = draw_link(link, coloured=console.coloured)
    if drawn is None:
        console.note("this link is too long for a QR code of 80 columns")
        return
    for row in drawn:
        console.line(row)


def _wait_for_use(invite: str, console: Console, *, asks: bool) -> int:
    """Report who joins with a code, until it is used up or the user stops waiting."""
    console.note(
        "waiting for the other machine; "
        + ("without this command nobody can join with this code" if asks else "the code stays valid after Ctrl-C")
    )
    tries_left, closed = None, 0
    is_spent = False
    try:
        while True:
            found: Any = console.call("invite.state", {"id": invite})
            if found["joined"]:
                console.note(f"{shown(', '.join(found['joined']))} joined")
                for note in offer_removal(console, found):
                    console.note(note)
                return 0
            if found.get("asks"):
                _decide(invite, found["asks"], console)
                continue
            if found["state"] in ("burned", "expired"):
                why = (
                    "is no longer valid, because a wrong code was entered three times"
                    if found["state"] == "burned"
                    else "has expired"
                )
                console.note(f"the code {why}; create a new one: hivemesh invite --code")
                return 1
            # The use is counted a moment before the machine is listed.
            closed += found["uses_left"] == 0
            if closed > 1:
                console.note("no machine was let in, and the code is used up; create a new one: hivemesh invite --code")
                return 1
            if tries_left is not None and found["tries_left"] < tries_left:
                console.note(f"a wrong code was entered; {found['tries_left']} of 3 attempts left")
            tries_left = found["tries_left"]
            if found["state"] == "used" and not is_spent:
                is_spent = True
                console.note("the right code was entered, and is spent; if no machine joins: hivemesh invite --code")
            time.sleep(WATCH_S)
    except KeyboardInterrupt:
        return 0


def _decide(invite: str, asks: Mapping[str, object], console: Console) -> None:
    """Ask whether a machine may join, and send the answer."""
    allowed = console.ask(
        f"{shown(asks['name'])} at {shown(asks['address'])}, with the key {shown(asks['fingerprint'])}, asks to join. "
        "Let it in?"
    )
    found: Any = console.call("invite.answer", {"id": invite, "fingerprint": asks["fingerprint"], "allow": allowed})
    if not found["counted"]:
        console.note("the machine is no longer waiting")

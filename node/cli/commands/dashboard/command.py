"""``dashboard``: opens the node's page, and manages the tokens of scripts."""

from __future__ import annotations

import argparse
import html
import os
import shutil
import subprocess
import sys
from typing import Any

from mesh.base.errors import Refused
from node.base.home.lock import write_note
from node.base.operations.caller import agents_behind_me
from node.cli.console import Console, shown
from node.cli.since import parse_life_s
from node.cli.table import Column, local_time, print_table
from node.web.socket_owner import listener_uid

OPEN_S = 2.0
"""Longest wait for the program that opens a browser; one that runs longer counts as successful."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument("--no-open", action="store_true", help="only print the address")
    parser.set_defaults(act=_dashboard)
    commands = parser.add_subparsers()
    token = commands.add_parser("token")
    token.add_argument("name", metavar="NAME", help="name by which it is listed and revoked")
    token.add_argument("--work", action="store_true", help="let it start and cancel tasks too; it never answers")
    token.add_argument("--expires", metavar="DURATION", help="time until it ends, such as 30d; default: never")
    token.set_defaults(act=_token)
    commands.add_parser("tokens").set_defaults(act=_tokens)
    revoke = commands.add_parser("revoke")
    revoke.add_argument("token", metavar="ID|NAME", help="the token")
    revoke.set_defaults(act=_revoke)


def check_listener(host: str, port: int, proc: str = "/proc") -> None:
    """Make sure that a secret sent to an address reaches this user.

    Raises:
        Refused: Another user listens there, or nobody.
    """
    if (uid := listener_uid((host, port), proc)) != os.getuid():
        who = (
            f"another user (uid {uid})"
            if uid is not None
            else "nobody"
            if sys.platform == "linux"
            else "no process of yours"
        )
        raise Refused(
            f"{who} listens on port {port}, so the dashboard's code is not sent there",
            reason="listener",
            hint="see hivemesh status",
        )


def _opener(console: Console) -> str | None:
    """Return the program that opens a file in a browser, if there is a screen for one."""
    environ = console.environ
    if sys.platform == "darwin":
        return None if environ.get("SSH_CONNECTION") else "open"
    return (
        shutil.which("xdg-open", path=environ.get("PATH"))
        if environ.get("DISPLAY") or environ.get("WAYLAND_DISPLAY")
        else None
    )


def _open(console: Console, opener: str, url: str) -> bool:
    """Open an address through a file that only this user can read, since everybody can read a program's arguments."""
    path = str(console.home.dashboard_file)
    write_note(
        path,
        '<!doctype html><meta charset="utf-8"><title>HiveMesh</title><meta http-equiv="refresh" '
        f'content="0;url={html.escape(url)}">\n',
    )
    try:
        null = subprocess.DEVNULL
        return (
            subprocess.Popen(
                [opener, path], stdin=null, stdout=null, stderr=null, env=dict(console.environ), start_new_session=True
            ).wait(OPEN_S)
            == 0
        )
    except subprocess.TimeoutExpired:
        return True
    except OSError:
        return False


def _dashboard(arguments: argparse.Namespace, console: Console) -> int:
    is_new = not console.home.identity_dir.exists()
    if is_new and console.on_terminal and console.may_ask() and not agents_behind_me():
        from node.cli.commands.init.first_start import offer_setup
        from node.cli.commands.self.service import start_node

        offer_setup(console)
        start_node(console)
    opener = _opener(console) if console.on_terminal and not arguments.no_open else None
    found: Any = console.call("dashboard", {"opens": opener is not None})
    check_listener(found["host"], found["port"])
    if console.as_json:
        console.json({"url": found["url"]})
        return 0
    console.line(found["url"])
    console.flush()
    once = f"The address works once, within {found['valid_s']:.0f} s."
    if opener is not None and _open(console, opener, found["url"]):
        console.note(f"opened in your browser; if it shows no page, open the address yourself. {once}")
    elif console.environ.get("SSH_CONNECTION"):
        console.note(
            f"{once} To open it on your machine, forward the port: "
            f"ssh -L {found['port']}:127.0.0.1:{found['port']} HOST"
        )
    else:
        console.note(once)
    return 0


def _token(arguments: argparse.Namespace, console: Console) -> int:
    expires = arguments.expires and f"{parse_life_s(arguments.expires)}s"
    found: Any = console.call("dashboard.token", {"name": arguments.name, "work": arguments.work, "expires": expires})
    return console.show(found, _print_token)


def _print_token(console: Console, found: Any) -> None:
    console.line(found["token"])
    console.note(
        f"it is shown only now, and has the rights {', '.join(found['rights'])}; to end it: "
        f"hivemesh dashboard revoke {found['id']}"
    )


def _tokens(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("dashboard.tokens"), _print_tokens)


def _print_tokens(console: Console, found: Any) -> None:
    rows = [
        [one["id"], one["kind"], one["name"], *(at and local_time(at) for at in (one["created_at"], one["expires_at"]))]
        for one in found
    ]
    print_table(
        console,
        ["ID", "KIND", Column("NAME", 0, 12), Column("MADE", 1), "ENDS"],
        rows,
        empty="no tokens yet; to make one: hivemesh dashboard token NAME",
    )


def _revoke(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("dashboard.revoke", {"token": arguments.token})
    if console.as_json:
        console.json(found)
    for one in () if console.as_json else found:
        console.line(f"revoked {one['id']}  {shown(one['name'])}")
    return 0

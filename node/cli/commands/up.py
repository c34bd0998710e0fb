"""``up``: starts this machine's node."""

from __future__ import annotations

import argparse
import re
from functools import partial
from typing import Any

from mesh.base.errors import Usage
from node.base.config.file import Value
from node.base.config.settings import parse_setting
from node.base.operations.caller import refuse_agents_here
from node.cli.commands.self.service import offer_service, start_in_background
from node.cli.console import Console, OutputLost, shown
from node.cli.shared.node.api_token import offered_token
from node.cli.shared.node.daemonize import check_overrides, run_in_foreground


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``up``."""
    parser.add_argument("-d", "--detach", action="store_true", help="run in the background")
    parser.add_argument("--name", metavar="N", help="name of this machine")
    parser.add_argument(
        "--listen", metavar="HOST:PORT", action="append", help="address for connections from other machines; repeatable"
    )
    parser.add_argument(
        "--advertise",
        metavar="HOST:PORT",
        action="append",
        help="address to announce instead of the detected ones; repeatable",
    )
    parser.add_argument(
        "--no-discovery", action="store_true", help="do not announce this machine on the LAN or look for others"
    )
    parser.add_argument(
        "--runs", metavar="mine|ask|off", help="tasks of your other machines: run them, ask you first, or refuse them"
    )
    parser.add_argument(
        "--no-git", action="store_true", help="do not read the branch and uncommitted work of checkouts"
    )
    parser.add_argument("--log-level", metavar="LEVEL", help="debug, info, warning or error")
    parser.add_argument(
        "--set",
        metavar="SETTING=VALUE",
        action="append",
        default=[],
        help="any other setting, for this run only; repeatable",
    )
    parser.add_argument("--api", metavar="HOST:PORT|off", help="address of the dashboard and the HTTP interface")
    parser.add_argument(
        "--api-token-file", metavar="FILE", help="take the token for scripts from a file instead of making one"
    )
    parser.set_defaults(act=_up)


def _up(arguments: argparse.Namespace, console: Console) -> int:
    options = {
        "name": arguments.name,
        "listen": arguments.listen,
        "advertise": arguments.advertise,
        "runs": arguments.runs,
        "api.listen": arguments.api,
        "discovery": False if arguments.no_discovery else None,
        "git.enabled": False if arguments.no_git else None,
        "log.level": arguments.log_level,
    }
    overrides: dict[str, Value] = _settings(arguments.set, console) | {
        key: value for key, value in options.items() if value is not None
    }
    check_overrides(console, overrides)
    if not re.fullmatch(r"off|(127(\.\d+){3}|localhost|\[::1\]):\d+", arguments.api or "off"):
        refuse_agents_here("up --api beyond this machine", console.home, creates=False)
    if not console.has_node():
        offer_service(console)
    with offered_token(console.home, arguments.api_token_file):
        if arguments.detach:
            show_ready(console, start_in_background(console, overrides))
        else:
            run_in_foreground(console, overrides, partial(_show_ready_if_possible, console))
    return 0


def _settings(pairs: list[str], console: Console) -> dict[str, Value]:
    """Parse the values of ``--set``, which is closed to agents, as ``config set`` is."""
    found: dict[str, Value] = {}
    for key, equals, text in (pair.partition("=") for pair in pairs):
        if not equals or key in ("rules", "policy"):
            raise Usage(
                "--set takes SETTING=VALUE, of any setting but rules and policy",
                hint="the settings: hivemesh config list",
            )
        found[key] = parse_setting(key, text)
    if found:
        refuse_agents_here("up --set", console.home, creates=False)
    return found


def _show_ready_if_possible(console: Console, facts: dict[str, Any]) -> None:
    """Print the node's name and addresses; if stdout cannot be written, the node keeps running."""
    try:
        show_ready(console, facts)
    except OutputLost as lost:
        lost.give_up()
        console.warn(f"hivemesh: {lost.message}; the node keeps running")


def show_ready(console: Console, facts: dict[str, Any]) -> None:
    """Print the name, addresses and warnings of a node that has just started."""
    if console.as_json:
        console.json(facts)
        return
    console.line(f"{shown(facts['name'])}  {shown(facts['fingerprint'])}")
    console.line(f"  listens on    {shown(', '.join(facts['listen']))}")
    console.line(f"  reachable at  {shown(', '.join(facts['advertise']) or 'no address')}")
    if facts.get("api"):
        console.line(f"  api           {shown(facts['api'])}")
    console.warn_each(facts["warnings"])
    console.flush()

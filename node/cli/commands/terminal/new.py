"""``terminal new``: opens a terminal with a shell or an agent."""

from __future__ import annotations

import argparse
import os
import sys
import time
from typing import Any

from mesh.base.errors import Usage
from mesh.base.text import text_of
from node.base import replies
from node.base.agents.registry import names_with
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.cli.client import NodeError
from node.cli.commands.session.move import MAY_ASK, fork
from node.cli.console import Console, shown
from node.cli.folder import current_folder
from node.cli.names.any_name import with_any_name
from node.cli.names.resolve import session_named
from node.cli.parser import ArgumentParser
from node.cli.questions import add_auto_option, add_setup_options, with_questions

START_S = 3.0
"""Seconds for which an agent that has got options is watched, unless it shows a session or a dialog earlier."""
_TEXTS = ("node", "agent", "name", "worktree", "start", "dir", "model", "effort", "login", "resume")


def register(parser: ArgumentParser) -> None:
    """Declare the arguments of ``new``."""
    parser.advice = "the agent's own options go after --"
    parser.add_argument(
        "node", metavar="MACHINE", nargs="?", help="another machine; in a repository your work tree goes along"
    )
    parser.add_argument(
        "--agent",
        choices=(*names_with("terminal"), "shell"),
        help="program in the terminal; default: the setting terminals.agent",
    )
    parser.add_argument("--name", metavar="N", help="name of the terminal")
    parser.add_argument("--role", metavar="NAME", help="role of the agent's session in it, by which it gets mail")
    parser.add_argument("--dir", metavar="DIR", help="start in this folder of the terminal's machine")
    parser.add_argument("--there", action="store_true", help="start in that machine's own checkout of this repository")
    parser.add_argument(
        "--worktree", metavar="BRANCH", help="start in a new work tree with this local, remote or new branch"
    )
    parser.add_argument(
        "--from", metavar="REV", dest="start", help="commit at which a new branch begins; default: HEAD"
    )
    add_auto_option(parser)
    add_setup_options(parser)
    parser.add_argument("--model", metavar="M", help="model of the agent")
    parser.add_argument("--effort", metavar="E", help="reasoning effort of the agent")
    parser.add_argument("--login", metavar="NAME", help="login of the agent, such as work for ~/.claude-work")
    parser.add_argument("--prompt", metavar="TEXT|-", help="first message to the agent; - reads it from standard input")
    session = parser.add_mutually_exclusive_group()
    session.add_argument("--resume", metavar="SESSION", help="continue a session that has ended")
    session.add_argument("--fork", metavar="SESSION", help="continue a copy of a session, here or on MACHINE")
    parser.add_argument("--attach", action="store_true", help="enter the terminal")
    parser.set_defaults(act=_new)


def _new(arguments: argparse.Namespace, console: Console) -> int:
    if empty := next((name for name in (*_TEXTS, "fork", "prompt", "role") if getattr(arguments, name) == ""), None):
        raise Usage(
            f"new: {'MACHINE' if empty == 'node' else '--from' if empty == 'start' else '--' + empty} is empty",
            hint="hivemesh terminal new --help",
        )
    if arguments.attach and (console.as_json or not (os.isatty(0) and os.isatty(1))):
        raise Usage(
            "--attach needs a terminal, and does not go with --json",
            hint="leave it out, and later: hivemesh terminal attach ID",
        )
    if arguments.role:
        console.call("mail.role.bind", {"role": arguments.role, "check": True})
    found = _fork(arguments, console) if arguments.fork else _open(arguments, console)
    if arguments.role:
        found["role"] = _bind_role(console, arguments.role, found)
    if arguments.attach:
        from node.cli.commands.terminal.attach import attach

        return attach(console, found["terminal"])
    if arguments.tail and _ends_at_once(console, found["terminal"]):
        hint = f"to see why: hivemesh terminal screen {found['terminal'][:8]}"
        raise Usage("the agent has ended at once with these options", hint=hint)
    return console.show(found, _print_opened, arguments)


def _ends_at_once(console: Console, terminal: str) -> bool:
    """Watch the start of an agent, since only it knows whether its options are valid."""
    until_s = time.monotonic() + START_S
    while time.monotonic() < until_s:
        rows = console.call(replies.FLEET, {"all": True, "own": True, "without_git": True})
        row = next((row for row in rows if row.get("terminal") == terminal), None)
        if row and row["status"] != "unknown":
            return row["status"] == "ended" and not row["session"]
        time.sleep(0.2)
    return False


def _print_opened(console: Console, found: Any, arguments: argparse.Namespace) -> None:
    console.line(shown(found["terminal"]))
    console.flush()
    console.note(
        f"{shown(found['title'] or 'the terminal')} runs on {shown(found['name'])}; to enter it: "
        f"hivemesh terminal attach {shown(found['terminal'][:8])}"
    )
    if arguments.agent not in (None, "shell") or arguments.prompt or arguments.resume or arguments.fork:
        console.note(MAY_ASK)


def _bind_role(console: Console, role: str, terminal: dict[str, Any]) -> str:
    try:
        bound: Any = console.call(
            "mail.role.bind", {"role": role, "session": terminal["terminal"], "node": terminal["node"]}, timeout_s=None
        )
    except NodeError as fault:
        fault.hint = (
            f"the terminal runs without the role; to end it: hivemesh terminal kill {shown(terminal['terminal'][:8])}"
        )
        raise
    return str(bound["role"])


def _fork(arguments: argparse.Namespace, console: Console) -> dict[str, Any]:

    if arguments.there or arguments.tail or any(getattr(arguments, name) for name in (*_TEXTS[3:], "agent", "prompt")):
        raise Usage(
            "--fork takes agent and folder from the session, and goes only with MACHINE, --name, --role and --attach"
        )
    return fork(console, arguments.fork, arguments.node, arguments.name or "")


def _open(arguments: argparse.Namespace, console: Console) -> Any:
    args: Any = {name: value for name in _TEXTS if (value := getattr(arguments, name))}
    if arguments.node and arguments.dir and f"{arguments.dir}/".startswith(f"{(home := os.path.expanduser('~'))}/"):
        # The user's shell has expanded a ~ that means the home there.
        args["dir"] = "~" + arguments.dir.removeprefix(home)
    args |= {"cwd": current_folder(), "there": arguments.there, "yes": console.yes, "prompt": _prompt(arguments.prompt)}
    args |= {"options": arguments.tail} if arguments.tail else {}
    if arguments.auto:
        args["auto"] = True
    if size := next((os.get_terminal_size(fd) for fd in (1, 2, 0) if os.isatty(fd)), None):
        args |= {"cols": min(size.columns, 1000), "rows": min(size.lines, 1000)}

    def open_with(**more: object) -> Any:
        return with_questions(
            lambda: console.call("terminal.new", args | more, timeout_s=None, on_event=console.show_event),
            args,
            arguments,
            console,
        )

    if not arguments.resume:
        return open_with()
    named = session_named(console, arguments.resume)
    return with_any_name(console, "session", named, lambda id_: open_with(resume=id_))


def _prompt(given: str | None) -> str | None:
    data = sys.stdin.buffer.read(PROMPT_BYTES_MAX + 1) if given == "-" else os.fsencode(given or "")
    if len(data) > PROMPT_BYTES_MAX:
        raise Usage(
            f"the prompt is longer than {PROMPT_BYTES_MAX >> 10} KiB",
            hint="put the text into a file, and name that in the prompt",
        )
    text = text_of(data, "the prompt")
    if given is not None and not text.strip():
        raise Usage("the prompt is empty")
    return text.strip() or None

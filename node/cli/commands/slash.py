"""``slash NAME``: runs a slash command of the agents' plugins. Its arguments come on stdin, so that no shell reads
them.
"""

from __future__ import annotations

import argparse
import os
import shlex
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from mesh.base.errors import Usage
from node.cli.console import Console, shown

ARGUMENT_CHARS_MAX = 1000
"""Characters of a command's arguments; more are a usage error."""
_NAMES = ("inbox", "role", "sessions", "spend", "gate", "stats", "insights")
_MODES = {"on": "advise", "advise": "advise", "off": "off", "auto": "auto"}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``slash``."""
    parser.add_argument("name", choices=_NAMES, metavar="NAME", help=", ".join(_NAMES))
    parser.set_defaults(act=_slash)


def parse_arguments_untrusted(text: str) -> list[str]:
    """Split a slash command's arguments into words; only quotes have a meaning.

    Raises:
        Usage: They are too long, a quote is open, or they would keep the command running.
    """
    if len(text) > ARGUMENT_CHARS_MAX or "\0" in text:
        raise Usage(f"the arguments must be a text of at most {ARGUMENT_CHARS_MAX} characters")
    try:
        words = shlex.split(text)
    except ValueError:
        raise Usage("a quote in the arguments is not closed") from None
    if "--watch" in words:
        raise Usage("a slash command cannot keep running", hint="in a terminal of your own: hivemesh fleet tui")
    return words


def _slash(arguments: argparse.Namespace, console: Console) -> int:
    name, run = arguments.name, partial(_run, arguments.parse, console)
    words = parse_arguments_untrusted(
        "" if os.isatty(0) else sys.stdin.buffer.read(4 * ARGUMENT_CHARS_MAX + 1).decode(errors="replace")
    )
    if name in ("inbox", "insights") and words:
        raise Usage(f"/{name} takes no arguments")
    if name == "inbox":
        return run("inbox") or run("mail")
    if name == "insights":
        return _insights(console)
    if name == "gate":
        return run("rule", "mode") if words in ([], ["status"]) else _propose_mode(words, console)
    if name == "role":
        return run("mail", "role", *(("bind", "--", *words) if words else ()))
    if name == "stats":
        return run("mail", "stats", *words[1:]) if words[:1] == ["coordination"] else run("rule", "stats", *words)
    if name == "sessions":  # Installed plugins offer --status.
        return run("fleet", "list", *(word.replace("--status", "--state") for word in words))
    if "limit" in words:
        raise Usage("/spend only shows costs", hint="in a terminal of your own: hivemesh spend limit")
    return run(name, *words)


def _run(parse: Callable[[list[str]], argparse.Namespace], console: Console, *words: str) -> int:
    arguments = parse(list(words))
    code: int = arguments.act(arguments, console)
    console.flush()
    return code


def _propose_mode(words: list[str], console: Console) -> int:
    if len(words) != 1 or words[0] not in _MODES:
        raise Usage(f"/gate takes one of: status, {', '.join(_MODES)}")
    return console.show(console.call("rule.mode.propose", {"mode": _MODES[words[0]]}), _print_proposed_mode)


def _print_proposed_mode(console: Console, found: Any) -> None:
    if found["id"] is None:
        console.text(f"the gate's mode is {found['mode']} already")
    else:
        console.text(
            f"Only a person can change the gate's mode, so {found['mode']} waits in the inbox. "
            "To accept it, in a terminal of your own:"
        )
        console.line(console.advice(f"    hivemesh allow {found['id']}"))


def _insights(console: Console) -> int:
    return console.show(console.call("rule.suggest.project", timeout_s=None), _print_insights)


def _print_insights(console: Console, rows: Any) -> None:
    for row in rows:
        console.text(shown(f"{row['kind'].replace('_', ' ')}: {row['text']}"))
        console.line(f"    {shown(row['command'])}")
    console.text(
        console.advice(
            f"{'' if rows else 'No insights for this project. '}Those of all projects, in a terminal of your own: "
            "hivemesh rule suggest"
        )
    )

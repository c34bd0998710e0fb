"""Suggestions for the word at the cursor of a command line: commands, options, and names and ids from the
running node.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from mesh.base.errors import MeshError
from mesh.base.printable import one_line
from node.base.command_names import GLOBAL_OPTIONS
from node.base.home.paths import Home, find_home
from node.cli.client import call
from node.cli.commands.help.pages import list_pages
from node.cli.commands.help.texts import arguments_at, children, find_command
from node.cli.parser import GlobalOptions

NODE_S = 0.5
"""Longest wait for the node; then nothing is suggested."""
ABOUT_CHARS_MAX = 50
"""Characters of the description beside a suggestion."""
_SAFE = re.compile(r"[\w.~@%+,:/=-]+")
"""Suggestions that a shell takes as one plain word. Other people choose some of these names, so any other text is left
out.
"""
_FILES = frozenset({"--home", "DIR", "PATH", "FILE"})

Suggestion = tuple[str, str]
"""A word, and its description, which can be empty."""


def suggest(words: Sequence[str], environ: Mapping[str, str]) -> list[Suggestion] | None:
    """Return the suggestions for the last word of a command line.

    Args:
        words: The command line up to the cursor, ``hivemesh`` included; the last word can be empty.
        environ: The environment.

    Returns:
        The suggestions, or None if a file name is expected.
    """
    *before, typed = words[1:] or [""]
    given = GlobalOptions(before)
    if given.tail is not None or given.fault is not None or (before and before[-1][:1] in "<>"):
        return None
    if given.head[:1] == ["help"]:
        pages = [] if given.head[1:] else [(page, "manual") for page in list_pages()]
        return _matching(typed, [*pages, *_commands(" ".join(given.head[1:]), typed)])
    path, rest = find_command(given.head)
    arguments = arguments_at(path) if path else []
    action = _expected(arguments, rest)
    if typed.startswith("-") and (action is None or not action.option_strings):
        own = [(option, one.help or "") for one in arguments for option in one.option_strings if option[1] == "-"]
        return _matching(typed, [*own, *_commands(path, typed), *((one, "") for one in (*GLOBAL_OPTIONS, "--help"))])
    if action is None and path == "run":
        return _matching(typed, [("--", "the command follows")])
    if action is None:
        return [] if rest else _matching(typed, _commands(path, typed))
    if str(action.metavar) in _FILES:
        return None
    return _matching(typed, _values(path, action, rest, find_home(given.home, environ)))


def _commands(path: str, typed: str) -> list[Suggestion]:
    return [
        (name, text.about) for name, text in children(path).items() if name.startswith("-") == typed.startswith("-")
    ]


def _matching(typed: str, found: Iterable[Suggestion]) -> list[Suggestion]:
    return [
        (value, one_line(about, ABOUT_CHARS_MAX))
        for value, about in dict(found).items()
        if value.startswith(typed) and _SAFE.fullmatch(value)
    ]


def _expected(arguments: Sequence[argparse.Action], words: Iterable[str]) -> argparse.Action | None:
    """Return the argument that comes after some words."""
    left = [action for action in arguments if not action.option_strings]
    pending: argparse.Action | None = None
    for word in words:
        if pending is not None:
            pending = None
        elif word.startswith("-") and word != "-":
            pending = next((one for one in arguments if word in one.option_strings and one.nargs != 0), None)
        elif left and left[0].nargs not in ("*", "+"):
            left.pop(0)
    return pending or (left[0] if left else None)


def _values(command: str, action: argparse.Action, rest: Sequence[str], home: Home) -> Iterable[Suggestion]:
    """List the values of an argument."""
    if action.choices:
        return [(str(choice), "") for choice in action.choices]
    if action.metavar in ("KEY", "VALUE"):
        from node.base.config.settings import SETTINGS

        if action.metavar == "KEY":
            return [(setting.key, setting.about) for setting in SETTINGS]
        return [(choice, "") for setting in SETTINGS if setting.key == rest[-1] for choice in setting.choices]
    if action.metavar in ("PROJECT", "P"):
        from query.search.index import FILE_SUFFIX

        indexed = [(path.stem, "indexed") for path in home.index_dir.glob(f"*{FILE_SUFFIX}")]
        return [*indexed, *_from_node(home, "fleet", lambda row: (row["project"] or "", ""), _OWN)]
    if action.metavar == "MACHINE":
        anywhere = (
            [("any", "the least busy machine")] if command in ("run", "delegate") and not action.option_strings else []
        )
        return [*_from_node(home, "peers", lambda row: (row["name"], row["state"])), *anywhere]
    if "|" in str(action.metavar):
        return [(word, "") for word in str(action.metavar).split("|") if not word.isupper()]
    return _ids(command, action, home)


def _ids(command: str, action: argparse.Action, home: Home) -> list[Suggestion]:
    """List the names and ids that the node has for an argument."""
    if command in _VERBS and action.metavar == "NAME":
        return _names(home, command)
    if (action.dest == "session" and action.option_strings) or (command, action.dest) == ("mail send", "to"):
        return _from_node(home, *(_RECEIVERS if command == "mail send" else _PLACES))
    if command.startswith("mail ") and action.metavar == "ID":
        return _from_node(home, "mail.read", _message, {"all": True, "peek": True})
    if command == "terminal kill" and action.metavar == "ID":
        return [*_from_node(home, *_TASKS), *_from_node(home, *_TERMINALS)]
    if action.metavar == "ID" or command == "task show":
        source = next((_SOURCES[word] for word in reversed(command.split()) if word in _SOURCES), None)
    else:
        source = _SOURCES.get(str(action.metavar))
    return _from_node(home, *source) if source else []


def _names(home: Home, verb: str) -> list[Suggestion]:
    """List what a verb takes. Jobs are known by their tasks, so that a Tab loads no feature and asks no machine."""
    if verb in _ANSWERS:
        return _from_node(home, *_INBOX)
    jobs = _from_node(home, "tasks", lambda row: ((row["job"] or "")[:12], "job"))
    return [*_from_node(home, *_PLACES), *_from_node(home, *_TASKS), *jobs]


def _from_node(
    home: Home, operation: str, read: Callable[[Any], Suggestion], args: Mapping[str, object] | None = None
) -> list[Suggestion]:
    """List values from an operation of the node; none if the node does not run."""
    try:
        found: Any = call(home, operation, args, timeout_s=NODE_S)
        return [read(row) for row in (found[_LISTS[operation]] if operation in _LISTS else found)]
    except (MeshError, KeyError, TypeError):
        return []


def _message(row: Any) -> Suggestion:
    return row["message"][:12], f"{row['kind']} to {row['to']}"


_LISTS = {"job.list": "jobs", "mail.read": "messages"}
"""Operations that return their list as a field."""
_ANSWERS = ("inbox answer", "allow", "deny")
_VERBS = ("show", "machine show", "logs", "job logs", "say", "stop", "wait", "open", "diff", "apply", *_ANSWERS)
_OWN = {"all": True, "own": True, "without_git": True}
_TASKS = ("tasks", lambda row: (row["task"][:12], f"{row['state']}: {' '.join(row['argv']) or row['prompt']}"))
_TERMINALS = ("fleet", lambda row: (row["terminal_name"] or "", f"{row['agent']} on {row['name']}"), _OWN)
_PLACES = (
    "fleet",
    lambda row: (
        row["terminal_name"] or row["session"] or "",
        f"{row['agent']} on {row['name']}: {row['title'] or row['status']}",
    ),
    _OWN,
)
_RECEIVERS = (
    "fleet",
    lambda row: (row.get("role") or row["session"] or "", f"{row['agent']} on {row['name']}"),
    _OWN | {"all": False},
)
_INBOX = ("inbox", lambda row: (row["id"][:12], f"{row['what']}"))
_SOURCES: dict[
    str, tuple[str, Callable[[Any], Suggestion]] | tuple[str, Callable[[Any], Suggestion], Mapping[str, object]]
] = {
    "session": (
        "fleet",
        lambda row: (row["session"] or "", f"{row['project']}: {row['title'] or row['status']}"),
        _OWN,
    ),
    "terminal": _TERMINALS,
    **dict.fromkeys(("attach", "put", "tui", "SESSION"), _PLACES),
    "inbox": _INBOX,
    "task": _TASKS,
    "invite": ("invite.list", lambda row: (row["id"][:12], row["owner"])),
    **dict.fromkeys(
        ("JOB", "JOB[/STEP]", "JOB[/APPROVAL]"),
        ("job.list", lambda row: (row["job"][:12], f"{row['state']}: {row['title']}"), {"here": True}),
    ),
    "PERSON": ("peers", lambda row: ("" if row["mine"] else row["owner"], "")),
    "LESSON": ("hive.lessons", lambda row: (row["lesson"][:12], f"{row['tool']}({row['pattern']})")),
    "GRANT": ("access.list", lambda row: (row["grant"], f"{row['project']} {row['label']}")),
}
"""By a word of the command, or by metavar: the node's operation that lists the ids, and how to read a row."""

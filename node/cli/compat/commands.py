"""``claudectl`` and ``anthrex``: translate the command lines of these programs into those of HiveMesh, by one table.

An option is translated, or passed on if the new command has it too, or refused. None is left out without a message.
"""

from __future__ import annotations

import argparse
import os
import re
import shlex
import sys
from collections.abc import Mapping
from contextlib import redirect_stdout, suppress

from mesh.base.errors import Usage
from node.base import replies
from node.base.config.gate_rules import masked
from node.cli.commands import parse_words
from node.cli.commands.help.texts import find_command, parser_at
from node.cli.compat.anthrex import ANTHREX_ROWS, SCREEN, with_daemon
from node.cli.compat.anthrex_environment import choose_home
from node.cli.compat.brain import CLAUDECTL_BRAIN
from node.cli.compat.claudectl import CLAUDECTL_MORE, CLAUDECTL_STANDING, FLEET
from node.cli.compat.coordination import CLAUDECTL_COORDINATION
from node.cli.compat.hive import CLAUDECTL_HIVE
from node.cli.compat.jobs import ANTHREX_JOBS, CLAUDECTL_JOBS
from node.cli.compat.row import HELP_FLAGS, NewLine, Option, Row, with_node
from node.cli.compat.split import needs_node, split_line
from node.cli.console import Console, shown


def _in_folder(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Change to the folder of ``--cwd``, whose tree is sent: a task never names a path on the worker."""
    if "--cwd" in values:
        _change_folder(
            "--cwd", values["--cwd"], console, "name the project's folder on this machine; its tree is sent along"
        )
    return rest


def _change_folder(option: str, folder: str, console: Console, hint: str = "") -> None:
    try:
        os.chdir(os.path.expanduser(folder))
    except OSError as error:
        raise Usage(f"{option} {folder}: {error.strerror}", hint=hint) from None
    console.note(f"runs: cd {shown(shlex.quote(folder))}", quotes=True)


def _project(value: str) -> list[str]:
    """Name the project of a folder; a word that is no folder is the name itself."""
    from node.sessions.transcripts.workspace import read_place

    folder = os.path.abspath(os.path.expanduser(value))
    return ["--project", (os.path.isdir(folder) and read_place(folder).project) or value]


def _common_to_anthrex(old: list[str], console: Console) -> list[str]:
    """Carry out ``--dir``, which each of its commands takes at any place, and choose the node that its
    variables name.
    """
    choose_home(console)
    if "--dir" not in old:
        return old
    at = old.index("--dir")
    if at + 1 == len(old):
        raise Usage("--dir needs a value")
    rest = [*old[:at], *old[at + 2 :]]
    if rest[:1] == ["new"]:
        return [*rest, *old[at : at + 2]]
    rest = [
        os.path.abspath(word) if before in ("--plan", "--file") and word != "-" else word
        for before, word in zip(["", *rest], rest, strict=False)
    ]
    _change_folder("--dir", old[at + 1], console)
    return rest


def _with_machine(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Put the machine before a bare address: the one that is known by it, else the only one without a direct link."""
    if len(rest) != 1 or rest[0].startswith("-"):
        return rest
    peers = [peer for peer in console.call(replies.PEERS) if peer["state"] not in ("expelled", "expired")]
    known = [peer for peer in peers if rest[0] in peer["addresses"] or re.split("[.:]", rest[0])[0] == peer["name"]]
    found = known or [peer for peer in peers if peer["link"] != "direct"] or peers
    if len(found) != 1:
        raise Usage(
            "it is not known which machine has this address",
            hint=f"hivemesh machine connect MACHINE {shlex.quote(rest[0])}",
        )
    return [found[0]["node"], *rest]


def _interrupt(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if rest[1:2] not in (["stop"], ["nudge"]):
        raise Usage(
            "relay interrupt has a counterpart only for TASK stop and TASK nudge TEXT", hint=_HELP.format("claudectl")
        )
    if values:
        console.note("--peer is not needed: a task's id names its machine")
    if rest[1] == "nudge":
        return ["say", rest[0], " ".join(rest[2:])]
    if rest[2:]:
        console.warn("warning: the reason is not kept")
    return ["task", "cancel", rest[0]]


def _only_questions(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Without ``--scopes``, a token of claudectl reads no whole documents."""
    return rest if "--scope" in rest else [*rest, "--scope", "query"]


_HELP = "list the lines that work: hivemesh {} --help"
_GLOBAL = ("--json", "--yes")
_GROUPS = ("relay", "supervisor", "run", "profile", "coord", "bus", "bus role", "hive", "daemon", "lessons", "hold")
"""Words that need a further one; alone they show the help."""
_WITHOUT_COMMAND = {
    "run edit": "job revise replace",
    "run message": "job say, or job pause",
    "relay interrupt": "task cancel, or say",
    "man": "help commands",
    "hive import": "lesson import, or self import claudectl",
    "-V": "--version",
    "--brain-stats": "rule stats, or rule log",
    "hive consent": "lesson share add, or lesson share remove",
    "hive accept-mode": "(always manual)",
    "--clean": "(names a setting of Claude Code)",
}
_FOLDER = {"--cwd": "--dir {}"}
_GRANT: Mapping[str, Option] = {"--project": "{}", "--scopes": lambda value: ["--scope", value.replace("project.", "")]}
TABLE: Mapping[str, Mapping[str, Row]] = {
    "claudectl": {
        "demo": Row("demo"),
        "doctor": Row("doctor"),
        **CLAUDECTL_MORE,
        **CLAUDECTL_COORDINATION,
        **CLAUDECTL_JOBS,
        **CLAUDECTL_HIVE,
        "supervisor metrics": Row("self metrics --serve"),
        "supervisor drain": Row("fleet hold"),
        "supervisor undrain": Row("fleet release"),
        "relay invite": Row("invite"),
        "relay join": Row("join"),
        "relay discover": Row("machine discover"),
        "relay connect": Row("machine connect", finish=_with_machine),
        "relay peers": Row("machine list"),
        "relay fleet": Row("fleet", FLEET),
        "relay delegate": Row("delegate", {"--git-ref": "--ref {}", "--cwd": None}, _in_folder),
        "relay status": Row("task list"),
        "relay interrupt": Row("", {"--peer": None}, _interrupt),
        "relay identity": Row("machine key show"),
        "relay forget": Row("machine forget"),
        "access grant": Row("share add --outsider", _GRANT, _only_questions),
        "access list": Row("share list --outsider"),
        "access audit": Row("share audit"),
        "access revoke": Row("share remove --outsider"),
        "query serve": Row("share index serve"),
        "query stdio": Row("share index stdio"),
        "--new": Row("terminal new --agent claude", _FOLDER, finish=with_node),
        "--resume": Row("terminal new --agent claude --resume", _FOLDER, finish=with_node),
        "--demo": Row("demo"),
        "--doctor": Row("doctor"),
        "--config": Row("config list"),
        "--hooks": Row("rule"),
        "--policy init": Row("rule init"),
        "--policy": Row("rule"),
        **CLAUDECTL_BRAIN,
        **CLAUDECTL_STANDING,
        "": Row("fleet", FLEET, bare="fleet tui --keys claudectl"),
    },
    "anthrex": {
        **ANTHREX_ROWS,
        "ls": Row("fleet"),
        "tree": Row("fleet --tree", {"--project": _project}),
        **{word: Row(f"terminal {word}") for word in ("rename", "restart", "kill")},
        "rm": Row("terminal remove"),
        "lessons approve": Row("lesson accept"),
        "lessons reject": Row("lesson reject"),
        "lessons forget": Row("lesson remove"),
        **ANTHREX_JOBS,
        "hold on": Row("fleet hold"),
        "hold off": Row("fleet release"),
        "hold status": Row("fleet holds"),
        "daemon stop": Row("down --terminals"),
        "daemon status": Row("status"),
        "": Row(SCREEN, bare=SCREEN),
    },
}
"""Rows by program and by the words that select them; the first that fits counts. Words that begin with a dash may stand
anywhere.
"""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``claudectl`` or ``anthrex`` for its help; the entry point translates its arguments before any are
    parsed.
    """
    name = parser.prog.split()[-1]
    pairs = [
        (old or "--watch, --search, filters", _WITHOUT_COMMAND.get(old) or row.new or old)
        for old, row in TABLE[name].items()
        if (old or row.options) and not (row.instead or row.needless)
    ]
    lines = [f"  {old:<28}{new}" for old, new in (*pairs, ("without arguments", TABLE[name][""].bare))]
    parser.epilog = "\n".join([f"  {name.upper():<28}HIVEMESH", *lines])


def missing_prefix(words: list[str]) -> Usage:
    """Return the error for a command of one of these programs that stands directly behind ``hivemesh``."""
    program = "anthrex" if words[0] in TABLE["anthrex"] else "claudectl"
    hint = _HELP.format(program)
    with suppress(Usage):
        if new := _find(program, words)[0].new:
            hint = f"hivemesh {new}"
    return Usage(f"`{words[0]}` is a command of {program}", hint=hint)


def translate(words: list[str], console: Console) -> list[str]:
    """Translate an old command line, and say so on stderr.

    Args:
        words: The command line from the program's name on, without global options.
        console: Gets the global options that the new line has.

    Raises:
        Usage: The command or an option has no counterpart.
    """
    program, *old = words
    old = [part for word in old for part in (word.split("=", 1) if re.match("--[a-z-]+=[^-]", word) else [word])]
    if old in (["-h"], ["--help"], ["help"]) or " ".join(word for word in old if word not in HELP_FLAGS) in _GROUPS:
        return [program, "--help"]
    if program == "anthrex":
        lines = [_common_to_anthrex(old, console)]
    else:
        lines = split_line(old, lambda line, option: option in _find(program, line)[0].options, console)
    *before, new = (line if isinstance(line, NewLine) else _new_line(program, line, console) for line in lines)
    if not set(HELP_FLAGS).isdisjoint(new):
        return [word for word in new if word not in _GLOBAL]
    starts = program == "claudectl" and any(map(needs_node, (*before, new))) and not console.has_node()
    parsed = [(line, _parsed(line)) for line in before]
    if before or starts:
        _parsed(new)
    if starts:
        with_node(new, {}, console)
    for line, arguments in parsed:
        _announce(line, console)
        with redirect_stdout(sys.stderr):
            arguments.act(arguments, console)
    _announce(new, console)
    console.as_json |= "--json" in new
    console.yes |= "--yes" in new
    return [word for word in new if word not in _GLOBAL]


def _parsed(line: list[str]) -> argparse.Namespace:
    """Parse a new line, so that a wrong one ends the command before anything is changed."""
    if line[0] in ("help", "--version"):
        return argparse.Namespace()
    return parse_words([word for word in line if word not in _GLOBAL])


def _announce(new: list[str], console: Console) -> None:
    secret = new[0] == "join" and len(new) > 1
    console.note(
        console.advice("runs: hivemesh " + ("join ***" if secret else shown(shlex.join(map(masked, new))))), quotes=True
    )


def _new_line(program: str, old: list[str], console: Console) -> list[str]:
    row, rest = _find(program, old)
    if row.instead:
        raise Usage(row.instead[0], hint=row.instead[1])
    if row.needless:
        console.note(row.needless)
        raise SystemExit(0)
    if program == "anthrex" and not old and console.on_terminal and console.may_ask():
        row = Row(row.bare, finish=with_daemon)
    new = shlex.split(row.new)
    parser = parser_at(find_command(new)[0])
    own = {option for action in parser._actions for option in action.option_strings} if parser else set()
    rest, values = _options(program, row, rest, own)
    return new + (row.finish(rest, values, console) if row.finish else rest)


def _find(program: str, old: list[str]) -> tuple[Row, list[str]]:
    has_command = bool(old) and not old[0].startswith("-")
    for key, row in TABLE[program].items():
        head = key.split()
        if has_command == key[:1].isalpha():
            for at in range(1 if has_command else len(old) + 1):
                if old[at : at + len(head)] == head:
                    return row, old[at + len(head) :] + old[:at]
    named = [word for word in old[:2] if re.fullmatch("[a-z-]{1,30}", word)]
    raise Usage(f"`{' '.join([program, *named])}` has no counterpart in this version", hint=_HELP.format(program))


def _options(program: str, row: Row, old: list[str], own: set[str]) -> tuple[list[str], dict[str, str]]:
    """Translate the arguments behind a row's words; also returns the values for its ``finish``."""
    new: list[str] = []
    values: dict[str, str] = {}
    left = iter(old)
    for word in left:
        name, equals, inline = word.partition("=")
        if name not in row.options:
            if re.fullmatch(r"--?[A-Za-z][\w-]*", name) and name not in own:
                where = f"in `hivemesh {find_command(row.new.split())[0]}`" if row.new else "here"
                raise Usage(
                    f"the option {name[:40]} of {program} has no counterpart {where}", hint=_HELP.format(program)
                )
            new.append(word)
        elif isinstance(form := row.options[name], str) and "{}" not in form:
            new += form.split()
        elif (value := inline if equals else next(left, None)) is None:
            raise Usage(f"{name} needs a value")
        elif form is None:
            values[name] = value
        else:
            new += [part.replace("{}", value) for part in form.split()] if isinstance(form, str) else form(value)
    return new, values

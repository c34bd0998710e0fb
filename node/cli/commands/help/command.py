"""``help`` and ``--help``, and the suggestion for a mistyped command."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import NoReturn

from mesh.base.errors import Usage
from node.base.command_names import OLD_OPTIONS, SHOWN_AS, released_spelling, shown_spelling
from node.cli.commands.help.pages import find_page, list_pages
from node.cli.commands.help.screens import help_text, listed
from node.cli.commands.help.texts import arguments_at, children, find_command, load_texts
from node.cli.console import Console
from node.cli.parser import HELP_OPTIONS, closest, masked

COLUMNS = 80
"""Width of help without a terminal."""
COLUMNS_MAX = 100
"""Width of help on a wider terminal, because longer lines are hard to read."""
_MEANT = {
    "version": "--version",
    "start": "up",
    "list": "fleet",
    "ps": "task list",
    "nodes": "machine",
    "exec": "run",
    "ssh": "run",
    "settings": "config",
    "brain": "rule mode",
    "policy": "rule",
    "decisions": "rule log",
    "insights": "rule suggest",
    "pause": "stop",
    "approve": "allow",
}
"""Commands of other programs, with the one that does the same here."""
_SYNONYMS = (
    {"list", "ls", "ps"},
    {"remove", "rm", "delete", "revoke", "free", "release", "unset"},
    {"add", "new", "create", "start", "invite", "bind", "build"},
    {"show", "view", "get", "status", "info"},
)
"""Words for one sub-command."""
_WITH_OPERAND = {
    "task": "hivemesh task show ID",
    "inbox": "hivemesh inbox show ID",
    "claim": "hivemesh claim add PATH",
    "share": "hivemesh share add PROJECT",
}
"""The command that was probably meant if an operand follows the noun."""
_DIFFERENCES = {
    "terminal attach": "; without a name: hivemesh fleet tui",
    "share add --outsider": "; to allow only questions, and no whole documents, add --scope query",
}
"""What a command does not do as it did under its old name."""
_HEADINGS = {
    "commands": "Commands (hivemesh COMMAND --help)",
    "settings": "Settings (hivemesh config set KEY VALUE)",
    "sections": "Manual (hivemesh help PAGE)",
}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``help``."""
    parser.add_argument("words", metavar="WORD", nargs=argparse.REMAINDER, help="a page, a command, or words to search")
    parser.set_defaults(act=_help)


def print_help(words: list[str], console: Console) -> int:
    """Print the help of the command that a line names.

    Raises:
        Usage: The command is mistyped.
    """
    path, rest = find_command(words)
    _refuse_old_name(words)
    if rest and rest[0] not in HELP_OPTIONS and (not path or nearest_command(words)):
        _refuse(words)
    console.line(help_text(path, _columns(console)))
    return 0


def explain_line(words: list[str], console: Console) -> bool:
    """Handle a line that no parser takes; return True if it is only a group of commands, whose help was printed.

    Raises:
        Usage: The command is mistyped or incomplete.
    """
    path, rest = find_command(words)
    _refuse_old_name(words)
    own = [option for one in arguments_at(path) for option in one.option_strings] if path else []
    for option in {word.partition("=")[0] for word in rest}.difference(own):
        new = OLD_OPTIONS.get(option)
        if new in own:
            raise Usage(f"{path}: {option} is now {new}", hint=f"hivemesh {path} --help")
        if (path, option) == ("init", "--purge"):
            raise Usage("this command is now `self uninstall`", hint="hivemesh self uninstall --help")
    if all(name.startswith("-") for name in children(path)):
        return False
    if not path or (rest and not rest[0].startswith("-")):
        _refuse(words)
    if words != path.split() or console.as_json:
        return False
    return print_help(words, console) == 0


def nearest_command(words: list[str]) -> str:
    """Suggest the command that a mistyped line means; empty if none is near."""
    path, rest = find_command(words)
    names = [name for name in children(path) if not name.startswith("-")]
    if not rest or not names:
        return ""
    typed = rest[0].lower()
    deeper = [one for one in load_texts() if one.startswith(path) and one.endswith(f" {typed}")]
    if not path:
        old = closest(typed, (name for name in SHOWN_AS if " " not in name))
        close = _MEANT.get(typed) or next(iter(deeper), "") or closest(typed, names) or SHOWN_AS.get(old)
        return f"did you mean: hivemesh {close}" if close else ""
    same = [name for name in names if any({name, typed} <= group for group in _SYNONYMS)]
    if not same and (elsewhere := deeper or [name for name in children("") if name == typed]):
        return f"did you mean: hivemesh {elsewhere[0]}"
    close = same[0] if same else closest(typed, names)
    return f"did you mean {close}? hivemesh {path} {close} --help" if close else ""


def _refuse_old_name(words: list[str]) -> None:
    """Name today's command for an old name, also below a noun of today, as in ``lesson forget``."""
    path, rest = find_command(shown_spelling(released_spelling(words)))
    if path in ("fleet hold", "fleet release") and any(word.partition("=")[0] == "--session" for word in rest):
        raise Usage(f"{path} takes no --session", hint="hivemesh session pause ID, or: hivemesh session resume ID")
    if len(rest) < len(find_command(words)[1]):
        raise Usage(f"this command is now `{path}`", hint=f"hivemesh {path} --help{_DIFFERENCES.get(path, '')}")


def _refuse(words: list[str]) -> NoReturn:
    path, rest = find_command(words)
    typed = repr(masked(rest[0])[:40])
    hints = [nearest_command(words), _WITH_OPERAND.get(path)]
    raise Usage(
        f"{path}: {typed} is not one of its commands" if path else f"{typed} is not a command of hivemesh",
        hint="; else ".join(filter(None, hints))
        or (f"hivemesh {path} --help" if path else "list all commands: hivemesh --help"),
    )


def _columns(console: Console) -> int:
    return min(console.columns or COLUMNS, COLUMNS_MAX)


def _help(arguments: argparse.Namespace, console: Console) -> int:
    words = " ".join(arguments.words).split()
    if page := find_page("-".join(words)):
        _print_page(page, console)
        if (name := " ".join(words)) in load_texts() and console.on_terminal:
            console.note(f"for the command: hivemesh {name} --help")
        return 0
    if not find_command(words)[1]:
        return print_help(words, console)
    from node.cli.commands.help.search import search

    found = search(" ".join(words))
    if not any(found.values()):
        close = closest("-".join(words), [*children(""), *list_pages()])
        raise Usage(
            f"the help has nothing on {masked(' '.join(words))[:40]!r}",
            hint=f"did you mean: hivemesh help {close}" if close else "list the pages: hivemesh help pages",
        )
    blocks = ("\n".join(listed(_HEADINGS[kind], rows, _columns(console))) for kind, rows in found.items() if rows)
    result = {kind: [{"name": name, "about": about} for name, about in rows] for kind, rows in found.items()}
    return console.show_line(result, "\n\n".join(blocks))


def _print_page(page: Path, console: Console) -> None:
    """Print a page: laid out and with the user's pager on a terminal, and else as Markdown."""
    text = page.read_text("utf-8").rstrip("\n")
    if console.on_terminal:
        from node.cli.commands.help.markdown import render

        commands = {path.resolve(): f"hivemesh help {name}" for name, path in list_pages().items()}

        def target(link: str) -> str:
            return link if "://" in link else commands.get((page.parent / link.partition("#")[0]).resolve(), "")

        text = render(text, _columns(console), target)
    if console.on_terminal and sys.stdin.isatty():
        from pydoc import pager

        pager(text + "\n")
    else:
        console.line(text)

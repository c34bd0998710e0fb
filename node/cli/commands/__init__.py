"""One file or folder for each command of ``hivemesh --help``, and the way from a command line to its handler.

Parsers have the released spellings; ``node.base.command_names`` leads to them from those of the help.
"""

from __future__ import annotations

import importlib

from mesh.base.errors import Usage
from node.base.command_names import RELEASED_AS, released_spelling, shown_spelling
from node.cli.parser import ArgumentParser, GlobalOptions

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

COMMANDS = {
    "up": "commands.up",
    "join": "commands.join",
    "invite": "commands.invite",
    "pair": "commands.machine.pair",
    "fleet": "commands.fleet.command",
    "run": "commands.run.command",
    "delegate": "commands.delegate",
    "job": "commands.job.command",
    "inbox": "commands.inbox.command",
    "doctor": "commands.doctor.command",
    "init": "commands.init.command",
    "down": "commands.down",
    "status": "commands.status",
    "service": "commands.self.service",
    "config": "commands.config.command",
    "discover": "commands.machine.command",
    "connect": "commands.machine.connect",
    "pipe": "commands.pipe",
    "peers": "commands.machine.command",
    "cluster": "commands.machine.cluster",
    "leave": "commands.machine.remove_leave",
    "expel": "commands.machine.remove_leave",
    "mesh": "commands.machine.command",
    "session": "commands.session.command",
    "record": "commands.session.record.command",
    "skills": "commands.lesson.skills",
    "tui": "tui.command",
    "terminal list": "commands.terminal.list",
    "new": "commands.terminal.new",
    "attach": "commands.terminal.attach",
    "open": "commands.open",
    "type": "commands.terminal.type",
    "screen": "commands.terminal.screen",
    "put": "commands.terminal.put",
    "rename": "commands.terminal.rename_kill_remove",
    "restart": "commands.terminal.rename_kill_remove",
    "kill": "commands.terminal.rename_kill_remove",
    "rm": "commands.terminal.rename_kill_remove",
    "worktrees": "commands.terminal.worktrees",
    "move": "commands.session.move",
    "undo": "commands.undo",
    "claim": "commands.claim.command",
    "events": "commands.self.events",
    "show": "commands.show",
    "stop": "commands.stop",
    "tasks": "commands.task",
    "task": "commands.task",
    "logs": "commands.logs",
    "diff": "commands.diff",
    "apply": "commands.apply",
    "wait": "commands.wait",
    "say": "commands.say.command",
    "cancel": "commands.task",
    "retry": "commands.task",
    "answer": "commands.inbox.answer",
    "allow": "commands.allow",
    "deny": "commands.deny",
    "jobs": "commands.job.command",
    "goal": "commands.job.command",
    "goals": "commands.job.command",
    "spend": "commands.spend.command",
    "hold": "commands.fleet.hold",
    "drain": "commands.fleet.hold",
    "undrain": "commands.fleet.hold",
    "report": "commands.fleet.report",
    "profile": "commands.job.profile",
    "models": "commands.job.models",
    "idle": "commands.job.idle",
    "dashboard": "commands.dashboard.command",
    "phone": "commands.dashboard.phone",
    "update": "commands.machine.update",
    "backup": "commands.self.backup_restore",
    "restore": "commands.self.backup_restore",
    "debug": "commands.self.debug",
    "metrics": "commands.self.metrics",
    "rules": "commands.rule.command",
    "gate": "commands.rule.arguments",
    "stats": "commands.rule.stats",
    "notify": "commands.rule.notices",
    "import": "commands.self.imports.command",
    "claudectl": "compat.commands",
    "anthrex": "compat.commands",
    "hive": "commands.lesson.command",
    "lessons": "commands.lesson.list_add_remove",
    "access": "commands.share.outsider",
    "query": "commands.share.index.command",
    "share": "commands.share.command",
    "unshare": "commands.share.command",
    "project": "commands.rule.assign",
    "role": "commands.mail.role",
    "send": "commands.mail.command",
    "mail": "commands.mail.command",
    "mcp": "commands.mcp",
    "slash": "commands.slash",
    "hook": "commands.hook",
    "demo": "commands.demo.command",
    "completion": "commands.self.completion",
    "help": "commands.help.command",
    "inbox dismiss": "commands.inbox.results",
    "machine trust": "commands.machine.trust",
    "hive memory": "commands.lesson.memory",
    "task files": "commands.task_files",
    "self disk": "commands.self.disk",
    "self uninstall": "commands.self.uninstall",
    "spend limit": "commands.spend.limit",
    "session pause": "commands.session.pause_resume",
    "session resume": "commands.session.pause_resume",
}
"""Every command that has a parser, with its module in ``node.cli``."""
FIRST_WORDS = frozenset(name.partition(" ")[0] for name in (*COMMANDS, *RELEASED_AS))
DEFAULT_SUBCOMMANDS = {
    **dict.fromkeys(("machine", "session", "job", "terminal", "rule", "lesson", "lesson share", "config"), "list"),
    **dict.fromkeys(("goal", "lessons"), "list"),
    **dict.fromkeys(("job profile", "profile", "gate"), "status"),
    **dict.fromkeys(("rule stats", "stats"), "impact"),
    "rule mode": "show",
}
"""Sub-commands that run when none is named, also with options."""
WITH_OPERAND = ("task", "inbox", "share", "claim")
"""Nouns whose released form has an operand where the sub-command stands."""
_SHARE_OPTIONS = ("--with", "--watch", "--see", "--name")


def command_parser(name: str) -> ArgumentParser:
    """Import the module of a key of ``COMMANDS``, and return the parser of its arguments."""
    parser = ArgumentParser(f"hivemesh {name}")
    parser.set_defaults(is_old_spelling=False)
    importlib.import_module(f"node.cli.{COMMANDS[name]}").register(name, parser)
    return parser


def split_command(words: list[str]) -> tuple[str, list[str]]:
    """Split a line in released spelling into its key of ``COMMANDS``, which is empty if it has none, and the rest."""
    for count in (2, 1):
        if (name := " ".join(words[:count])) in COMMANDS and name.split() == words[:count]:
            return name, words[count:]
    return "", words


def may_be_operand(given: GlobalOptions) -> bool:
    """Check whether the second word is a sub-command today, and was an id or a path in a complete released line."""
    noun, word, *rest = *given.head, "-"
    if f"{noun} {word}" not in RELEASED_AS:
        return False
    is_alone = not given.tail and rest in (["-"], ["--watch", "-"] if noun == "inbox" else None)
    return noun == "claim" or (noun in ("task", "inbox") and is_alone)


def parse_line(given: GlobalOptions, *, as_operand: bool = False) -> argparse.Namespace:
    """Parse a command line of any spelling, and leave the released one in ``given.head``.

    The result's ``is_old_spelling`` tells a handler to keep a behaviour of version 0.2.0 that the help's name lacks.

    Args:
        given: The line.
        as_operand: Its second word is an id or a path, although a sub-command has that name.

    Raises:
        Usage: The line is no command, or its arguments do not fit.
    """
    is_old_spelling = shown_spelling(given.head) != given.head
    if not as_operand and not _is_released_line(given):
        given.head = released_spelling(_completed(given))
    name, rest = split_command(["tui"] if given.head == ["attach"] and not given.tail else given.head)
    if not name:
        raise Usage("a command is missing", hint="hivemesh --help")
    if name not in ("run", "new") and given.tail is not None:
        rest = [*rest, "--", *given.tail]
    found, unknown = command_parser(name).parse_known_args(rest)
    if unknown and (given.tail is not None or not getattr(found, "bare", None)):
        found.subparser.refuse_unknown(unknown)
    found.tail, found.command_line, found.parser_of = given.tail, given.words, command_parser
    found.is_old_spelling = is_old_spelling
    return found


def _is_released_line(given: GlobalOptions) -> bool:
    """Check for ``share PROJECT --with PERSON`` and ``claim PATH``, whose one operand can be any word."""
    if given.head[0] not in ("share", "claim"):
        return False
    options, operands, words = set(), list(given.tail or ()), iter(given.head[1:])
    for word in words:
        if not word.startswith("--"):
            operands.append(word)
            continue
        options.add(word.partition("=")[0])
        if "=" not in word:
            next(words, None)  # Each released option of the two has a value.
    if given.head[0] == "claim":
        return operands == ["add"]
    return len(operands) == 1 and bool(options) and options.issubset(_SHARE_OPTIONS)


def _completed(given: GlobalOptions) -> list[str]:
    """Add what a line leaves out."""
    words = given.head
    count = next((at for at, word in enumerate(words) if word.startswith("--")), len(words))
    # `task` without options is a released line, which shows the newest task.
    if words[:count] in (["share"], ["task"]) and words != ["task"] and not given.tail:
        return [words[0], "list", *words[1:]]
    if words[:2] == ["claim", "add"] and words[2:3] in (["list"], ["free"], ["keeper"]):
        return [*words[:2], f"./{words[2]}", *words[3:]]
    default = DEFAULT_SUBCOMMANDS.get(" ".join(words[:count]))
    return [*words[:count], default, *words[count:]] if default else words

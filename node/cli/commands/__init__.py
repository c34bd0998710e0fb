"""One file or folder for each command of ``hivemesh --help``, and the way from a command line to its handler."""

from __future__ import annotations

import importlib
from argparse import SUPPRESS, Namespace
from itertools import takewhile

from mesh.base.errors import Usage
from node.cli.parser import ArgumentParser

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

COMMANDS = {
    "fleet": "fleet.command",
    "fleet list": "fleet.command",
    "fleet report": "fleet.report",
    "fleet hold": "fleet.hold",
    "fleet release": "fleet.hold:declare_release",
    "fleet holds": "fleet.hold:declare_holds",
    "fleet tui": ".tui.command",
    "inbox": "inbox.command",
    "inbox list": "inbox.command",
    "inbox show": "inbox.command:declare_show",
    "inbox answer": "inbox.answer",
    "inbox dismiss": "inbox.results",
    "spend": "spend.command",
    "spend limit": "spend.limit",
    "dashboard": "dashboard.command",
    "dashboard phone": "dashboard.phone",
    "run": "run.command",
    "delegate": "delegate",
    "show": "show",
    "logs": "logs",
    "say": "say.command",
    "allow": "allow",
    "deny": "deny",
    "stop": "stop",
    "wait": "wait",
    "open": "open",
    "diff": "diff",
    "apply": "apply",
    "undo": "undo",
    "machine": "machine.command",
    "machine show": "show",
    "machine invite": "invite:declare_new",
    "machine join": "join",
    "machine pair": "machine.pair",
    "machine trust": "machine.trust",
    "machine connect": "machine.connect",
    "machine update": "machine.update",
    "machine remove": "machine.remove_leave",
    "machine leave": "machine.remove_leave:declare_leave",
    "machine cluster": "machine.cluster",
    "machine key": "machine.command:declare_key",
    "session": "session.command",
    "session list": "fleet.command",
    "session pause": "session.pause_resume",
    "session resume": "session.pause_resume:declare_resume",
    "session move": "session.move",
    "session record": "session.record.command",
    "task": "task.command",
    "task files": "task.files",
    "job": "job.command",
    "job list": "job.command:declare_list",
    "job start --file": "job.command:declare_file",
    "job start --single": "job.command:declare_single",
    "job cancel --finish": "job.command:declare_finish",
    "job logs": "logs:declare_for_job",
    "job profile": "job.profile",
    "job models": "job.models",
    "job idle": "job.idle",
    "terminal": "terminal.rename_kill_remove",
    "terminal list": "terminal.list",
    "terminal new": "terminal.new",
    "terminal attach": "terminal.attach",
    "terminal type": "terminal.type",
    "terminal screen": "terminal.screen",
    "terminal put": "terminal.put",
    "terminal worktrees": "terminal.worktrees",
    "rule": "rule.command",
    "rule list --accepted": "rule.accepted",
    "rule remove --accepted": "rule.accepted:declare_remove",
    "rule test": "rule.test",
    "rule test --lessons": "lesson.show_mute:declare_advise",
    "rule test --notices": "rule.notices",
    "rule assign": "rule.assign",
    "rule mode": "rule.mode",
    "rule suggest": "rule.suggest",
    "rule suggest --starter": "rule.accepted:declare_starter",
    "rule log": "rule.log",
    "rule review": "rule.review",
    "rule drill": "rule.drill",
    "rule stats": "rule.stats",
    "lesson": "lesson.command",
    "lesson list --prompt": "lesson.list_prompt",
    "lesson add --evidence": "lesson.add_evidence",
    "lesson status --counts": "lesson.list_add_remove:declare_counts",
    "lesson share": "lesson.share",
    "lesson memory": "lesson.memory",
    "lesson skills": "lesson.skills",
    "mail": "mail.command",
    "mail list": "mail.command:declare_list",
    "mail list --sent": "mail.command:declare_sent",
    "mail send": "mail.command:declare_send",
    "mail role": "mail.role",
    "mail stats": "mail.stats",
    "claim": "claim.command",
    "share": "share.outsider",
    "share list": "share.command:declare_list",
    "share list --outsider": "share.outsider:declare_list",
    "share add": "share.command",
    "share add --outsider": "share.outsider:declare_add",
    "share remove": "share.command:declare_remove",
    "share remove --outsider": "share.outsider:declare_remove",
    "share index": "share.index.command",
    "config": "config.command",
    "self up": "up",
    "self down": "down",
    "self status": "status",
    "self service": "self.service",
    "self events": "self.events",
    "self metrics": "self.metrics",
    "self disk": "self.disk",
    "self backup": "self.backup_restore",
    "self restore": "self.backup_restore:declare_restore",
    "self debug": "self.debug",
    "self import": "self.imports.command",
    "self completion": "self.completion",
    "self uninstall": "self.uninstall",
    "init": "init.command",
    "up": "up",
    "down": "down",
    "status": "status",
    "invite": "invite",
    "join": "join",
    "doctor": "doctor.command",
    "demo": "demo.command",
    "help": "help.command",
    "mcp": "mcp",
    "slash": "slash",
    "pipe": "pipe",
    "hook": "hook",
    "claudectl": ".compat.commands",
    "anthrex": ".compat.commands",
}
"""Commands of the help, each with the module and the function, by default ``register``, that declares it. That function
also declares the sub-commands which are not listed. An option in a name can stand anywhere in the line.
"""
FIRST_WORDS = frozenset(name.partition(" ")[0] for name in COMMANDS)
_LISTS = ("machine", "session", "task", "job", "terminal", "rule", "lesson", "lesson share", "claim", "share", "config")
DEFAULT_SUBCOMMANDS = dict.fromkeys(_LISTS, "list") | {
    "job profile": "status",
    "rule stats": "impact",
    "rule mode": "show",
}
"""Sub-commands that run when none is named, also with options."""


def command_parser(name: str) -> ArgumentParser:
    """Import the module of a key of ``COMMANDS``, and return the parser of its arguments."""
    parser = ArgumentParser(f"hivemesh {name}")
    if "--" in name and name != "job start --file":  # That option has a value, so its module declares it.
        parser.add_argument(name.split()[-1], action="store_true", dest="variant", help=SUPPRESS)
    module, _, function = COMMANDS[name].partition(":")
    getattr(importlib.import_module(f".{module}", __name__), function or "register")(parser)
    return parser


def split_command(words: Sequence[str]) -> tuple[str, list[str]]:
    """Split a line into its key of ``COMMANDS``, which is empty if it has none, and the arguments of that parser."""
    for count in (2, 1):
        name, rest = " ".join(words[:count]), list(words[count:])
        if name.split() != list(words[:count]):
            continue  # A quoted text is one word.
        for word in takewhile("--".__ne__, rest):
            option = word.partition("=")[0]
            if option.startswith("--") and f"{name} {option}" in COMMANDS:
                return f"{name} {option}", rest
        if name in COMMANDS:
            return name, rest
    return "", list(words)


def parse_words(words: list[str], tail: list[str] | None = None) -> Namespace:
    """Parse a command line without global options; ``tail`` is what follows a bare ``--``.

    Raises:
        Usage: The line is no command, or its arguments do not fit.
    """
    count = next((at for at, word in enumerate(words) if word.startswith("--")), len(words))
    if default := DEFAULT_SUBCOMMANDS.get(" ".join(words[:count])):
        words = [*words[:count], default, *words[count:]]
    elif words[:1] == ["completion"] and tail is not None:
        words = ["self", *words]  # Installed completion scripts call this.
    name, rest = split_command(words)
    if not name:
        raise Usage("a command is missing", hint="hivemesh --help")
    if name not in ("run", "terminal new") and tail is not None:
        rest = [*rest, "--", *tail]
    found, unknown = command_parser(name).parse_known_args(rest)
    if unknown and (tail is not None or not getattr(found, "bare", None)):
        found.subparser.refuse_unknown(unknown)
    found.tail, found.command_line, found.parse = tail, words, parse_words
    return found

"""An operation has the name of its command, and the source does not use the names that commands had."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

from node.app import FEATURES
from node.base.command_names import SHOWN_AS
from node.cli.commands.help.texts import all_texts
from node.hooks.mcp import tools

ROOT = Path(__file__).parents[2]
OPERATIONS = {str(operation.name): operation for feature in FEATURES for operation in feature.operations}
COMMANDS = set(all_texts())
OLD_COMMANDS = SHOWN_AS.keys() - COMMANDS

OF_ANY_VERSION = {
    "access.list", "backup", "cancel", "debug.bundle", "doctor", "doctor.accept_restore", "down", "fleet", "hive.learn",
    "hive.lessons", "hold.on", "inbox", "inbox.hooks", "invite.list", "job.list", "job.order", "job.show", "leave",
    "mail.read", "mail.send", "mesh.show", "pair.introduce", "peers", "pipe", "pipe.join", "session.show", "status",
    "task", "tasks", "terminal.close_all", "terminal.kill", "trust.gaps", "update",
}  # fmt: skip
"""Called by the commands of ``UNCHECKED`` or in an update, so on a node of another version. They keep their names."""
OF_AGENTS = {*tools.OPERATIONS, "run.machines"}
"""Called by the tool server of an agent, which keeps running across an update. They keep their names too."""
WITHOUT_COMMAND = {"input", "output.wait", "projects", "quota", "ready", "topology", "workers"}

KNOW_OLD_NAMES = ("node/base/command_names.py", "node/migrations/", "node/cli/compat/")
"""The table, the readers of what earlier versions stored, and the command lines of other programs."""
IMPORT_OLD_NAMES = {
    "node/cli/commands/help/command.py": "the hint for a typed old name",
    "node/cli/commands/rule/command.py": "the hint for a rule with an old name",
    "node/hooks/gate/decide.py": "stored rules",
}
STORED = {"backup", "move", "restore", "rm", "service"}
"""Follow ``hivemesh`` in files, headers and reflogs that released versions wrote too."""


@cache
def sources() -> dict[str, str]:
    paths = (path for package in ("mesh", "node", "hive", "query") for path in (ROOT / package).rglob("*.py"))
    texts = {str(path.relative_to(ROOT)): path.read_text() for path in paths}
    return {path: text for path, text in texts.items() if not path.startswith(KNOW_OLD_NAMES)}


def command_of(words: list[str]) -> str:
    """Return the longest command, old or of today, with which the words begin."""
    starts = (" ".join(words[:count]) for count in range(len(words), 0, -1))
    return next((start for start in starts if start in COMMANDS or start in OLD_COMMANDS), "")


def test_an_operation_begins_with_the_words_of_its_command() -> None:
    names = OPERATIONS.keys() - OF_ANY_VERSION - OF_AGENTS - WITHOUT_COMMAND
    assert not {name for name in names if command_of(re.split("[._]", name)) not in COMMANDS}


def test_what_other_versions_call_is_still_there() -> None:
    assert not (OF_ANY_VERSION | OF_AGENTS | WITHOUT_COMMAND) - OPERATIONS.keys()


def test_a_refusal_names_no_old_command() -> None:
    checked = [operation for operation in OPERATIONS.values() if operation.agents == "refused" or operation.person_only]
    shown = {operation.command or str(operation.name).replace(".", " ") for operation in checked}
    assert not {text for text in shown if command_of(text.split()) in OLD_COMMANDS}


def test_each_name_that_is_called_is_declared() -> None:
    called = re.compile(r"""(?:console\.call\(|client\.call\(|request\.call\(|pass_on\(|handlers\[)\s*"([a-z_.]+)\"""")
    names = {name for text in sources().values() for name in called.findall(text)}
    assert len(names) > 100
    assert not names - OPERATIONS.keys()


def test_only_rules_and_the_hint_read_the_old_names() -> None:
    imported = re.compile(r"from node\.base\.command_names import (?!GLOBAL_OPTIONS\s)")
    assert {path for path, text in sources().items() if imported.search(text)} == IMPORT_OLD_NAMES.keys()


def test_no_text_has_an_old_command() -> None:
    """A single quoted word is left out, since it may be a field or a module; so is the shell's ``rm``."""
    after_program = re.compile(r"hivemesh ([a-z][a-z-]*(?: [a-z-]+)*)")
    quoted = re.compile(r"`(?<![\w.]`)(?<![\w.]``)(?!rm )([a-z][a-z-]*(?: [a-z-]+)+)[ `]")
    found = set()
    for path, text in sources().items():
        commands = {command_of(line.split()) for line in after_program.findall(text)} - STORED
        commands |= {command_of(line.split()) for line in quoted.findall(text)}
        found |= {(path, command) for command in commands & OLD_COMMANDS}
    assert not found

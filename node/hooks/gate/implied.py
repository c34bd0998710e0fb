"""The calls that a call stands for, as far as ``deny`` and ``ask`` lines are concerned.

An unknown tool with a field ``command`` probably runs it, and ``git show HEAD:.env`` prints a file. That is enough to
apply a line that a person wrote, but not to raise a question of the danger table, nor to allow anything.
"""

from __future__ import annotations

import os

from hive.shell.invocation import Invocation, joined
from node.hooks.gate.call import PRINTERS, Call, texts_in

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from typing import Any

COMMANDS_MAX = 64
"""Command fields of one call; a call with more is not understood."""
VALUES_MAX = 20_000
"""Values in the input of an unknown tool, at any depth; a call with more is not understood."""
_PATH_CHARS_MAX = 4096
_COMMAND_FIELDS = ("command", "cmd", "commandline", "cmdline")
_PATH_FIELDS = ("path", "file", "filename", "dir", "directory", "directories", "folder", "source", "src")
_TARGET_FIELDS = ("destination", "dest", "dst", "target")
_FOLDER_FIELDS = ("cwd", "workdir", "workingdir", "workingdirectory")
_CHANGES = (
    "write", "edit", "create", "delete", "remove", "move", "rename", "replace", "insert", "append", "patch", "update",
    "save",
)  # fmt: skip
"""Words in the name of a tool that changes the files that it names."""
_GIT_LISTS = ("--stat", "--numstat", "--shortstat", "--name-only", "--name-status", "--quiet")


class TooLarge(Exception):
    """A tool's input exceeds the limits above."""


def implied_calls(call: Call, own_home: str) -> list[Call]:
    """List the calls of known tools that a call stands for; raises TooLarge."""
    inputs: list[tuple[str, dict[str, Any]]] = []
    for tool, fields, folder in call.unknown_tools:
        inputs += _inputs_of(tool, fields, folder, call.tree.top)
    calls = [Call(call.cwd, tool, fields, own_home, call.agent_paths) for tool, fields in inputs]
    for at, inner in enumerate(calls):
        if inner.may_have_unknown_wrapper():
            from node.hooks.gate.guessed import with_guessed

            calls[at] = with_guessed(inner)
    commands = [command for inner in (call, *calls) for command in inner.commands if command.program in PRINTERS]
    if printed := [path for command in commands for path in _printed_files(command, call)]:
        calls.append(Call(call.cwd, "Read", {"paths": printed}, own_home, call.agent_paths))
    for inner in calls:
        inner.tools |= call.tools
    return calls


def _inputs_of(tool: str, fields: Mapping[str, Any], folder: str, top: str) -> list[tuple[str, dict[str, Any]]]:
    """Translate an unknown tool's input into those of ``Bash``, ``Read`` and ``Edit``."""
    inputs: list[tuple[str, dict[str, Any]]] = []
    paths: list[str] = []
    for table in _tables(fields):
        named = {name.lower().replace("_", "").replace("-", ""): value for name, value in table.items()}
        given = next((named[name] for name in _FOLDER_FIELDS if isinstance(named.get(name), str)), "")
        start = joined(folder, given)
        for name, value in named.items():
            if name.removesuffix("s").endswith(_COMMAND_FIELDS):
                inputs += [("Bash", {"command": line, "workdir": start}) for line in _lines(name, value, named)]
                continue
            is_path = name.endswith(_PATH_FIELDS) or name.removesuffix("s").endswith((*_PATH_FIELDS, *_TARGET_FIELDS))
            for text in texts_in(value):
                if (is_path or text.startswith("file://")) and len(text) <= _PATH_CHARS_MAX and "\n" not in text:
                    paths += _spellings(text, start, top)
    if len(inputs) > COMMANDS_MAX:
        raise TooLarge
    if paths:
        inputs.append(("Read", {"paths": paths}))
    if paths and any(word in tool.rpartition("__")[2].lower() for word in _CHANGES):
        inputs.append(("Edit", {"paths": paths}))
    return inputs


def _tables(fields: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the objects in a JSON value, at any depth."""
    waiting: list[Any] = [fields]
    count = 0
    while waiting:
        value = waiting.pop()
        if isinstance(value, dict):
            yield value
            value = list(value.values())
        if isinstance(value, list):
            count += len(value)
            if count > VALUES_MAX:
                raise TooLarge
            waiting += value


def _lines(name: str, value: object, table: Mapping[str, Any]) -> list[str]:
    """Read a command field: a line, several lines, or the words of one; its arguments may be in a field beside it."""
    texts = texts_in(value)
    if name.endswith("s") or not texts:
        return texts
    line = _quoted(texts) if isinstance(value, list) else texts[0]
    arguments = table.get("args") or table.get("arguments")
    if isinstance(arguments, list):
        arguments = _quoted(texts_in(arguments))
    return [f"{line} {arguments}" if isinstance(arguments, str) else line]


def _quoted(words: list[str]) -> str:
    return " ".join("'" + word.replace("'", "'\\''") + "'" for word in words)  # `shlex` is slow to import.


def _spellings(path: str, folder: str, top: str) -> list[str]:
    """Make a path absolute. A server may count from the top of the project, whatever the session's folder is."""
    if path.startswith("file://"):
        from urllib.parse import unquote

        return [unquote(path.removeprefix("file://").removeprefix("localhost"))]
    if path.startswith(("/", "~")):
        return [path]
    return [] if "://" in path else list(dict.fromkeys(joined(base, path) for base in (folder, top)))


def _printed_files(command: Invocation, call: Call) -> list[str]:
    """List the files whose content a command of PRINTERS shows."""
    given = command.arguments
    operands = given.operands
    paths = []
    if command.program == "git":
        subcommand, *operands = operands or [""]
        has_patch = given.has("-p", "--patch")
        if subcommand == "log" and not has_patch:
            return []
        if subcommand not in PRINTERS["git"] or (given.has(*_GIT_LISTS) and not has_patch):
            return []
        if subcommand == "grep":
            operands = operands[1:]
        top = call.finder.nearest(command.folder).top
        for name in (operand.rpartition(":")[2] for operand in operands if ":" in operand):
            paths.append(joined(command.folder if name.startswith(("./", "../")) else top, name))
    elif PRINTERS[command.program]:
        operands = operands[1:]
    # Any other operand may be a branch or an option's value.
    named = (joined(command.folder, operand) for operand in operands)
    return paths + [path for path in named if "*" in path or os.path.lexists(path)]

"""Splits a command line, as the gate parses it, into the commands that a person's answer is about, each with its
pattern.

The learner counts answers by these patterns, and the gate matches a line with ``plain=yes`` by the same function. So an
accepted line covers exactly the calls that would have counted for it.
"""

from __future__ import annotations

import functools
import re
import shlex
from typing import NamedTuple

from hive.shell.command_pattern import is_sensitive
from hive.shell.file_arguments import DELETES_TREE, WRITES, file_uses
from hive.shell.invocation import DATABASE_CLIENTS, SHELLS, Invocation
from hive.shell.placeholders import is_unknown
from hive.shell.plain_arguments import below, is_plain_path, kept_options
from hive.shell.plain_programs import NEVER_ALLOWED, PROMPTS, READERS, RUNNERS, VARIABLES, WORKERS
from hive.shell.programs import FOLDERS
from hive.shell.shell import read_line_untrusted
from hive.shell.wrappers import code_of

PARTS_MAX = 8
"""Commands of a line that are learned one by one; a line with more is learned as a whole."""
GLUE, READER, WORKER, OTHER = range(4)
"""Ranks of a part, by how likely it is the cause of a no. ``GLUE`` is ``cd``, ``echo`` or a filter in a pipe."""
HOME = "/~"
"""Stands for the home folder, which a redacted text calls ``~``."""
_UNKNOWN_FOLDER = "/~project"
_TOOL_FOLDERS = (*FOLDERS, "./.venv/bin/", "node_modules/.bin/", "./node_modules/.bin/")
_ACTIVATION = ([".venv/bin/activate"], ["venv/bin/activate"])


class Part(NamedTuple):
    """One command of a line, with the wrappers that change its effect.

    Attributes:
        words: Assignments, wrappers, program and arguments.
        pattern: The words that do not vary, then ``*`` if plain arguments may follow.
        rank: From ``GLUE`` to ``OTHER``.
        alone: It means the same without the rest of its line: no redirection, no piped input that it acts on, no
            foreign folder.
        allowable: A learned line may allow it.
    """

    words: tuple[str, ...]
    pattern: tuple[str, ...]
    rank: int
    alone: bool
    allowable: bool


def absolute(folder: str) -> str:
    """Turn a redacted folder, which may be empty, into an absolute one."""
    return ("/" + folder if folder.startswith("~") else folder).rstrip("/") or _UNKNOWN_FOLDER


def parts_of(line: str, folder: str = "", top: str = "") -> list[Part]:
    """Split a redacted line that ran in a folder of a work tree; empty if it is not understood or has too many
    commands.
    """
    reading = read_line_untrusted(line, absolute(folder), {"HOME": HOME})
    outermost = dict.fromkeys(unwrapped(command) for command in reading.invocations if command.has_effect)
    if reading.problem or len(outermost) > PARTS_MAX:
        return []
    parts = [part_of(command, reading.invocations, absolute(top or folder)) for command in outermost]
    is_spread = not reading.literal or any(command.wraps and not _is_simple_wrapper(command) for command in outermost)
    return [part._replace(alone=False, allowable=False) for part in parts] if is_spread else parts


def unwrapped(command: Invocation) -> Invocation:
    """Return the outermost wrapper of a command that has an effect of its own, or the command."""
    found = command
    while command.wrapper is not None:
        command = command.wrapper
        found = command if command.has_effect else found
    return found


def part_of(command: Invocation, line: list[Invocation], top: str) -> Part:
    """Describe a result of :func:`unwrapped`; ``line`` has all commands of its line."""
    chain = [other for other in line if unwrapped(other) is command]
    words = (*command.assignments, *command.words)
    inner = chain[-1]
    alone = (
        is_plain_path(below(command.folder, "/", top))
        and not command.reads
        and not command.writes
        and bool(command.words)
    )
    if command.program == "cd":
        target = below(words[1], command.folder, top) if len(words) == 2 and words[0] == "cd" else None
        if alone and is_plain_path(target) and not command.globs:
            return Part(("cd", target or "."), ("cd", target or "."), GLUE, True, True)
        return Part(words, words, OTHER, False, False)
    wrapped = all(_is_simple_wrapper(outer) and outer.words[-len(inner.words) :] == inner.words for outer in chain[:-1])
    settings = (setting.partition("=") for setting in inner.assignments)
    tame = wrapped and not inner.wraps and not (command.globs and inner.wrapper) and not any(map(is_unknown, words))
    tame = tame and all(
        name in VARIABLES and is_plain_path(below(value, command.folder, top)) for name, _, value in settings
    )
    found = _generalised(inner, top) if tame else None
    if found is None:
        alone = alone and command.stdin is None
        return Part(words, words, OTHER, alone, alone and tame and not command.globs and _is_fixed(inner, top))
    pattern, rank = found
    alone = alone and (command.stdin is None or rank <= READER)
    return Part(words, (*words[: -len(inner.words)], *pattern), OTHER if command.writes else rank, alone, alone)


def pattern_text(pattern: tuple[str, ...]) -> str:
    """Write a pattern as a rule's ``command=`` takes it."""
    words = (word[1:] if (word + "/").startswith(HOME + "/") else word for word in pattern)
    return " ".join(word if re.fullmatch(r"[\w*~^@%+=:,./-]+", word) else shlex.quote(word) for word in words)


@functools.lru_cache(maxsize=1024)
def is_listed(pattern: str) -> bool:
    """Return whether a pattern with a last ``*`` is one that :func:`part_of` derives."""
    if not re.fullmatch(r"(?:[\w=./-]++ ){1,10}\*", pattern):
        return False
    parts = parts_of(pattern.removesuffix(" *"))
    return len(parts) == 1 and parts[0].allowable and " ".join(parts[0].pattern) == pattern


def _name(command: Invocation) -> str:
    """Return the program's name, or nothing if its folder is not one where the expected program lies."""
    folder, slash, name = "".join(command.words[:1]).rpartition("/")
    return name if folder + slash in _TOOL_FOLDERS else ""


def _is_simple_wrapper(command: Invocation) -> bool:
    if command.transparent:
        return command.program not in SHELLS
    if _name(command) == "env":
        return not command.words[1].startswith("-")
    runner = next((size for size in (1, 2) if " ".join([_name(command), *command.words[1:size]]) in RUNNERS), 0)
    return bool(runner) and not "".join(command.words[runner : runner + 1]).startswith("-")


def _generalised(command: Invocation, top: str) -> tuple[list[str], int] | None:
    words = command.words
    if words[:2] == ["git", "--no-pager"]:
        words = ["git", *words[2:]]
    for size in (3, 2, 1):
        head = " ".join([_name(command), *words[1:size]])
        row = READERS.get(head, WORKERS.get(head))
        if row is not None and head.count(" ") == size - 1 and len(words) >= size and " " not in "".join(words[:size]):
            # git's own globs match hidden files too
            if command.globs and (head in WORKERS or command.program == "git"):
                return None
            kept = kept_options(row, words[size:], command.folder, top, command.globs)
            rank = (
                WORKER if head in WORKERS else GLUE if command.stdin is not None or head in ("echo", "true") else READER
            )
            return None if kept is None else ([*words[:size], *kept, *(["*"] if row else [])], rank)
    return None


def _is_fixed(command: Invocation, top: str) -> bool:
    """Check that a command which is learned word for word takes no code from elsewhere, and touches only plain files of
    the work tree.
    """
    given, words = command.arguments, command.words
    if words[0] in ("source", "."):
        return words[1:] in _ACTIVATION
    if command.program in NEVER_ALLOWED or " ".join([command.program, *given.operands[:1]]) in NEVER_ALLOWED:
        return False
    if given.global_options.keys() - {"--no-pager"} or _takes_code(command):
        return False
    for word in words[bool(_name(command)) :]:
        is_outside = re.search(r"(?:^-\w+|^|[=@,\s]|:(?!//)|file:)[/~]|(?<!\.)\.\.(?:/|$)", word)
        if is_outside or "*" in word or is_sensitive(word) or not word.isprintable() or not word.strip(";&|<>"):
            return False
    uses = file_uses(command, lambda _: False)
    return all(is_plain_path(below(path, "/", top), written=use != DELETES_TREE) for use, path in uses if use >= WRITES)


def _takes_code(command: Invocation) -> bool:
    """Check for code in the arguments, and for a prompt, at which Codex can type without a hook."""
    given = command.arguments
    if command.program in DATABASE_CLIENTS:
        return not given.has("-c", "-e") and not any(" " in word for word in given.operands)
    if command.names & {*PROMPTS, *SHELLS} and command.words[1:] not in (["--version"], ["-V"]):
        first = "".join(command.words[1:2])
        if not first or first.startswith("-") or code_of(command)[0] is not None:
            return True
    opens = {
        *SHELLS,
        *PROMPTS,
        "shell",
        "dbshell",
        "console",
        "repl",
        "pdb",
        "code",
        "-it",
        "-ti",
        "--interactive",
        "--pdb",
    }
    return command.program in ("pdb", "code", "asyncio") or any(
        word.rpartition("/")[2].rstrip("0123456789.") in opens for word in command.words[1:]
    )

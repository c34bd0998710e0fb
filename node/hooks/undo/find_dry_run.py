"""Asks ``find`` which paths a deleting ``find`` command would meet, as ``git clean --dry-run`` does for git."""

from __future__ import annotations

import os
import re

from hive.shell.invocation import Invocation
from hive.shell.placeholders import RESERVED
from node.undo.build_output import TOOL_FOLDERS, is_tool_file

SECONDS_MAX = 2.0
"""Time for all dry runs of one call."""
MANY_PATHS = 100
PATHS_MAX = 5_000
"""Paths from which those of tools are dropped, and remaining ones from which the answer is not used."""
_PLAIN = re.compile(r"[()!]|-(a|and|o|or|not|depth|prune|empty|xdev|mount|true|false|daystart|executable)")
_WITH_VALUE = re.compile(r"-(i?(name|path|wholename)|x?type|m(ax|in)depth|size|[acm](time|min)|newermt|perm|user)")
"""The words that a dry run may have. It runs outside the agent's sandbox, so none may write or start anything."""
_STARTS_COMMAND = ("-exec", "-execdir", "-ok", "-okdir")


def dry_run_words(find: Invocation) -> list[str] | None:
    """Return the arguments with which ``find`` prints each path that reaches an action; None if it cannot tell."""
    if find.globs or any(mark in word for word in (find.folder, *find.words) for mark in RESERVED):
        return None
    starts: list[str] = []
    tests: list[str] = []
    words = iter(find.words[1:])
    for word in words:
        if not tests and not word.startswith(("-", "(", "!")):
            starts.append(word)
        elif word in _STARTS_COMMAND:
            previous = ""
            for inner in words:
                if inner == ";" or (previous, inner) == ("{}", "+"):
                    break
                previous = inner
            tests.append("-print0")
        elif word == "-delete":
            tests += ["(", "-depth", "-print0", ")"]  # As with -delete, -prune has no effect then.
        elif word in ("-print", "-print0"):
            tests.append("-print0")
        elif _WITH_VALUE.fullmatch(word):
            tests += [word, next(words, "")]
        elif _PLAIN.fullmatch(word):
            tests.append(word)
        else:
            return None
    if "-print0" not in tests:
        tests = ["(", *(tests or ["-true"]), ")", "-print0"]
    return [*(starts or ["."]), *tests]


def dry_run(find: Invocation, seconds: float) -> list[str] | None:
    """List the absolute paths that a ``find`` acts on; None if they are not known."""
    import subprocess  # slow to import

    words = dry_run_words(find)
    if words is None:
        return None
    try:
        # Not the one on the PATH, which may lead into the project.
        done = subprocess.run(
            ["/usr/bin/find", *words], cwd=find.folder, capture_output=True, timeout=seconds, check=True
        )
    except (OSError, ValueError, subprocess.SubprocessError):
        return None
    names = os.fsdecode(done.stdout).split("\0")[:-1]
    if len(names) > MANY_PATHS:
        names = [name for name in names if not is_of_tool(name)]
    if len(names) > PATHS_MAX:
        return None
    return [os.path.join(find.folder, name) for name in names]


def is_of_tool(path: str) -> bool:
    """Return whether a path, or a pattern of paths, means only what a tool makes again."""
    parts = path.split("/")
    return not parts[-1].startswith(".env") and (is_tool_file(path) or not TOOL_FOLDERS.isdisjoint(parts))

"""Picks the paths, variables and ports out of the errors in a failed task's output.

They are only candidates. A hint is given where a machine finds that one of them exists and that the task lacked it.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import islice

from node.tasks.environment.services import SERVICE_PORTS

SEARCHED_BYTES = 64 << 10
"""Bytes at the end of the output that are searched; test runners print a summary after the errors."""
CLUES_MAX = 200
"""Candidates of each kind that are checked, the last ones of the output first."""
_LINE_CHARS = 1_000
_COLOUR = re.compile(r"\x1b\[[0-9;]{0,40}m")
_MISSING = re.compile(
    r"(?i)no such (file|build)|not ?found|ENOENT|(not|n't) exist|missing|no module named|not a (valid|directory|meson)"
    r"|(can ?not|can't|could ?not|couldn't|unable to|failed to) (open|find|read|load|access|stat|connect|resolve|cd)"
    r"|cannot import name"
)
_UNSET = re.compile(r"(?i)KeyError|not (set|defined|found)|unbound|undefined|required|missing|variable|must be set")
_REFUSED = re.compile(r"(?i)refused|(can ?not|can't|could ?not|couldn't|failed to) (connect|reach)|connect call failed")
_PORT = re.compile(r"(?i)(?:(?:localhost|127\.0\.0\.1|::1)[\]'\"`]?(?::|, )`?|\bport[ =:]{1,2})(\d{1,5})\b(?!\.\d)")
_QUOTED = re.compile(r"(?<!\w)['\"`‘]([^'\"`’]{1,300})['\"`’]")
_WORD = re.compile(r"[^\s'\"`‘’:,;=()<>\[\]]+")
_VARIABLE = re.compile(r"\b[A-Z][A-Z0-9_]{2,63}\b")


@dataclass(frozen=True, slots=True)
class Clues:
    """Things that the output calls missing, unset or unreachable."""

    paths: tuple[str, ...]
    variables: tuple[str, ...]
    ports: tuple[int, ...]


def find_clues_untrusted(output: bytes) -> Clues:
    """Search the end of a task's output."""
    paths: list[str] = []
    variables: list[str] = []
    ports: list[str] = []
    lines = _lines(output)
    for before, line in reversed(list(zip(["", *lines], lines, strict=False))):
        if _MISSING.search(line):
            # A bare word is a path only in the form "cat: data: No such file".
            words = [word for word in _WORD.findall(line) if "/" in word or "." in word[:-1] or f" {word}: " in line]
            paths += [*_QUOTED.findall(line), *(word.rstrip(".") for word in words)]
        if _UNSET.search(line):  # pydantic puts the name on the line before.
            variables += _VARIABLE.findall(f"{line} {before}")
        if _REFUSED.search(line):
            ports += _PORT.findall(line) or [str(port) for name, port in SERVICE_PORTS.items() if name in line.lower()]
    plain = (re.sub("^/+", "/", path) for path in paths if 0 < len(path) <= 300 and path.isprintable())
    return Clues(_first(plain), _first(variables), tuple(map(int, _first(ports))))


def lines_about_lacks(output: bytes) -> str:
    """Keep the lines at the end of a task's output that call something missing or unset."""
    return "\n".join(line for line in _lines(output) if _MISSING.search(line) or _UNSET.search(line))


def _lines(output: bytes) -> list[str]:
    return [line[:_LINE_CHARS] for line in _COLOUR.sub("", os.fsdecode(output[-SEARCHED_BYTES:])).splitlines()]


def _first(found: Iterable[str]) -> tuple[str, ...]:
    return tuple(islice(dict.fromkeys(found), CLUES_MAX))

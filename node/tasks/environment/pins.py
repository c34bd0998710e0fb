"""Reads the versions of Python and Node that a tree pins, and compares installed versions with them."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable
from dataclasses import dataclass

from node.tasks.environment.detect import parse_json, parse_toml, table, upwards
from node.tasks.environment.installers import NODE, PYTHON

_SHARED = (".tool-versions", "mise.toml", ".mise.toml")
PIN_FILES = {PYTHON: (".python-version", *_SHARED), NODE: (".nvmrc", ".node-version", "package.json", *_SHARED)}
"""Files that may pin a language, the decisive one first."""
_NAMES = {PYTHON: ("python",), NODE: ("node", "nodejs")}
_NUMBERS = re.compile(
    r"(?:v|c?python[-@]?)?(\d{1,4}(?:\.\d{1,4}){0,2})(?:\.[x*])*(?:/envs/.*|-(?:linux|macos)-.*)?", re.ASCII
)
_ANY_VERSION = ("system", "node", "stable", "latest", "current", "default")
_TOML_CHARS_MAX = 16 << 10
_LTS = re.compile(r"lts(?:[/-](\*|[a-z]{1,20}))?")


@dataclass(frozen=True, slots=True)
class Pin:
    """Version that a tree asks for.

    Attributes:
        version: First numbers of the version, such as ``3.12``; or ``lts/`` and a code name or ``*``; or another name,
            such as ``pypy3.10``, which no installed version fits.
        file: Path of the file that says so.
    """

    version: str
    file: str

    def fit(self, version: str, lts: str = "") -> int:
        """Rate an installed version: 2 if it is the pinned one, 1 if it is of the same series, else 0.

        Args:
            version: Its numbers.
            lts: Code name of a Node release with long-term support.
        """
        if self.version.startswith("lts/"):
            return 2 * (bool(lts) and self.version[4:] in ("*", lts.lower()))
        wanted, has = self.version.split("."), version.split(".")
        if not all(map(str.isdecimal, wanted)):
            return 0
        series = 2 if int(wanted[0]) < 4 else 1  # Python's series is 3.12, Node's is 22.
        return 2 if has[: len(wanted)] == wanted else int(has[:series] == wanted[:series])


def find_pin_untrusted(language: str, start: str, read: Callable[[str], bytes]) -> Pin | None:
    """Find the nearest pin at or above a folder. Words that name no version, such as ``system``, pin nothing.

    Args:
        language: ``python`` or ``node``.
        start: Folder in the tree.
        read: Reads a file of the tree; empty if it is missing.
    """
    for path in (posixpath.join(folder, name) for folder in upwards(start) for name in PIN_FILES[language]):
        if word := _stated(
            posixpath.basename(path), read(path).decode("utf-8-sig", "replace"), _NAMES[language]
        ).lower():
            if numbers := _NUMBERS.fullmatch(word):
                return Pin(numbers[1], path)
            if language == NODE and (lts := _LTS.fullmatch(word)):
                return Pin(f"lts/{lts[1] or '*'}", path)
            return (
                Pin(word, path)
                if word not in _ANY_VERSION and re.fullmatch(r"\w[\w.+@-]{0,39}", word, re.ASCII)
                else None
            )
    return None


def _stated(file: str, text: str, names: tuple[str, ...]) -> str:
    lines = [words for line in text.splitlines() if (words := line.partition("#")[0].split())]
    if file == ".tool-versions":
        return next((words[1] for words in lines if words[0] in names and len(words) > 1), "")
    if not file.endswith((".json", ".toml")):
        return lines[0][0] if lines else ""
    tools = (
        table(parse_json(text), "volta")
        if file == "package.json"
        else table(parse_toml(text[:_TOML_CHARS_MAX]), "tools")
    )
    value = next((tools[name] for name in names if name in tools), "")
    value = value[0] if isinstance(value, list) and value else value
    value = value.get("version") if isinstance(value, dict) else value
    return value if isinstance(value, str) else ""

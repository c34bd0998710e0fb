"""Reads the versions of Python and Node that a tree pins, and compares installed versions with them."""

from __future__ import annotations

import operator
import posixpath
import re
from collections.abc import Callable
from dataclasses import dataclass

from mesh.base.text import decode
from node.tasks.environment.detect import parse_json, parse_toml, table, upwards
from node.tasks.environment.installers import MISE_FILES, NODE, PYTHON

_SHARED = (".tool-versions", *MISE_FILES)
PIN_FILES = {PYTHON: (".python-version", *_SHARED), NODE: (".nvmrc", ".node-version", "package.json", *_SHARED)}
"""Files that may pin a language, the decisive one first."""
_NAMES = {PYTHON: ("python",), NODE: ("node", "nodejs")}
_NUMBERS = re.compile(
    r"(?:v|c?python[-@]?)?(\d{1,4}(?:\.\d{1,4}){0,2})(?:\.[x*])*(?:/envs/.*|-(?:linux|macos)-.*)?", re.ASCII
)
_ANY_VERSION = ("system", "node", "stable", "latest", "current", "default", "*", "any")
_OTHER_BUILD = re.compile(r"(pypy|graalpy|pyodide|iojs|\d)[\w.+@-]{0,39}", re.ASCII)
_BOUND = re.compile(r"(>=|<=|==|!=|~=|[<>=^~]|) ?v?(\d{1,4}(?:\.\d{1,4}){0,2})(?:\.[x*]){0,2}(?:[ ,]+|$)", re.ASCII)
_ORDERS = {">=": operator.ge, "<=": operator.le, ">": operator.gt, "<": operator.lt, "!=": operator.ne}
_PIN_CHARS_MAX = 80
UNREADABLE = b"\0"
"""Stands for the content of a file that exists and cannot be read, such as a link that leaves the tree."""
_LTS = re.compile(r"lts(?:[/-](\*|[a-z]{1,20}))?")


@dataclass(frozen=True, slots=True)
class Pin:
    """Version that a tree asks for.

    Attributes:
        version: First numbers of the version, such as ``3.12``; or ``lts/`` and a code name or ``*``; or another name,
            such as ``pypy3.10``, which no installed version fits; or a range, such as ``>=3.11,<3.13``. Empty if the
            file is not understood.
        file: Path of the file that says so.
    """

    version: str
    file: str

    @property
    def is_range(self) -> bool:
        """True for a range as npm or Python's packages write it."""
        parts = [part.strip() for part in self.version.split("||")]
        return not _NUMBERS.fullmatch(self.version) and all(part and not _BOUND.sub("", part) for part in parts)

    def fit(self, version: str, lts: str = "") -> int:
        """Rate an installed version: 2 if it is the pinned one, 1 if it is of the same series, else 0.

        Args:
            version: Its numbers.
            lts: Code name of a Node release with long-term support.
        """
        if self.version.startswith("lts/"):
            return 2 * (bool(lts) and self.version[4:] in ("*", lts.lower()))
        if self.is_range:
            return 2 if any(_is_within(version, one.strip()) for one in self.version.split("||")) else 0
        wanted, has = self.version.split("."), version.split(".")
        if not all(map(str.isdecimal, wanted)):
            return 0
        series = 2 if int(wanted[0]) < 4 else 1  # Python's series is 3.12, Node's is 22.
        return 2 if has[: len(wanted)] == wanted else int(has[:series] == wanted[:series])


def _is_within(version: str, bounds: str) -> bool:
    has = [int(number) for number in re.findall(r"\d+", version)[:3]]
    for sign, numbers in _BOUND.findall(bounds):
        wanted = [int(number) for number in numbers.split(".")]
        if sign in _ORDERS:
            fits = _ORDERS[sign](has[: len(wanted)], wanted)
        else:
            fixed = wanted[: {"^": 1, "~": 2, "~=": -1}.get(sign)]
            fits = has >= wanted and has[: len(fixed)] == fixed
        if not fits:
            return False
    return True


def find_pin_untrusted(language: str, start: str, read: Callable[[str], bytes]) -> Pin | None:
    """Find the nearest pin at or above a folder. Words that name no version, such as ``system``, pin nothing.

    Args:
        language: ``python`` or ``node``.
        start: Folder in the tree.
        read: Reads a file of the tree; empty if it is missing.
    """
    for path in (posixpath.join(folder, name) for folder in upwards(start) for name in PIN_FILES[language]):
        word = _stated(posixpath.basename(path), decode(read(path)), _NAMES[language])
        if word is None or len(word) > _PIN_CHARS_MAX:
            return Pin("", path)
        if not (word := word.lower().removeprefix("prefix:")):
            continue
        if numbers := _NUMBERS.fullmatch(word):
            return Pin(numbers[1], path)
        if language == NODE and (lts := _LTS.fullmatch(word)):
            return Pin(f"lts/{lts[1] or '*'}", path)
        if word in _ANY_VERSION:
            return None
        pin = Pin(word, path)
        return pin if pin.is_range or _OTHER_BUILD.fullmatch(word) else Pin("", path)
    return None


def _stated(file: str, text: str, names: tuple[str, ...]) -> str | None:
    """Return the version in a file; empty if it states none, and None if it cannot be parsed."""
    if "\0" in text:
        return None
    lines = [words for line in text.splitlines() if (words := line.partition("#")[0].split())]
    if not lines:
        return ""
    if file == ".tool-versions":
        return next((words[1] for words in lines if words[0].lower() in names and len(words) > 1), "")
    if not file.endswith((".json", ".toml")):
        line = " ".join(lines[0])
        return line if re.search(r"[<>=^~|]| - ", line) else lines[0][0]
    parsed, section = (parse_json(text), "volta") if file == "package.json" else (parse_toml(text), "tools")
    if not parsed and section in text and any(name in text for name in names):
        return None
    value = next((table(parsed, section)[name] for name in names if name in table(parsed, section)), "")
    value = value[0] if isinstance(value, list) and value else value
    value = value.get("version") if isinstance(value, dict) else value
    return str(value) if isinstance(value, str | int) else None

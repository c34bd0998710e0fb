"""A TOML or JSON file as plain values, and the line on which each value stands."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from mesh.base.printable import one_line
from mesh.base.text import NotText, text_of
from node.base.config.file import lookalike_in
from node.jobs.plan.errors import PROBLEMS_MAX, Place, PlanError, Problem, quoted

DOCUMENT_BYTES_MAX = 256 * 1024
"""Size of a plan or a report; a larger one is refused unread."""
DEPTH_MAX = 12
"""Nested lists and tables, and names in a dotted key. Both parsers recurse, and TOML's is quadratic in the names."""
WORD_CHARS_MAX = 1000
"""Characters of a hexadecimal, octal or binary number. TOML's parser takes any, and Python refuses to print a huge one.
"""

_TOKEN = re.compile(
    r'''"""(?>[^"\\]|\\.|"(?!""))*+"{0,5}|\'\'\'(?>[^']|'(?!''))*+'{0,5}|"(?>[^"\\\n]|\\.)*+"?|'[^'\n]*+'?'''
    r"""|\#[^\n]*+|[][{}=:,.\n]|[^][{}=:,.\s"'\#]++""",
    re.DOTALL,
)
_JSON_START = re.compile(r"\s*+(?:\{|\[\s*+[{\]])")


@dataclass(frozen=True, slots=True)
class Document:
    """A file that was read.

    Attributes:
        source: Its name in sentences.
    """

    source: str
    text: str
    value: Any
    is_json: bool

    def sentences(self, problems: Iterable[Problem]) -> list[str]:
        """Return problems as ``FILE:LINE: TEXT``, in the order of the file."""
        found = list(dict.fromkeys(problems))[:PROBLEMS_MAX]
        lines = _Lines(self.text).scan(self.is_json) if found else {}

        def line(place: Place) -> int:
            return next((lines[place[:length]] for length in range(len(place), 0, -1) if place[:length] in lines), 1)

        return [
            f"{self.source}:{line(one.place)}: {one.text}" for one in sorted(found, key=lambda one: line(one.place))
        ]


def read_document_untrusted(data: bytes, source: str) -> Document:
    """Read a file as JSON if its name or its beginning says so, else as TOML.

    Raises:
        PlanError: It is too large, is no text, or breaks the syntax.
    """
    source = one_line(source, 200)
    if len(data) > DOCUMENT_BYTES_MAX:
        raise PlanError([f"{source}: the file is larger than {DOCUMENT_BYTES_MAX // 1024} KiB; make it shorter"])
    try:
        text = text_of(data, source)
    except NotText as error:
        raise PlanError([f"{source}:{error.line}: this is not UTF-8 text; save the file as UTF-8"]) from None
    is_json = source.lower().endswith(".json") or _JSON_START.match(text) is not None
    _refuse_depth(text, source)
    try:
        value = json.loads(text, object_pairs_hook=_without_repeats) if is_json else tomllib.loads(text)
    except json.JSONDecodeError as error:
        raise _syntax_error(
            source, text, error.lineno, error.colno, f"not valid JSON: {error.msg.removesuffix(' at')}"
        ) from None
    except tomllib.TOMLDecodeError as error:
        reason, _, where = str(error).rpartition(" (at ")
        line, column = map(int, re.findall(r"\d+", where) or (text.rstrip().count("\n") + 1, 1))
        raise _syntax_error(source, text, line, column, f"not valid TOML: {_cause(text, line) or reason}") from None
    except _RepeatedKeyError as error:
        line = text.count("\n", 0, max(text.rfind(json.dumps(error.args[0])), 0)) + 1
        raise PlanError([f"{source}:{line}: the key {quoted(error.args[0])} stands twice in one object"]) from None
    except (ValueError, RecursionError):
        raise PlanError([f"{source}:1: a value is too long or nested too deeply"]) from None
    return Document(source, text, value, is_json)


class _RepeatedKeyError(Exception):
    """An object has a key twice, so two readers could take it differently."""


def _without_repeats(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    table: dict[str, Any] = {}
    for key, value in pairs:
        if key in table:
            raise _RepeatedKeyError(key)
        table[key] = value
    return table


def _cause(text: str, line: int) -> str:
    """Name a character of the faulty line that only looks like the right one; empty if it has none."""
    name = lookalike_in("".join(text.split("\n")[line - 1 : line]))
    return f"a {name} stands in place of the plain character" if name else ""


def _syntax_error(source: str, text: str, line: int, column: int, reason: str) -> PlanError:
    row = "".join(text.split("\n")[line - 1 : line])
    near = row[max(column - 30, 0) : column + 25].strip()
    return PlanError([f"{source}:{line}: {one_line(reason, 120)}" + (f", near {quoted(near)}" if near else "")])


def _tokens(text: str) -> Iterator[tuple[str, int]]:
    """Yield the strings, words and signs of a text with their lines."""
    line = 1
    for found in _TOKEN.finditer(text):
        if not found[0].startswith("#"):
            yield found[0], line
            line += found[0].count("\n")


def _refuse_depth(text: str, source: str) -> None:
    depth = dots = 0
    for token, line in _tokens(text):
        depth = max(0, depth + (token in "[{") - (token in "]}"))
        dots = 0 if token in "\n,=:" else dots + (token == ".")
        if max(depth, dots) > DEPTH_MAX:
            raise PlanError([f"{source}:{line}: values are nested more than {DEPTH_MAX} deep"])
        if len(token) > WORD_CHARS_MAX and token.lstrip("+-")[:2] in ("0x", "0o", "0b"):
            raise PlanError([f"{source}:{line}: a number is too long"])


class _Lines:
    """A scan of a valid text for the line of each key and list item, which neither parser tells."""

    def __init__(self, text: str) -> None:
        self._tokens = list(_tokens(text))[::-1]
        self._lines: dict[Place, int] = {}
        self._counts: dict[Place, int] = {}

    def scan(self, is_json: bool) -> dict[Place, int]:
        if is_json:
            self._skip("\n")
            self._value(())
        table: Place = ()
        while self._skip("\n"):
            if self._peek() == "[":
                table = self._header()
            else:
                self._pair(table)
        return self._lines

    def _peek(self) -> str:
        return self._tokens[-1][0] if self._tokens else ""

    def _take(self) -> str:
        return self._tokens.pop()[0] if self._tokens else ""

    def _skip(self, *signs: str) -> str:
        while self._peek() in signs:
            self._take()
        return self._peek()

    def _mark(self, place: Place) -> None:
        if self._tokens:
            for length in range(1, len(place) + 1):
                self._lines.setdefault(place[:length], self._tokens[-1][1])

    def _name(self) -> str:
        token = self._take()
        with suppress(ValueError):
            return str(json.loads(token)) if token.startswith('"') else token.strip("'")
        return token

    def _key(self) -> list[str]:
        parts = [self._name()]
        while self._peek() == ".":
            self._take()
            parts.append(self._name())
        return parts

    def _header(self) -> Place:
        self._take()
        is_list = self._peek() == "["
        self._skip("[")
        *above, last = self._key()
        place: Place = ()
        for name in above:
            place = (*place, name)
            if place in self._counts:
                place = (*place, self._counts[place])
        place = (*place, last)
        if is_list:
            self._counts[place] = self._counts.get(place, -1) + 1
            place = (*place, self._counts[place])
        self._mark(place)
        self._skip("]")
        return place

    def _pair(self, table: Place) -> None:
        place = (*table, *self._key())
        self._mark(place)
        self._skip("=", ":", "\n")
        self._value(place)

    def _value(self, place: Place) -> None:
        opening = self._take()
        if opening not in ("[", "{"):
            while self._peek() not in ("", ",", "]", "}", "\n"):
                self._take()
            return
        index = 0
        while self._skip("\n", ",") not in ("", "]", "}"):
            if opening == "{":
                self._pair(place)
            else:
                self._mark((*place, index))
                self._value((*place, index))
                index += 1
        self._take()

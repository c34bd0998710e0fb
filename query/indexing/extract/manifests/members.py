"""Scanner for the keys and values of TOML, JSON and YAML with their byte positions, which the usual parsers do not
give.

Values are not interpreted, and aliases are not expanded.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from query.indexing.extract.manifests.facts import Malformed
from query.indexing.extract.sections import indented_end, line_end

DEPTH_MAX = 32
"""Nesting depth of a manifest; a file that is nested deeper counts as unparsable."""

_QUOTED = rb""""(?>[^"\\\n]|\\.)*+"|'[^'\n]*+'"""
_LONG_QUOTED = rb'''"""(?>[^"\\]|\\[\s\S]|"(?!""))*+"{3,5}''' + rb"""|'''(?>[^']|'(?!''))*+'{3,5}"""
_YAML_QUOTED = rb""""(?>[^"\\]|\\[\s\S])*+"|'(?>[^']|'')*+'"""
_YAML_FLOW = (
    _YAML_QUOTED + rb"|(?![\"'])(?>\$\{\{[^{}\n]*+\}\}|[^\s,:\[\]{}]|:(?![\s,\[\]{}])|\s++(?=[^\s#,:\[\]{}]))++"
)
_TOML_NAME = rb"(?:[\w\x80-\xff-]++|" + _QUOTED + b")"
_TOML_KEY = b"(" + _TOML_NAME + rb"(?>[ \t]*+\.[ \t]*+" + _TOML_NAME + b")*+)"
_TOML_TABLE = re.compile(rb"\[\[?[ \t]*+" + _TOML_KEY + rb"[ \t]*+\]\]?")
_YAML_MARGIN = re.compile(rb"(?>[ \t]*+(?:#.*+)?\n|---(?=\s)|%.*+)*+([ \t]*+(?>-(?:[ \t]++|(?=\n)))*+)")
_YAML_KEY = re.compile(b"(" + _QUOTED + rb"|[^\s\[{\"'#](?>[^:\n#]|:(?=\S)|(?<=\S)#)*+)[ \t]*+:(?!\S)")
_YAML_PROPERTIES = re.compile(rb"[ \t]*+(?>[&!]\S*+[ \t]*+)*+")
_YAML_SCALAR = re.compile(_YAML_QUOTED + rb"|[^\s#](?>\S|[ \t]++(?=[^\s#]))*+")


@dataclass(frozen=True, slots=True)
class Member:
    """A key, or an item of a list.

    Attributes:
        path: The keys that lead to it, its own last; lists add nothing.
        start: Position of the key or item.
        end: Position after the value if that is a scalar, else after the key and its separator.
        value: The scalar as it is written, with its quotes; None for a table, a list or a block of text.
    """

    path: tuple[str, ...]
    start: int
    end: int
    value: str | None


@dataclass(frozen=True, slots=True)
class _Syntax:
    """Patterns for blanks with comments, a key with its separator, one name of a key, and a scalar."""

    space: re.Pattern[bytes]
    key: re.Pattern[bytes]
    name: re.Pattern[bytes]
    scalar: re.Pattern[bytes]


_SYNTAXES = {
    language: _Syntax(*map(re.compile, patterns))
    for language, patterns in {
        "toml": (
            rb"(?>[\s,]++|#.*+)*+",
            _TOML_KEY + rb"[ \t]*+=",
            _TOML_NAME,
            _LONG_QUOTED + b"|" + _QUOTED + rb"|[\w.:+-]++(?: \d\d:[\w.:+-]++)?",
        ),
        "json": (rb"(?>[\s,]++|//.*+|/\*[\s\S]*?\*/)*+", b"(" + _QUOTED + rb")\s*+:", rb".+", _QUOTED + rb"|[\w.+-]++"),
        "yaml": (rb"(?>\s++|#.*+|[&!][\w!-]++|,)*+", b"(" + _YAML_FLOW + rb")\s*+:", rb"(?s).+", _YAML_FLOW),
    }.items()
}


def members_of(language: str, view: bytes) -> list[Member]:
    """List the members of a ``toml``, ``json`` or ``yaml`` file in order, or raise Malformed."""
    scanner = _Scanner(view, language)
    {"toml": scanner.toml, "json": scanner.json, "yaml": scanner.yaml}[language]()
    return scanner.members


class _Scanner:
    def __init__(self, view: bytes, language: str) -> None:
        self.members: list[Member] = []
        self._view, self._syntax, self._at = view, _SYNTAXES[language], 0
        self._is_yaml = language == "yaml"

    def json(self) -> None:
        if self._peek() != b"{":
            raise self._malformed("not a JSON object")
        self._collection((), 0)

    def toml(self) -> None:
        table: tuple[str, ...] = ()
        while first := self._peek():
            if first == b"[":
                table = self._path((), self._take(_TOML_TABLE)[1])
            else:
                self._pair(table, 0)

    def yaml(self) -> None:
        """Scan block style by its indentation. All that is indented below a scalar is part of it, however it looks."""
        view = self._view
        parents: list[tuple[int, tuple[str, ...]]] = [(-1, ())]
        while self._at < len(view):
            margin = self._take(_YAML_MARGIN)[1].expandtabs()
            start, column = self._at, len(margin)
            while parents[-1][0] >= column:
                parents.pop()
            if key := _YAML_KEY.match(view, start):
                self._at = key.end()
                parents.append((column, self._path(parents[-1][1], key[1].strip())))
            path, key_end = parents[-1][1], self._at
            self._take(_YAML_PROPERTIES)
            is_flow = view.startswith((b"{", b"["), self._at)
            scalar = None if is_flow else _YAML_SCALAR.match(view, self._at)
            if scalar and not scalar[0].startswith((b"|", b">", b"*")):
                self.members.append(Member(path, start, scalar.end(), scalar[0].decode()))
            elif key:
                self.members.append(Member(path, start, key_end, None))
            if is_flow:
                self._collection(path, 0)
            self._at = line_end(view, scalar.end() if scalar else self._at)
            if scalar:
                self._at = indented_end(view, self._at, max(parents[-1][0], margin.rfind(b"-"), 0))

    def _malformed(self, cause: str) -> Malformed:
        if self._at == len(self._view):
            cause = "the file ends too early" if self._view.strip() else "the file is empty"
        elif self._view.startswith((b"<<<<<<<", b"======="), self._at):
            cause = "a merge conflict"
        return Malformed(cause, self._at)

    def _peek(self) -> bytes:
        self._take(self._syntax.space)
        return self._view[self._at : self._at + 1]

    def _take(self, pattern: re.Pattern[bytes]) -> re.Match[bytes]:
        if not (found := pattern.match(self._view, self._at)):
            raise self._malformed("a value was expected" if pattern is self._syntax.scalar else "a key was expected")
        self._at = found.end()
        return found

    def _path(self, parent: tuple[str, ...], key: bytes) -> tuple[str, ...]:
        path = (*parent, *(name.decode().strip("\"'")[:200] for name in self._syntax.name.findall(key)))
        if len(path) > DEPTH_MAX:
            raise self._malformed("nested too deeply")
        return path

    def _pair(self, parent: tuple[str, ...], depth: int) -> None:
        key = self._take(self._syntax.key)
        self._value(self._path(parent, key[1]), key.start(), depth)

    def _value(self, path: tuple[str, ...], start: int, depth: int) -> None:
        key_end = self._at
        first = self._peek()
        between = self._view[key_end : self._at].strip()
        if between.startswith(b",") or first == b"}":
            if not self._is_yaml or start == key_end:
                raise self._malformed("a value was expected")
            self.members.append(Member(path, start, key_end, None))
        elif first in (b"{", b"["):
            self.members.append(Member(path, start, key_end, None))
            self._collection(path, depth)
        else:
            scalar = self._take(self._syntax.scalar)
            self.members.append(Member(path, scalar.start() if between else start, scalar.end(), scalar[0].decode()))

    def _collection(self, path: tuple[str, ...], depth: int) -> None:
        if depth >= DEPTH_MAX:
            raise self._malformed("nested too deeply")
        closing = b"}" if self._view.startswith(b"{", self._at) else b"]"
        self._at += 1
        while self._peek() != closing:
            if self._syntax.key.match(self._view, self._at) if self._is_yaml else closing == b"}":
                self._pair(path, depth + 1)
            else:
                self._value(path, self._at, depth + 1)
        self._at += 1

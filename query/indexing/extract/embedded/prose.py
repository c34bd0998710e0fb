"""Prose that is taken out of a data file, with the way back to the file's bytes.

Hidden text and secrets are looked for in the prose, where no escape of JSON disguises them.
"""

from __future__ import annotations

import bisect
import json
import re
from dataclasses import replace

from query.search.spans import Span

BYTES_MAX = 1 << 20
"""Bytes of prose in one file; a file with more is left out."""
GAP = b"\n\n"
"""Stands after each passage. No span includes it, since the file has other content there."""

_ESCAPE = re.compile(
    rb'"\s*+,\s*+"|\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}|\\["\\/bfnrt]'
    rb"|\\\r?\n[ \t]*+|\\ |\\x[0-9a-fA-F]{2}"
)
"""The joint between two strings of a list, or one escaped character; the last three forms are YAML's."""


class TooLong(Exception):
    """A file has more than BYTES_MAX of prose."""


def unescape(raw: bytes) -> bytes:
    """Decode a part of a JSON string, or of a list of strings that are read as one."""
    return _ESCAPE.sub(_character, raw)


def _character(escape: re.Match[bytes]) -> bytes:
    if escape[0].startswith((b'"', b"\\\r", b"\\\n")):
        return b""
    as_json = escape[0].replace(b"\\ ", b" ").replace(b"\\x", b"\\u00")
    # A half of a surrogate pair is no character, and NUL would end a text for SQLite.
    return str(json.loads(b'"%s"' % as_json)).encode(errors="replace").replace(b"\0", b"?")


class Prose:
    """The passages of one file.

    Attributes:
        data: The decoded passages, each followed by GAP.
        spans: The quotable parts of ``data``, each within one passage.
    """

    def __init__(self, file: bytes) -> None:
        self.data = bytearray()
        self.spans: list[Span] = []
        self._file = file
        self._marks: list[tuple[int, int, bool]] = []
        """Positions in ``data`` and in the file from which both run alike, and whether the passage has escapes."""

    def add(self, start: int, end: int, *, is_escaped: bool) -> tuple[int, bytes]:
        """Append a range of the file; returns its position in ``data`` and its text, or raises TooLong."""
        offset = len(self.data)
        self._marks.append((offset, start, is_escaped))
        for escape in _ESCAPE.finditer(self._file, start, end) if is_escaped else ():
            self.data += self._file[start : escape.start()] + _character(escape)
            start = escape.end()
            self._marks.append((len(self.data), start, is_escaped))
            if len(self._marks) > BYTES_MAX:
                raise TooLong
        self.data += self._file[start:end] + GAP
        if len(self.data) > BYTES_MAX:
            raise TooLong
        return offset, bytes(self.data[offset : -len(GAP)])

    def in_file(self, span: Span) -> Span:
        """Convert a span of ``data`` to one of the file."""
        (start, is_escaped), (end, _) = self._position(span.start), self._position(span.end)
        return replace(span, start=start, end=end, is_escaped=is_escaped)

    def _position(self, at: int) -> tuple[int, bool]:
        here, there, is_escaped = self._marks[bisect.bisect_right(self._marks, at, key=lambda mark: mark[0]) - 1]
        return there + at - here, is_escaped

"""Takes the values out of withheld files, and searches for them: bundlers copy those of ``.env`` into their output."""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Iterable

from mesh.base.secret_scan.find import Confidence, find_secrets
from mesh.base.text import as_utf8
from node.base.system.files import read_plain
from node.tasks.requester.ignored_here import SETTINGS_FORMATS
from node.tasks.requester.ignored_secrets import SETTINGS_BYTES_MAX, is_log

LONG_BYTES = 12
"""Length from which any value counts."""
SECRET_BYTES = 6
"""Length from which one counts that stands in a place for secrets."""
FORMAT_BYTES_MAX = 1 << 20
"""Size up to which a file in a format for settings has values. A larger one holds data."""
_COMPARED_MAX = 500
"""Values for which one file is read from end to end."""
_VALUES = (
    re.compile(rb"""(?m)^[ \t]*+(?:export |- )?[\w.-]++[ \t]*+[=:][ \t]*+([^\s"'`#].*?)(?: #|$)"""),
    re.compile(rb"""[=:][ \t]*+(?:"([^"\n]++)"|'([^'\n]++)'|`([^`\n]++)`)"""),
    re.compile(rb"""(?<![\w-])(?=[\w-]*?\d)(?=[\w-]*?[a-zA-Z])([\w-]{12,}+)(?!["']? ?[=:])"""),
)
"""What a line assigns, a quoted text after a key, and a word of letters and digits that is no key."""


def has_values(path: str, size_bytes: int, *, is_generated: bool) -> bool:
    """Check for a file from which a build may take settings. The words of a build are those of its sources."""
    if ".env" in os.path.basename(path):
        return True
    if path.endswith(SETTINGS_FORMATS):
        return size_bytes <= FORMAT_BYTES_MAX
    return size_bytes <= SETTINGS_BYTES_MAX and not (is_generated or is_log(path))


def read_values(place: str, size_bytes: int) -> set[bytes]:
    """Return the values of a text file, or of a link's target. It blocks."""
    content = as_utf8(read_plain(place, size_bytes, follow=True) or b"")
    if b"\0" in content:
        return set()
    matches = (match for pattern in _VALUES for match in pattern.finditer(content))
    texts = {match[match.lastindex or 0].strip() for match in matches}
    values = {text for text in texts if len(text) >= LONG_BYTES}
    for secret in find_secrets(content.decode("latin-1"), Confidence.POSSIBLE, is_settings=True):
        # A URL's password is also found by itself, and a user's name alone, such as postgres, is in many builds.
        if secret.kind != "login":
            values.update(content[slice(*secret.value)].splitlines())
    return {value for value in values if len(value) >= SECRET_BYTES and not value.startswith(b"-----")}


class ValueIndex:
    """Finds values in a time that hardly grows with their number.

    Wherever a long value stands, one of four neighbouring pieces of it, of eight bytes each, begins at a multiple of
    four. So only the values with a piece at such a place need a search.
    """

    def __init__(self, values: Iterable[bytes]) -> None:
        self._short = set()
        self._by_piece = defaultdict[int, list[bytes]](list)
        for value in values:
            if len(value) < LONG_BYTES:
                self._short.add(value)
                continue
            middle = (len(value) - LONG_BYTES) // 2
            for at in range(middle, middle + 4):
                self._by_piece[_pieces(value, at)[0]].append(value)

    def find(self, content: bytes) -> set[bytes] | None:
        """Return the values in some content; None if too many come close."""
        likely = set(self._short)
        for start in (0, 4) if self._by_piece else ():
            for piece in self._by_piece.keys() & _pieces(content, start):
                likely.update(self._by_piece[piece])
        if len(likely) > _COMPARED_MAX:
            return None
        return {value for value in likely if value in content}


def _pieces(content: bytes, start: int) -> memoryview:
    rest = memoryview(content)[start:]
    return rest[: len(rest) // 8 * 8].cast("Q")

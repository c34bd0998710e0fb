"""Searches ignored files for the content, the names and the values of withheld files.

No result is stored, so a file is judged again when the others change. Only what was read from a file is remembered.
All of it blocks.
"""

from __future__ import annotations

import os
import re
import stat
from collections import defaultdict
from collections.abc import Callable, Container, Hashable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache, partial
from typing import NamedTuple

from mesh.base.secret_scan.find import Confidence, find_secrets
from mesh.base.text import as_utf8
from node.base.pieces import PieceSearch
from node.base.system.files import read_plain
from node.tasks.requester.files.archive_members import unpack_untrusted
from node.tasks.requester.files.ignored_here import SETTINGS_FORMATS
from node.tasks.requester.files.private_files import SETTINGS_BYTES_MAX, has_private_name, is_log
from node.tasks.requester.files.tracked_files import (
    VERDICTS_MAX,
    TrackedFiles,
    blob_id,
    read_blob_id,
    read_cached,
    version_of,
)
from node.tasks.state.left_output import parents
from node.undo.build_output import TOOL_FOLDERS

LONG_BYTES = 12
"""Length from which any value counts."""
SECRET_BYTES = 6
"""Length from which one counts that stands in a place for secrets."""
FORMAT_BYTES_MAX = 1 << 20
"""Size up to which a file in a format for settings has values. A larger one holds data."""
SEARCHED_BYTES_MAX = 200_000_000
"""Size up to which a file is searched, which takes it into memory. A larger one counts as not compared."""
_COMPARED_MAX = 500
"""Values for which one file is read from end to end."""
_VALUES = (
    re.compile(rb"""(?m)^[ \t]*+(?:export |- )?[\w.-]++[ \t]*+[=:][ \t]*+([^\s"'`#].*?)(?: #|$)"""),
    re.compile(rb"""[=:][ \t]*+(?:"([^"\n]++)"|'([^'\n]++)'|`([^`\n]++)`)"""),
    re.compile(rb"""(?<![\w-])(?=[\w-]*?\d)(?=[\w-]*?[a-zA-Z])([\w-]{12,}+)(?!["']? ?[=:])"""),
)
"""What a line assigns, a quoted text after a key, and a word of letters and digits that is no key."""

ENTRIES_MAX = 100_000
"""Withheld files and folders that are listed; with more, any ignored file may be a copy of one."""
VALUES_MAX = 50_000
"""The same for their values."""
COPY, NAMESAKE, VALUE = "copy of a withheld file", "named like a withheld file", "has a value of a withheld file"
SECRET, UNSEARCHED = "may be private", "not compared with the withheld files"
"""Reasons for which the search keeps a file here."""
_PACKAGES = (".jar/", ".war/", ".aar/", ".apk/", ".whl/", ".nupkg/")
"""Archives with libraries, whose certificates and schemas are nobody's secret."""
_LIBRARIES = {"node_modules", "site-packages", "vendor"}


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
    return find_values(content)


def find_values(content: bytes) -> set[bytes]:
    """Return the values of a text."""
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


class Finding(NamedTuple):
    """A reason to withhold a file.

    Attributes:
        source: The withheld file, if it is about one.
        secret: What the file would give away: a value, or the id of some content.
    """

    why: str
    source: str = ""
    secret: bytes = b""


class _Member(NamedTuple):
    name: str
    size_bytes: int
    content_id: str
    is_private: bool


class _Scan(NamedTuple):
    values: frozenset[bytes]
    members: frozenset[_Member]


_NOTHING = _Scan(frozenset(), frozenset())


class WithheldFiles:
    """An index of the withheld files, given their paths or folders. A link stands for its target.

    Args:
        top: Top of the work tree.
        paths: Those paths.
        generated: The folders that tools have written, with a final slash.
        tracked: Lists the tracked files, which few searches need.
        values: The values that count, each with its file; by default all that the files have.
    """

    def __init__(
        self,
        top: str,
        paths: Iterable[str],
        generated: tuple[str, ...],
        tracked: Callable[[], TrackedFiles],
        values: Mapping[bytes, str] | None = None,
    ) -> None:
        self._top = top
        self._tracked = tracked
        self._files: dict[str, os.stat_result] = {}
        self._by_size = defaultdict[int, list[str]](list)
        self._by_name = defaultdict[str, list[str]](list)
        self._values = dict(values or {})
        self._reads_values = values is None
        self._is_complete = self._add(sorted({path.removesuffix("/") for path in paths}), generated)

    def _add(self, waiting: list[str], generated: tuple[str, ...]) -> bool:
        seen = set()
        for path in waiting:  # It grows.
            with suppress(OSError):
                state = os.stat(place := f"{self._top}/{path}")
                if stat.S_ISREG(state.st_mode) and state.st_size:
                    self._files[path] = state
                    self._by_size[state.st_size].append(path)
                    self._by_name[os.path.basename(path)].append(path)
                    if self._reads_values and has_values(path, state.st_size, is_generated=path.startswith(generated)):
                        for value in read_cached(read_values, place, state):
                            self._values.setdefault(value, path)
                # An agent's folder may have another work tree, with the same builds.
                elif stat.S_ISDIR(state.st_mode) and not os.path.isfile(f"{place}/.git"):
                    names = set() if (state.st_dev, state.st_ino) in seen else set(os.listdir(place))
                    seen.add((state.st_dev, state.st_ino))
                    waiting += [f"{path}/{name}" for name in sorted(names - TOOL_FOLDERS - {".git"})]
            if len(waiting) > ENTRIES_MAX or len(self._values) > VALUES_MAX:
                return False
        return True

    def search(self, files: Mapping[str, os.stat_result], archives: Container[str]) -> dict[str, list[Finding]]:
        """Find withheld content in some files; content that a tracked file has too does not count."""
        if not self._is_complete:
            return {path: [Finding(UNSEARCHED)] for path in files}
        scan = _scanner(frozenset(self._values))
        found = {}
        for path, state in files.items():
            if not (stat.S_ISREG(state.st_mode) and state.st_size):
                continue
            if state.st_size > SEARCHED_BYTES_MAX:
                if self._values or state.st_size in self._by_size:
                    found[path] = [Finding(UNSEARCHED)]
                continue
            place = f"{self._top}/{path}"
            scanned: _Scan | None = _NOTHING
            if self._values or path in archives:
                scanned = scan(place, state.st_size, version_of(state))
            findings = list(self._compare(path, state, scanned))
            if findings and not self._tracked().has_copy(path, state, by_any_name=True):
                found[path] = findings
        # Git is asked once for all values.
        values = {finding.secret for findings in found.values() for finding in findings if finding.why == VALUE}
        public = values - self._tracked().lacking(values) if values else set()
        found = {
            path: [finding for finding in findings if finding.secret not in public] for path, findings in found.items()
        }
        return {path: findings for path, findings in found.items() if findings}

    def _compare(self, path: str, state: os.stat_result, scanned: _Scan | None) -> Iterator[Finding]:
        own_id = read_cached(read_blob_id, f"{self._top}/{path}", state) if state.st_size in self._by_size else ""
        members = [_Member(path.rpartition("/")[2], state.st_size, own_id, False), *(scanned or _NOTHING).members]
        for name, size_bytes, content_id, is_private in members:
            for source in self._by_size.get(size_bytes, ()):
                is_same = content_id and content_id == self._id_of(source, size_bytes)
                if is_same and content_id not in self._tracked().ids:
                    yield Finding(COPY, source, content_id.encode())
                    break
            if (is_private or name in self._by_name) and name not in self._tracked().by_name:
                for source in self._by_name.get(name, ())[:1]:
                    yield Finding(NAMESAKE, source, self._id_of(source, FORMAT_BYTES_MAX).encode())
                if is_private:
                    yield Finding(SECRET)
        if scanned is not None:
            yield from (Finding(VALUE, self._values[value], value) for value in sorted(scanned.values))
        elif self._files:
            yield Finding(UNSEARCHED, secret=b"\n".join([b"", *sorted(self._values)]))

    def _id_of(self, source: str, bytes_max: int) -> str:
        state = self._files[source]
        if state.st_size > bytes_max:
            return read_blob_id(f"{self._top}/{source}", bytes_max)
        return read_cached(read_blob_id, f"{self._top}/{source}", state)


@lru_cache(4)
def _scanner(values: frozenset[bytes]) -> Callable[[str, int, Hashable], _Scan | None]:
    """Return the search for some values, which reads each version of a file, and each piece, once."""
    search = PieceSearch(ValueIndex(values).find, max(map(len, values), default=0))
    return lru_cache(VERDICTS_MAX)(partial(_scan, search))


def _scan(search: PieceSearch[set[bytes] | None], place: str, size_bytes: int, version: Hashable) -> _Scan | None:
    content = read_plain(place, size_bytes)
    files = None if content is None else unpack_untrusted(os.path.basename(place), content)
    if files is None:
        return None
    values: set[bytes] = set()
    for found in search.results(b"\0".join([content for _, content in files])):
        if found is None:
            return None
        values |= found
    members = frozenset(_describe(*member) for member in files[1:] if member[1] and not member[0].endswith(".class"))
    return _Scan(frozenset(values), members) if values or members else _NOTHING


def _describe(path: str, content: bytes) -> _Member:
    """Describe a file in an archive. The names in bundled libraries do not count."""
    name = os.path.basename(path) if _LIBRARIES.isdisjoint(path.split("/")) else ""
    inner = path.partition("/")[2]
    is_private = has_private_name(inner, is_folder=False)
    if any(ending in path for ending in _PACKAGES):
        is_private = is_private and name.startswith(".env")
    elif any(has_private_name(folder, is_folder=True) for folder in parents(inner)):
        is_private = True
    return _Member(name, len(content), blob_id(content), is_private and bool(name))

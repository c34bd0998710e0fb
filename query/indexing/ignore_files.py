"""Exclusions that a repository itself defines: ``.queryignore`` files and four attributes in ``.gitattributes``.

Both use git's glob syntax. Patterns are matched one path part at a time, in time proportional to pattern and path
length, so that a hostile pattern cannot stall the indexer. In doubt a file is excluded.
"""

from __future__ import annotations

import fnmatch
import re
import unicodedata
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

PATTERNS_MAX = 1_000
"""Patterns of one ignore file; a file with more excludes its whole folder."""
PATTERN_CHARS_MAX = 256
"""Characters of a pattern in an ignore file; a longer one excludes the whole folder of its file."""
PATTERN_PARTS_MAX = 32
"""Path parts of a pattern in an ignore file; one with more excludes the whole folder of its file."""
STEPS_MAX = 2_000_000
"""Comparisons that the patterns above a file may need at worst; with more the file is excluded."""

IGNORE_FILE = ".queryignore"
_ATTRIBUTES = {"linguist-generated": "generated", "export-ignore": "export_ignored", "query-ignore": "ignored"}
_INCLUDE = "query-include"
"""Attribute that lifts the two which are meant for other programs."""
_CLASSES = {
    "digit": "0-9",
    "alpha": "a-zA-Z",
    "alnum": "a-zA-Z0-9",
    "upper": "A-Z",
    "lower": "a-z",
    "xdigit": "0-9a-fA-F",
    "space": " ",
    "blank": " ",
}
_ATTRIBUTE_LINE = re.compile(r'(?:"((?>[^"\\]|\\.)*+)"|(\S+))(.*)')


@dataclass(frozen=True, slots=True)
class Pattern:
    """One pattern of an ignore file.

    Attributes:
        parts: A compiled glob for each path part; None for ``**``.
        anchored: The pattern matches only relative to the folder of its file.
        folders_only: The pattern ends with a slash and matches only folders.
        negated: The pattern starts with ``!`` and includes files again that an earlier one excluded.
        named: Number of leading path parts that an anchored pattern names without a wildcard.
    """

    parts: tuple[re.Pattern[str] | None, ...]
    anchored: bool
    folders_only: bool
    negated: bool
    named: int

    def matches(self, path: tuple[str, ...]) -> bool:
        """Return whether the pattern matches a path or one of its parent folders.

        Args:
            path: Path parts relative to the folder of the ignore file, the file name last.
        """
        longest = len(path) - 1 if self.folders_only else len(path)
        return any(self.matches_whole(path[:length]) for length in range(1, longest + 1))

    def matches_whole(self, path: tuple[str, ...]) -> bool:
        """Return whether the pattern matches a path itself."""
        if not self.anchored:
            return bool(self.parts[0] and self.parts[0].match(path[-1]))
        reached = {0}
        for part in self.parts:
            if part is None:
                reached = set(range(min(reached), len(path) + 1)) if reached else set()
            else:
                reached = {at + 1 for at in reached if at < len(path) and part.match(path[at])}
        return len(path) in reached


def parse_pattern_untrusted(line: str, *, any_case: bool = False) -> Pattern | None:
    """Parse one line of an ignore file.

    Args:
        line: Any text; a hostile repository can choose it.
        any_case: Match without regard to case, unless the pattern is negated.

    Returns:
        The pattern; None for a blank line, a comment, or a pattern over a limit.
    """
    text = unicodedata.normalize("NFC", line.strip())
    negated = text.startswith("!")
    text = text.removeprefix("!")
    text = text[1:] if text.startswith("./") else text
    if not text or (line.startswith("#")) or len(text) > PATTERN_CHARS_MAX:
        return None
    folders_only = text.endswith("/")
    pieces = text.strip("/").split("/")
    anchored = len(pieces) > 1 or text.startswith("/")
    if not all(pieces) or len(pieces) > PATTERN_PARTS_MAX:
        return None
    if pieces[-1] == "**":
        pieces, anchored = [*pieces, "*"], True
    flags = re.IGNORECASE if any_case and not negated else 0
    parts = tuple(None if piece == "**" else re.compile(fnmatch.translate(_glob(piece)), flags) for piece in pieces)
    named = next((place for place, piece in enumerate(pieces) if re.search(r"[*?\[]", piece)), len(pieces))
    return Pattern(parts, anchored, folders_only, negated, named if anchored else 0)


def parse_ignore_line(line: str) -> Pattern | None:
    """Parse a line of ``.queryignore``. A backslash before a letter escapes nothing: it separates folders, as on
    Windows.
    """
    return parse_pattern_untrusted(re.sub(r"\\(?=\w|$)", "/", line), any_case=True)


def _glob(piece: str) -> str:
    """Translate the parts of git's globs that ``fnmatch`` lacks: backslashes, ``[^a]`` and named classes."""
    for name, members in _CLASSES.items():
        piece = piece.replace(f"[:{name}:]", members)
    return re.sub(
        r"\\(.)|\[\^", lambda found: "[!" if not found[1] else f"[{found[1]}]" if found[1] in "*?[" else found[1], piece
    )


def _parts(path: str) -> tuple[str, ...]:
    return tuple(unicodedata.normalize("NFC", path).split("/"))


def _is_usable(line: str) -> bool:
    return (
        len(line) <= PATTERN_CHARS_MAX
        and line.count("/") < PATTERN_PARTS_MAX
        and "\0" not in line
        and "\ufffd" not in line
    )


class Exclusions:
    """All exclusions that the files of a repository define.

    Args:
        files: Path and text of each ignore and attributes file; None for one that cannot be read.
    """

    def __init__(self, files: Mapping[str, str | None]) -> None:
        self._ignores: dict[tuple[str, ...], list[Pattern]] = {}
        self._attributes: dict[tuple[str, ...], list[tuple[Pattern, dict[str, bool]]]] = {}
        self._unreadable: set[tuple[str, ...]] = set()
        self._sizes: Counter[tuple[str, ...]] = Counter()
        macros: dict[str, dict[str, bool]] = {}
        for path in sorted(files, key=lambda name: (name.count("/"), name)):
            base, text = _parts(path)[:-1], files[path]
            lines = [
                line
                for line in map(str.strip, (text or "").replace("\ufeff", "").splitlines())
                if line and line[0] != "#"
            ]
            is_ignore_file = path.endswith(IGNORE_FILE)
            rows = [] if is_ignore_file else list(_attribute_lines(lines, macros))
            globs = lines if is_ignore_file else [glob for glob, _ in rows]
            self._sizes[base] += sum(glob.count("/") + 1 for glob in globs)
            if text is None or len(globs) > PATTERNS_MAX or not all(map(_is_usable, globs)):
                self._unreadable.add(base)
            elif is_ignore_file:
                self._ignores.setdefault(base, []).extend(filter(None, map(parse_ignore_line, lines)))
            else:
                parsed = ((parse_pattern_untrusted(glob), values) for glob, values in rows)
                self._attributes.setdefault(base, []).extend((pattern, values) for pattern, values in parsed if pattern)

    def reason(self, path: str) -> str | None:
        """Return the reason why the repository excludes a file.

        Args:
            path: Path of the file from the root of the repository.

        Returns:
            ``ignored``, ``generated``, ``export_ignored``, ``bad_ignore_file`` or None. Deeper files and later lines
            take precedence.
        """
        parts = _parts(path)
        folders = [parts[:depth] for depth in range(len(parts))]
        if (
            self._unreadable.intersection(folders)
            or sum(self._sizes[folder] for folder in folders) * len(parts) ** 2 > STEPS_MAX
        ):
            return "bad_ignore_file"
        return "ignored" if self._is_ignored(parts) else self._attribute_reason(parts)

    def includes_by_name(self, path: str) -> bool:
        """Tell whether ``query-include`` names a file; a pattern for all files of a type or folder does not."""
        parts = _parts(path)
        sibling = (*parts[:-1], f"\x01.{parts[-1].rpartition('.')[2]}")
        is_included = False
        for depth in range(len(parts)):
            for pattern, attributes in self._attributes.get(parts[:depth], ()):
                if _INCLUDE in attributes and pattern.matches(parts[depth:]):
                    is_included = attributes[_INCLUDE] and (is_included or not pattern.matches(sibling[depth:]))
        return is_included

    def _is_ignored(self, parts: tuple[str, ...]) -> bool:
        """Decide as git does, for the file and each folder above it; but ``!`` may name a path inside an ignored
        folder.
        """
        ignored: set[int] = set()
        for depth in range(len(parts)):
            for pattern in self._ignores.get(parts[:depth], ()):
                for length in range(depth + 1, len(parts) + (not pattern.folders_only)):
                    if not pattern.matches_whole(parts[depth:length]):
                        continue
                    if pattern.negated:
                        ignored = {other for other in ignored if other != length and other > depth + pattern.named}
                    else:
                        ignored.add(length)
        return bool(ignored)

    def _attribute_reason(self, parts: tuple[str, ...]) -> str | None:
        values: dict[str, bool] = {}
        for depth in range(len(parts)):
            for pattern, attributes in self._attributes.get(parts[:depth], ()):
                if pattern.matches(parts[depth:]):
                    values.update(attributes)
        names = ("query-ignore",) if values.get(_INCLUDE) else _ATTRIBUTES
        return next((_ATTRIBUTES[name] for name in names if values.get(name)), None)


def _attribute_lines(lines: list[str], macros: dict[str, dict[str, bool]]) -> Iterator[tuple[str, dict[str, bool]]]:
    """Yield pattern and values of each line that sets a supported attribute; definitions of macros are added to
    ``macros``.
    """
    for line in sorted(lines, key=lambda line: not line.startswith("[attr]")):
        found = _ATTRIBUTE_LINE.match(line)
        if not found or line.startswith("!"):
            continue
        attributes: dict[str, bool] = {}
        for word in found[3].split():
            name, _, value = word.lstrip("-!").partition("=")
            attributes |= macros.get(word, {})
            if name in (*_ATTRIBUTES, _INCLUDE):
                attributes[name] = not word.startswith(("-", "!")) and value.casefold() != "false"
        if line.startswith("[attr]"):
            macros[found[2].removeprefix("[attr]")] = attributes
        elif attributes:
            yield found[2] or _unquoted(found[1]), attributes


def _unquoted(text: str) -> str:
    """Resolve the escapes of a pattern in quotes, where git writes bytes as octal numbers."""
    raw = re.sub(
        rb'\\(?:([0-3][0-7]{2})|(["\\]))',
        lambda found: found[2] or bytes([int(found[1], 8)]),
        text.encode(errors="replace"),
    )
    return raw.decode(errors="replace")

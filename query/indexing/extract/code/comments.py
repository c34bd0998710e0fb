"""Text of doc comments and docstrings: paragraphs, headings, licence headers and tags that hide a symbol."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator

from query.search.spans import SPAN_BYTES_GOAL, SPAN_BYTES_MAX, Outline, Range, gather, heading_text

_LINE = re.compile(rb"[ \t]*+(?://[/!]?|/\*[*!]?|\*(?=\s)|#:|[rR]?\"\"\")?([^\n]*)\n?")
_TITLE = re.compile(rb" ?(#{1,6}) +(\S.*)|\s*+<[hH]([1-6])[^>]{0,200}>(.{1,400}?)</[hH].*")
_UNDERLINE = re.compile(rb"={3,}|-{3,}|~{3,}")
_FENCE = re.compile(rb"`{3,}+(?!.*`)|~{3,}")
_TAG = re.compile(r"<[^<>]*>|`")
_OLD_GO_TITLE = re.compile(rb"//\r?\n// ([A-Z][A-Za-z0-9 ,'()-]{1,60}[A-Za-z0-9])\r?\n//\r?\n// \S")
_LICENCE = re.compile(
    rb"copyright:?\s{1,9}(?:\(c\)|\xc2\xa9|\d{4}|the\b)|\(c\) \d{4}|spdx-license-identifier|@license|all rights "
    rb"reserved|mit licensed"
    rb"|licensed (?:under|to) the|permission is hereby granted|general public license|redistribution and use "
    rb"in|disclaims copyright"
    rb"|this source code (?:is|form is) (?:governed|licensed|subject)"
)
_LICENCE_START = re.compile(rb"\W*+(?:Copyright\b|SPDX-|Licensed (?:under|to)|(?:The )?MIT License)")
_HIDDEN = re.compile(
    rb"[*/!.][ \t]{0,9}[@\\](?:private|protected|internal|ignore|hidden|hide|(?:api|access) private)\b"
)
_NOTE = re.compile(rb"(?://|/\*|#)\s{0,40}+(?![A-Z][a-z]++ )(?i:todo|fixme|xxx|hack)\b")
_CODE_START = re.compile(
    rb"/[/*](?![/*!])\s*+(?:[\w:<>*&]++ ){0,4}[*&]?[\w:]++\([^\n]{0,400}?(?:\);|\) ?\{[^\n]*+)[ \t\r]*+(?:\n|\*/|\Z)"
)
_CODE_END = re.compile(rb"(?:\n[ \t]*+// ?\};?|\n\};?\s*+\*/)\s*+\Z")
"""First and last line of code that is commented out; an example in a comment is announced or indented."""
_EXAMPLE = re.compile(rb"(?:[Ee]xamples?|[Uu]sage|this|follows|e\.g\.):")
_WORD = re.compile(rb"[A-Za-z\x80-\xff]{2}")
LICENCE_PROBE_BYTES = 1_200
"""Bytes at the start of a comment in which a licence notice makes it a licence header."""


def is_noise(data: bytes, comment: Range) -> bool:
    """Return whether a comment is a licence header, a to-do note, code that is commented out, or a rule
    without words.
    """
    start, end = comment
    if _NOTE.match(data, start, end) or _CODE_START.match(data, start, end):
        return True
    if _CODE_END.search(data, max(start, end - 100), end) and not _EXAMPLE.search(data, start, end):
        return True
    return not _WORD.search(data, start, end) or bool(
        _LICENCE.search(data[start : min(end, start + LICENCE_PROBE_BYTES)].lower())
    )


def begins_with_licence(data: bytes, comment: Range) -> bool:
    """Return whether the documentation of a module is a licence header; a manual may name its licence further down."""
    return _LICENCE_START.match(data, *comment) is not None


def hides(data: bytes, comment: Range) -> bool:
    """Return whether a doc comment declares its symbol private, by a tag such as ``@internal``."""
    return _HIDDEN.search(data, *comment) is not None


def before_notes(data: bytes, signature: Range) -> Range:
    """Cut a signature off at a to-do note, or at the doc comment of a member that is declared private."""
    start, end = signature
    if (tag := _HIDDEN.search(data, start, end)) and (opening := data.rfind(b"/**", start, tag.end())) >= 0:
        end = opening
    note = _NOTE.search(data, start, end)
    return start, note.start() if note else end


def sections(data: bytes, whole: Range, *, titled: bool) -> Iterator[tuple[tuple[str, ...], Range]]:
    """Split long documentation at paragraphs; a fenced example stays in one piece if it fits a span.

    Args:
        data: Content of the file.
        whole: The documentation, with its comment markers.
        titled: Split at headings too: those of Markdown, reStructuredText, Go and HTML.

    Yields:
        The headings above a piece, outermost first, and the piece.
    """
    outline = Outline()
    titles: tuple[str, ...] = ()
    edges, has_text = [whole[0]], False
    for start, title in _paragraphs(data, whole):
        if title and titled:
            if has_text:
                yield from ((titles, piece) for piece in _pieces(data, [*edges, start]))
            outline.enter(title[0], heading_text(_TAG.sub("", title[1].decode(errors="ignore"))))
            titles, edges, has_text = (*outline.trail, outline.heading), [start], False
        else:
            if has_text:
                edges.append(start)
            has_text = title is None
    yield from ((titles, piece) for piece in _pieces(data, [*edges, whole[1]]))


def _pieces(data: bytes, edges: list[int]) -> Iterator[Range]:
    """Join paragraphs to pieces; a short rest goes to the piece before it, and none ends with an empty comment line."""
    pieces = list(gather(data, itertools.pairwise(edges)))
    if (
        len(pieces) > 1
        and pieces[-1][1] - pieces[-1][0] < SPAN_BYTES_GOAL // 4
        and pieces[-1][1] - pieces[-2][0] <= SPAN_BYTES_MAX
    ):
        pieces[-2:] = [(pieces[-2][0], pieces[-1][1])]
    for start, end in pieces:
        text, _, last = data[start:end].rpartition(b"\n")
        yield start, start + len(text.rstrip()) if last.strip() in (b"//", b"///", b"//!", b"*", b"#:") else end


def _paragraphs(data: bytes, whole: Range) -> Iterator[tuple[int, tuple[int, bytes] | None]]:
    """List the start of each paragraph and heading; a heading comes with its level and text."""
    fence, fresh, underlined = b"", True, False
    for line, following in itertools.pairwise(_LINE.finditer(data, *whole)):
        words = line[1].strip()
        if fence:
            fence = b"" if words.startswith(fence) else fence
        elif not words or underlined:
            fresh, underlined = True, False
        elif found := _TITLE.match(line[1]):
            yield line.start(), (len(found[1]), found[2].rstrip(b"# \r")) if found[1] else (int(found[3]), found[4])
            fresh = True
        elif fresh and _UNDERLINE.fullmatch(rule := following[1].strip()) and len(rule) >= len(words):
            yield line.start(), (b"=-~".index(rule[0]) + 1, words)
            underlined = True
        else:
            if fresh:
                old = _OLD_GO_TITLE.search(data, max(whole[0], line.start() - 4), min(whole[1], following.end() + 4))
                yield line.start(), (1, old[1]) if old else None
            opening = _FENCE.match(words)
            fence, fresh = opening[0] if opening else b"", False

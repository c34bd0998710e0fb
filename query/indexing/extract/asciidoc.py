"""AsciiDoc extractor: sections with their titles, found by a line scanner. Includes and attributes are not expanded."""

from __future__ import annotations

import re

from query.indexing.extract.sections import Sections, line_end, view_of
from query.search.spans import Range, Span, heading_text, hidden_ranges

_TITLE = re.compile(rb"(={1,6}|#{1,6})[ \t]++(\S.*+)")
_UNDERLINED = re.compile(rb"([\w\x80-\xff`'\"].*+)\n(([-=~^+])\3++)[ \t]*+$", re.MULTILINE)
_UNDERLINES = b"=-~^+"
_DELIMITER = re.compile(rb"(-{4,}+|\.{4,}+|/{4,}+|\+{4,}+)[ \t]*+$|(```)[^`\n]*+$", re.MULTILINE)
_COMMENT_STYLE = re.compile(
    rb"\[comment[\],#.%].*+\n(?>(?:\[.*+|\.\w.*+|[ \t]*+)\n)*+(?:(--|[-=*_.+]{4,}+)[ \t]*+$)?", re.MULTILINE
)
_HIDDEN_LINE = re.compile(
    rb"//.*+|:!?\w[\w-]*+!?:(?!\S)(?>.*\\[ \t]*+\n)*+.*+|toc::\[.*+|image::?\S{0,200}(?:shields\.io|badge).*+"
)
_BLANK_LINE = re.compile(rb"\n[ \t]*+\n")
_MARKUP = re.compile(
    rb"(?:\[[\[#].*\]|(?:ifn?def|ifeval|endif|include|image)::.*\]|\*++ xref:[^\[\n]++\[\]|[-=*_+'<]++)[ \t]*+$",
    re.MULTILINE,
)
_CAPTION = re.compile(rb"(?:\[.*\]|\.[^\s.].*+)[ \t]*+$", re.MULTILINE)
_BLOCK_END = re.compile(rb"\n(?=[ \t]*+(?:\n|[-*.]{1,5} |\d{1,3}\. |\|)|={1,6} |[-.]{4}|```|\[.*\] *+\n|\+ *+\n)")
_INLINE = re.compile(
    r"`\+?([^`]+?)\+?`|\[\[[^\[\]]*+\]\]|\b(?:link|xref|https?):[^\s\[]{1,200}+\[([^\[\]]*+)\]|\s=++\s*+\Z|\*++|\b_|_\b"
)


def extract_untrusted(data: bytes) -> list[Span]:
    """Extract the sections of an AsciiDoc file.

    Args:
        data: Content of the file, at most 1 MiB, UTF-8.

    Returns:
        Spans of kind ``section`` in the file's order; comments and attribute entries are left out.
    """
    view = view_of(data)
    hidden, listings = _layout(view)
    sections = Sections(view, [*hidden, *hidden_ranges(view)])
    view, end = sections.view, 0
    while (start := sections.next_line(end)) is not None:
        end = line_end(view, start)
        if start in listings:
            end = listings[start]
            sections.add(start, end, is_example=True)
        elif title := _title_at(view, start):
            level, raw, end = title
            sections.enter(level, heading_text(_INLINE.sub(r"\1\2", raw.decode()[:800])), start, end)
        elif _MARKUP.match(view, start):
            continue
        elif _CAPTION.match(view, start):
            sections.lead(start, end)
        else:
            found = _BLOCK_END.search(view, start)
            end = found.end() if found else len(view)
            sections.add(start, end, is_example=view[start] in b" \t")
    return sections.finish()


def _title_at(view: bytes, start: int) -> tuple[int, bytes, int] | None:
    """Return the level, text and end of a title. An underline differs from a block's delimiter by having the title's
    length.
    """
    if found := _TITLE.match(view, start):
        return len(found[1]), found[2], found.end()
    if found := _UNDERLINED.match(view, start):
        words = found[1].decode().replace("  ", " ").rstrip()
        if abs(len(words) - len(found[2])) <= 1 and not words.endswith(":"):
            return _UNDERLINES.index(found[3]) + 1, found[1], found.end()
    return None


def _layout(view: bytes) -> tuple[list[Range], dict[int, int]]:
    """Find the hidden ranges, and the end of each code listing by its start. In a listing ``//`` is visible code."""
    hidden: list[Range] = []
    listings: dict[int, int] = {}
    at, has_unclosed = 0, False
    while at < len(view):
        start, at = at, line_end(view, at)
        if found := _DELIMITER.match(view, start):
            if found[0].startswith((b"/", b"+")):
                at = _closed_at(view, at, found[1]) or len(view)
                hidden.append((start, at))
            elif not has_unclosed and (end := _closed_at(view, at, found[1] or found[2])):
                at = listings[start] = end
            else:
                has_unclosed = True
        elif end := _comment_end(view, start):
            hidden.append((start, at := end))
        elif title := _title_at(view, start):
            at = title[2]
    return hidden, listings


def _comment_end(view: bytes, start: int) -> int | None:
    """Return the end of the hidden line, or of the block with the style ``comment``, that starts at a position."""
    if found := _HIDDEN_LINE.match(view, start):
        return found.end()
    if not (found := _COMMENT_STYLE.match(view, start)):
        return None
    if found[1]:
        return _closed_at(view, found.end(), found[1]) or len(view)
    blank = _BLANK_LINE.search(view, found.end())
    return blank.end() if blank else len(view)


def _closed_at(view: bytes, at: int, delimiter: bytes) -> int | None:
    while at < len(view):
        start, at = at, line_end(view, at)
        if view[start:at].rstrip() == delimiter:
            return at
    return None

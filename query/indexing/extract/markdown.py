"""Markdown and MDX extractor: sections with their headings, found by a line scanner in linear time.

Quoting needs only the borders of blocks. A CommonMark parser would also miss the headings and examples inside the HTML
and components of documentation sites.

It differs from CommonMark in these cases:

- A code fence directly below an HTML tag counts as code, as in MDX.
- A comment ends at ``-->``, even beyond the list item or block quote in which it began.
- Comments in indented code are hidden, and headings in block quotes start no section.
"""

from __future__ import annotations

import html
import re

from query.indexing.extract.markdown_hidden import layout_of
from query.indexing.extract.sections import Sections, view_of
from query.search.spans import Span, cut, heading_text

_ATX = re.compile(rb" {0,3}(#{1,6})(?:[ \t]|\xe3\x80\x80|$)(.*)", re.MULTILINE)
_SETEXT = re.compile(
    rb" {0,3}(?![-*+] |\d{1,9}[.)] .*\n-[ \n]|[>|]|</|[-=]{3}|:::)(\S.*+)\n {0,3}(?:(=++)|-++)[ \t]*+$", re.MULTILINE
)
_HTML_HEADING = re.compile(
    rb"[ \t]*+(?:<(?!h[1-6])[^<>\n]{1,400}+>[ "
    rb"\t]*+){0,3}<h([1-6])(?:\s[^<>]{0,400}+)?>((?>[^<]{1,2000}+|<(?!/?h[1-6])){1,60}+)</h\1\s*+>",
    re.I,
)
_BOLD_RELEASE = re.compile(
    rb"\*\*(?:[Vv]ersion |v)?\d{1,4}\.\d{1,4}\.\d[^*\n]{0,40}\*\*[-\d ()/.:]{0,20}$", re.MULTILINE
)
_BLOCK_END = re.compile(
    rb"\n(?=[ \t]*+(?:\n|#{1,6}\s|[-*+] |\d{1,9}[.)] |\||<[hH][1-6]|<tr|<li|[ >]*+(?:```|~~~))|.++\n"
    rb"(?:={3,}+|-{3,}+)[ \t]*+\n)"
)
_INDENTED_CODE = re.compile(rb"(?: {4}|\t)[ \t]*+(?![-*+] |\d{1,9}[.)] |<)")
_CAPTION = re.compile(rb"\s*+(?::{3,}+ ?[\w{][^\n]{0,60}|(?:!!!|\?\?\?\+?|===|/{3,4}) [^\n]{1,80})\s*+")
_TAG = r"</?[A-Za-z][\w.-]{0,40}+(?:\s[^<>]{0,2000}+)?/?>"
_MARKUP_ONLY = re.compile(
    rb"(?>" + _TAG.encode() + rb"|!\[[^\[\]]{0,40}+\]\([^()]*+\)|&\w{2,6};|\{[:#][^{}\n]*+\}|[\s:/*_=>-])*+"
)
_CODE = re.compile(r"(?<!`)`++([^`]++)`++|\\([!-/:-@\[-`{-~])")
_LINK = re.compile(r"\[([^\[\]]*+)\](?:\([^()]*+\)|\[[^\[\]]*+\])|^ *+\[([^\[\]]++)\]")
_IMAGE = re.compile(r"!\[([^\[\]]*+)\](?:\([^()]*+\)|\[[^\[\]]*+\])|<img\s[^<>]{0,600}?alt=\"([^\"<>]*+)\"[^<>]*+>")
_DECORATION = re.compile(
    r"(?!(?<=\w)<[A-Z]\w{0,40}>)" + _TAG + r"|\{:? ?[#.][\w-][^{}]*+\}\s*+\Z|\s#++\s*+\Z|\{[a-z:]{2,20}\}(?=\x00)"
)
_MARKS = re.compile(r"[*`]++|~~|(?<!\w)_++|(?<!_)_++(?!\w)")


def extract_untrusted(data: bytes, *, is_mdx: bool = False) -> list[Span]:
    """Extract the sections of a Markdown file.

    Args:
        data: Content of the file, at most 1 MiB, UTF-8.
        is_mdx: The file may contain JavaScript.

    Returns:
        Spans of kind ``section`` in the file's order. The title in the front matter is the outermost heading.
    """
    view = view_of(data)
    layout = layout_of(view, is_mdx=is_mdx)
    title = plain_heading(layout.title)
    spans = scan(Sections(view, layout.hidden, title), layout.fences)
    return spans or [Span("section", title, (), *piece) for piece in cut(view, *layout.title_range)]


def scan(sections: Sections, fences: dict[int, int]) -> list[Span]:
    """Find the headings and blocks of a document, given the start and end of each fenced example."""
    end = 0
    while (start := sections.next_line(end)) is not None:
        if start in fences:
            end = fences[start]
            sections.add(start, end, is_example=True)
        else:
            end = _heading(sections, start) or _block(sections, start)
    return sections.finish()


def _heading(sections: Sections, start: int) -> int | None:
    """Enter the heading that starts at a position, if there is one, and return its end."""
    view = sections.view
    if found := _ATX.match(view, start):
        level, raw = len(found[1]), found[2]
    elif found := _HTML_HEADING.match(view, start):
        level, raw = int(found[1]), found[2]
    elif found := _SETEXT.match(view, start):
        level, raw = 1 if found[2] else 2, found[1]
    elif found := _BOLD_RELEASE.match(view, start):
        level, raw = 7, found[0]
    else:
        return None
    sections.enter(level, plain_heading(raw.decode()), start, found.end())
    return found.end()


def _block(sections: Sections, start: int) -> int:
    """Add the paragraph, list item or table row that starts at a position, and return its end."""
    view = sections.view
    found = _BLOCK_END.search(view, start)
    end = found.end() if found else len(view)
    if _CAPTION.fullmatch(view, start, end):
        sections.lead(start, end)
    elif view.startswith((b"    <", b"\t<"), start) and view[max(0, start - 8) : start].rstrip().endswith((b":", b".")):
        sections.add(start, end, is_example=True)
    elif not _MARKUP_ONLY.fullmatch(view, start, end):
        sections.add(start, end, is_example=bool(_INDENTED_CODE.match(view, start)))
    return end


def plain_heading(raw: str) -> str:
    """Remove Markdown and HTML markup from a heading, for display and search. Code keeps its characters."""
    raw = raw[:2_000].replace("\0", " ")
    literals = (found[1] or found[2] for found in _CODE.finditer(raw))
    marked = _CODE.sub("\0", raw)
    text = _words(_IMAGE.sub("", marked)).strip() or _words(
        _IMAGE.sub(lambda image: image[1] or image[2] or "", marked)
    )
    first, *rest = html.unescape(text).split("\0")
    return heading_text(first + "".join(next(literals, "") + part for part in rest))


def _words(text: str) -> str:
    return _MARKS.sub("", _DECORATION.sub("", _LINK.sub(lambda link: link[1] or link[2] or "", text)))

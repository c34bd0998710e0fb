"""reStructuredText extractor: sections with their titles, and described objects, found by a line scanner.

The format's full parser is not used, because it reads other files (``include``, ``raw``) and runs directives. Quoting
only needs the start and end of each section.
"""

from __future__ import annotations

import re

from query.indexing.extract.sections import Sections, indent_of, indented_end, line_end, view_of
from query.search.spans import Range, Span, heading_text, hidden_ranges

_PUNCTUATION = rb"[!-/:-@\[-`{-~]"
_OVERLINED = re.compile(rb"(" + _PUNCTUATION + rb")\1{2,}+[ \t]*+\n[ \t]*+(\S.*+)\n\1{3,}+[ \t]*+$", re.MULTILINE)
_UNDERLINED = re.compile(rb"(\S.*+)\n((" + _PUNCTUATION + rb")\3*+)[ \t]*+$", re.MULTILINE)
_HIDDEN = re.compile(
    rb"\n([ \t]*+(?:(?:[-*+]|[\d#]{1,3}\.) ++){0,3})\.\.(?=\s)[ \t]*+(?:"
    rb"(?i:toctree|contents|index|meta|raw|todo|comment|testsetup|testcleanup)::"
    rb"|image::\s++\S{0,200}(?:shields\.io|badge)"
    rb"|(?![\w:.+-]{1,80} ?::\s|_[^\n]{1,200}:\s|\[[\w#*.-]{1,80}\]\s))"
)
"""Start of a comment, substitution or badge, or of a directive that shows no text of its own."""
_DIRECTIVE = re.compile(
    rb"[ \t]*+\.\.[ \t]++(?:[a-z]{1,8}:)?([\w:-]{1,80}?) ?::(?!\S)(.*+)\n?(?>[ \t]++:[\w-]{1,40}:(?!\S).*+\n?)*+"
)
_OBJECT = re.compile(
    rb"(?:auto)?(?:function|(?:class|static)?method|class|exception|attribute|data|decorator|module|(?:cmd)?option|setting|property"
    rb"|envvar|describe|confval|macro|type|member|var|struct|enum|fixture|event|directive|role)"
)
_CODE = re.compile(
    rb"code|code-block|sourcecode|console|doctest|testcode|testoutput|parsed-literal|math|prompt|ipython"
)
_NOTE = re.compile(rb"note|warning|tip|hint|important|caution|danger|attention|error|seealso|deprecated|version\w+")
_SILENT = re.compile(rb"(?:current)?module|highlight|image|figure|include|rst-class|default-\w+|\w+author")
_BLOCK_END = re.compile(
    rb"\n(?=[ \t]*+(?:\n|\.\. |[-*+] |[\d#]{1,3}\. |\+[-=])|\S.*+\n(?:={3,}+|-{3,}+|~{3,}+)[ \t]*+\n)"
)
_MARKUP_ONLY = re.compile(rb"(?>\|[\w-][\w -]{0,60}+\|_{0,2}|:(?:orphan|tocdepth|nosearch|hide-toc):.*+|[\s=*~_|-])*+")
_TARGET = re.compile(rb"[ \t]*+(?:\.\. _|__ ).*+(?:\n[ \t]++http.*+)?")
_BULLET = re.compile(rb"[ \t]*+(?:(?:[-*+]|[\d#]{1,3}\.) ++)?")
_INLINE = re.compile(
    r"``([^`]++)``|(?::[a-z:+-]{1,40}:)?`[~!]?\.?([^`<]++)(?:<[^`]*+)?`_{0,2}|\\(.)|[`*|]++|(?<=[^\W_])_(?!\S)"
)
_OBJECT_LEVEL = 100
"""Outline level of described objects, below all titles; each column of indentation adds one."""


def extract_untrusted(data: bytes) -> list[Span]:
    """Extract the sections and described objects of a reStructuredText file.

    Args:
        data: Content of the file, at most 1 MiB, UTF-8.

    Returns:
        Spans of kind ``section`` in the file's order; comments are left out.
    """
    view = view_of(data)
    return _Scanner(Sections(view, [*hidden_ranges(view), *comment_ranges(view)])).run()


def comment_ranges(view: bytes) -> list[Range]:
    """Find the comments and the other markup that is not quoted, each with the lines indented below it."""
    ranges = []
    padded, at = b"\n" + view + b"\n", 0
    while found := _HIDDEN.search(padded, at):
        at = indented_end(view, line_end(view, found.start()), len(found[1].expandtabs()))
        ranges.append((found.start(), at))
    return ranges


def title_at(view: bytes, start: int) -> tuple[bytes, str, int] | None:
    """Recognise a title that starts at a position.

    Returns:
        Its style (the underline character, doubled if there is an overline too), its text and its end; or None.
    """
    if found := _OVERLINED.match(view, start):
        return found[1] * 2, plain_title(found[2].decode()), found.end()
    found = _UNDERLINED.match(view, start)
    if found and len(found[2]) >= min(4, len(found[1].decode().rstrip()) - 1) and found[2] != b"::":
        return found[3], plain_title(found[1].decode()), found.end()
    return None


def plain_title(raw: str) -> str:
    """Remove roles and markup from a title, for display and search."""
    return heading_text(_INLINE.sub(lambda found: found[1] or found[2] or found[3] or "", raw[:2_000]))


class _Scanner:
    """Single-pass scanner over the blocks of a file; each method takes the start of a block and returns its end."""

    def __init__(self, sections: Sections) -> None:
        self._sections, self._view = sections, sections.view
        self._levels: dict[bytes, int] = {}
        self._objects: list[int] = []

    def run(self) -> list[Span]:
        end = 0
        while (start := self._sections.next_line(end)) is not None:
            while self._objects and self._indent(start) <= self._objects[-1]:
                self._sections.leave(_OBJECT_LEVEL + self._objects.pop())
            end = self._title(start) or self._directive(start) or self._target(start) or self._paragraph(start)
        return self._sections.finish()

    def _indent(self, start: int) -> int:
        return indent_of(self._view[start : line_end(self._view, start)])

    def _title(self, start: int) -> int | None:
        """Enter a section; the format ranks the styles of titles by their first appearance."""
        if not (title := title_at(self._view, start)):
            return None
        style, words, end = title
        self._sections.enter(self._levels.setdefault(style, len(self._levels) + 1), words, start, end)
        return end

    def _directive(self, start: int) -> int | None:
        if not (found := _DIRECTIVE.match(self._view, start)):
            return None
        name, argument, end, indent = found[1].lower(), found[2].strip(), found.end(), self._indent(start)
        if _CODE.fullmatch(name):
            end = indented_end(self._view, end, indent)
            self._sections.add(start, end, is_example=True)
        elif argument and _OBJECT.fullmatch(name) and self._indent(self._sections.next_line(end) or start) > indent:
            self._objects.append(indent)
            self._sections.enter(_OBJECT_LEVEL + indent, _object_name(argument.decode()), start, end)
        elif name == b"literalinclude":
            self._sections.add(start, end, is_example=True)
        elif name.startswith(b"auto"):
            self._sections.extend(end)
        elif _SILENT.fullmatch(name):
            return end
        elif (argument and _NOTE.fullmatch(name)) or b"(" in argument:
            return self._paragraph(start)
        else:
            self._sections.lead(start, end)
        return end

    def _target(self, start: int) -> int | None:
        """Keep the address of a link with the text that uses it. A label belongs to no text."""
        if not (found := _TARGET.match(self._view, start)):
            return None
        if not found[0].rstrip().endswith(b":"):
            self._sections.extend(found.end())
        return found.end()

    def _paragraph(self, start: int) -> int:
        view = self._view
        found = _BLOCK_END.search(view, start)
        end = found.end() if found else len(view)
        text = view[start:end].rstrip()
        if text.lstrip() == b"::":
            self._sections.lead(start, end)
        elif not _MARKUP_ONLY.fullmatch(text):
            self._sections.add(start, end, is_example=text.lstrip().startswith(b">>>"))
        if text.endswith(b"::") and (margin := _BULLET.match(text, text.rfind(b"\n") + 1)):
            start, end = end, indented_end(view, end, len(margin[0].expandtabs()))
            self._sections.add(start, end, is_example=True)
        return end


def _object_name(signature: str) -> str:
    """Return the name of a described object: its signature without arguments, default and return type."""
    if signature.startswith("-"):
        return heading_text(signature)
    words = signature.partition("(")[0].partition("=")[0].partition(": ")[0].split()
    return heading_text(words[-1].lstrip("*&") if words and "(" in signature else " ".join(words))

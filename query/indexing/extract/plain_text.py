"""Plain text extractor, and the tests that tell prose from data and find the markup of a file without a telling
extension.
"""

from __future__ import annotations

import re

from query.indexing.extract.rst import comment_ranges, title_at
from query.indexing.extract.sections import Sections, line_end, view_of
from query.search.spans import Span, heading_text, hidden_ranges

SAMPLE_BYTES = 16_384
"""Bytes at the start of a file that decide whether it is prose."""
PROSE_SHARE_MIN = 0.3
"""Least share of the sample that must stand in lines that read like sentences; a file with less is data."""

_MARKUPS = (
    ("rst", re.compile(rb"\n\.\. (?:[\w:-]{1,40}::\s|_[^\n:]{1,200}:\s)|:(?:ref|doc|class|func|mod|meth):`")),
    (
        "asciidoc",
        re.compile(rb"\n(?:\[source[,\]]|\[verse\]|\[comment\]|//// ?\n|include::|ifn?def::|={1,2} \w[^\n=]*+\n)"),
    ),
    ("markdown", re.compile(rb"\n(?:```[a-z]{1,20} ?\n|\[//\]:| ?\n#{1,3} ++[^\s#].*+\n ?\n)")),
)
_SENTENCE = re.compile(
    r"(?<!\S)[^\W\d_]{1,30}+,? ++[^\W\d_]{1,30}+,? "
    r"++[^\W\d_]|[\u0900-\u0eff\u1000-\u109f\u1780-\u17ff\u3001-\u9fff][^\x00-\x1f!-~]{11}|。"
)
_RECORD = re.compile(
    r"\W?\d{2,4}[-/]\d\d[-/]\d\d[ T]\d\d:|[#{]|\"[^\"]*+\"[:,]|[\w.-]++ "
    r"?=|[^\t]{4,}+\t|\d++\t|[^,;|]*+[,;|][^\s\d]|(?:INFO|DEBUG|WARN|ERROR)\b"
)
"""Start of a line of a log, a table or a settings file."""
_RELEASE = re.compile(
    r"(?:(?:\* )?(?:\w{1,20} ){0,2}(?:changes|new|news) (?:in|for|with|since) (?:[\w-]{1,30} ){0,2}|[\w.+-]{1,30}:? "
    r"(?:version )?)?"
    r"[(\[]?v?\d{1,4}\.\d[\w.+~-]*+[)\]]?(?:[,:]| [-–/(\[].*|,? .{0,30}\d{4}\)?:?| \w++; "
    r"urgency.*)?|\d{4}-\d\d-\d\d(?: .*)?",
    re.IGNORECASE,
)
_NUMBERED = re.compile(r"(\d{1,2}(?:\.\d{1,2}){0,3})\.? [^\W\da-z](?:[^.,:;]{0,60}|\S*+(?: \S++){0,3}(?<=\.))")
_CLAUSE = re.compile(rb"[ \t]*+(\d{1,2}\. [A-Z][\w ]{1,50}+)\. ")
"""Title at the start of a numbered paragraph, as licences have them."""
_LABEL = re.compile(r"(?!END OF)[A-Z][\w/+'-]*+(?: [\w/+'&-]++){0,4}|[^.]{8,80}[?？]|[■◆【].{1,40}")
_BLOCK_END = re.compile(rb"\n(?=[ \t\f]*+(?:\n|[-*+o] |\d{1,3}[.)] )|(?:[Vv]ersion |v)?\d{1,4}\.\d)")
_LOOSE_LEVEL = 100
"""Outline level of headings without an underline, below all that have one."""


def markup_of(data: bytes) -> str | None:
    """Return ``rst``, ``asciidoc`` or ``markdown`` if a file contains markup that is typical of that format."""
    view = b"\n\n" + view_of(data)
    return next((name for name, pattern in _MARKUPS if pattern.search(view)), None)


def is_prose(data: bytes) -> bool:
    """Return whether a file is written for readers, unlike a word list, table, log or settings file."""
    view = view_of(data[:SAMPLE_BYTES]).lstrip()
    lines = [line.strip() for line in view.decode(errors="ignore").split("\n")]
    prose = sum(len(line) for line in lines if _SENTENCE.search(line) and not _RECORD.match(line))
    return prose > 0 and (
        prose >= PROSE_SHARE_MIN * sum(map(len, lines)) or bool(title_at(view.decode(errors="ignore").encode(), 0))
    )


def extract_untrusted(data: bytes, title: str = "") -> list[Span]:
    """Extract the paragraphs of plain text, under the lines that look like headings.

    Args:
        data: Content of the file, at most 1 MiB, UTF-8.
        title: Outermost heading, if the file's name tells its subject.

    Returns:
        Spans of kind ``section`` in the file's order.
    """
    view = view_of(data)
    sections = Sections(view, [*hidden_ranges(view), *comment_ranges(view)], title)
    levels: dict[bytes, int] = {}
    view, end = sections.view, 0
    guessed = 0
    while (start := sections.next_line(end)) is not None:
        if underlined := title_at(view, start):
            style, words, end = underlined
            sections.enter(levels.setdefault(style, len(levels) + 1), words, start, end)
            guessed = 0
            continue
        end = line_end(view, start)
        level = _guessed_level(view, start, end)
        if level > guessed and sections.next_line(end) is not None:
            sections.enter(_LOOSE_LEVEL + level, heading_text(view[start:end].decode()).strip("*:. "), start, end)
            guessed = level
        else:
            if title and (clause := _CLAUSE.match(view, start)):
                sections.enter(_LOOSE_LEVEL + 3, heading_text(clause[1].decode()), start, start)
            found = _BLOCK_END.search(view, start)
            end, guessed = found.end() if found else len(view), 0
            sections.add(
                start,
                end,
                is_example=view.startswith((b"\t", b"    ", b"$ ", b"  $ "), start) and b". " not in view[start:end],
            )
    return sections.finish()


def _guessed_level(view: bytes, start: int, end: int) -> int:
    """Return the level of a line that is a release, is in capitals, is numbered or is a few words alone; else 0."""
    words = " ".join(view[start:end].decode().split()) if end - start <= 160 else ""
    below = view[end : line_end(view, end)]
    is_flush, is_alone = not view[start : start + 1].isspace(), not below.strip()
    if is_flush and _RELEASE.fullmatch(words) and not words.endswith("."):
        return 1
    if is_alone and (numbered := _NUMBERED.fullmatch(words)):
        return 3 + numbered[1].count(".")
    if (
        words.isupper()
        and len(words) <= 64
        and re.fullmatch(r"(?!END OF)[A-Z][A-Z ,&/'-]{2,}:?", words)
        and (is_alone or not below.isupper())
    ):
        return 2
    return 2 if is_flush and is_alone and _LABEL.fullmatch(words) else 0

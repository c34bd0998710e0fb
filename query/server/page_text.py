"""A project's text as HTML. All of it is escaped; only the grid of a Markdown table and marks on words are added."""

from __future__ import annotations

import html
import re
from collections.abc import Iterator
from itertools import groupby
from operator import itemgetter

from query.search.bigrams import is_run
from query.search.question import folded, terms_of

_INVISIBLE = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\U000e0000-\U000e007f]")
_ENDING = "(?:ing|ie[sd]|e[sd]?|s|y)"
_LETTER = "[A-Za-z\u00c0-\u052f]"
_FENCE = re.compile(r"\s*(`{3,}+(?!.*`)|~{3,})")
_BORDER = re.compile(r"(?<!\\)\|")
_DASHES = re.compile(":?-+:?")


def searched_words(question: str) -> re.Pattern[str] | None:
    """Make the pattern of a question's words, with any common English ending and as parts of camel-case names."""
    forms = []
    for term in terms_of(folded(question)):
        if is_run(term.word):
            forms.append(re.escape(term.word))
        elif not term.is_framing:
            stem = re.sub(rf"(?<=\w{{3}}){_ENDING}$", "", term.word)
            ending = f"(?:{re.escape(stem[-1])}?{_ENDING})?" if len(stem) > 2 else ""
            forms.append(f"(?i:{re.escape(stem)}{ending})")
    border = f"(?:(?<!{_LETTER})|(?!{_LETTER})|(?<=[a-z])(?=[A-Z]))"
    return re.compile(f"{border}({'|'.join(forms)}){border}") if forms else None


def escaped(text: str, words: re.Pattern[str] | None = None) -> str:
    """Escape text, mark the words in it, and show the characters that could hide or reorder it."""
    pieces = (
        html.escape(_INVISIBLE.sub(lambda found: f"<U+{ord(found[0]):04X}>", piece))
        for piece in (words.split(text) if words else [text])
    )
    return "".join(f"<mark>{piece}</mark>" if at % 2 else piece for at, piece in enumerate(pieces))


def quoted(text: str, path: str, words: re.Pattern[str] | None) -> str:
    """Show a quote as preformatted text, but the tables of a Markdown file as tables."""
    lines = (
        _find_rows(text.split("\n"))
        if path.lower().endswith((".md", ".mdx", ".markdown", ".ipynb"))
        else [(False, text)]
    )
    parts = []
    for is_table, group in groupby(lines, itemgetter(0)):
        block = [line for _, line in group]
        if is_table:
            parts.append(_table(block, words))
        elif plain := "\n".join(block).strip("\r\n"):
            parts.append(f'<pre dir="auto">{escaped(plain, words)}</pre>')
    return "".join(parts)


def _find_rows(lines: list[str]) -> Iterator[tuple[bool, str]]:
    """Tell for each line whether it is a row of a table. A quote may begin in a long table, below its header."""
    fence, is_row = "", lines[0].startswith("|") and lines[0].rstrip().endswith("|")
    for line, below in zip(lines, [*lines[1:], ""], strict=True):
        if (found := _FENCE.match(line)) and found[1].startswith(fence):
            fence = "" if fence else found[1]
        is_row = not fence and "|" in line and (is_row or _is_delimiter(below))
        yield is_row, line


def _is_delimiter(line: str) -> bool:
    return "|" in line and all(map(_DASHES.fullmatch, _cells(line)))


def _cells(line: str) -> list[str]:
    cells = _BORDER.split(line.strip().removeprefix("|"))
    return [cell.strip().replace("\\|", "|") for cell in (cells if cells[-1] else cells[:-1])] or [""]


def _table(lines: list[str], words: re.Pattern[str] | None) -> str:
    rows = [("td", line) for line in lines]
    if len(lines) > 1 and _is_delimiter(lines[1]):
        rows[:2] = [("th", lines[0])]
    columns, body = len(_cells(lines[0])), ""
    for tag, line in rows:
        cells = _cells(line)
        if len(cells) > columns or any(cell.count("`") % 2 for cell in cells):  # A pipe belongs to a cell's text.
            body += f'<tr><{tag} colspan="{columns}">{escaped(line, words)}</{tag}></tr>'
        else:
            body += f"<tr>{''.join(f'<{tag}>{escaped(cell, words)}</{tag}>' for cell in cells)}</tr>"
    return f'<div class="table"><table dir="auto">{body}</table></div>'

"""Chooses the sentences and lines that stand for a folded quote. They follow each other in it, and are unchanged."""

from __future__ import annotations

import re
from itertools import groupby
from operator import itemgetter
from typing import NamedTuple

from query.server.page_text import FENCE, escaped, line_kinds, with_inline_code

SEEN_CHARS = 130
"""Characters that a phone shows of a folded quote; the searched words are counted in these."""
EXCERPT_CHARS = 400
"""Characters that are sent, which fill the folded lines of a wide screen."""

_TITLE = re.compile(r"\A\s*(?:[#=]{1,6} .*\n|(?:\W{3,}\n)?.+\n[-=~^*#`\"'+]{3,}[ \r]*\n)\s*(?=\S)")
_BETWEEN_SENTENCES = re.compile(r"(?<=[^\d.][.!?])\s+|(?<=\u3002)|\n\s*\n|\n(?=\s*(?:[-*+|]|\d+\.) )")


class _Piece(NamedTuple):
    is_code: bool
    text: str


def best_lines(text: str, path: str, words: re.Pattern[str] | None, *, is_code: bool) -> str:
    """Show a quote from the sentence or line on that is followed by the most different words of the question."""
    pieces = _pieces(text if is_code else _TITLE.sub("", text), path, is_code=is_code)  # The page shows the heading.

    def rank(start: int) -> tuple[float, bool]:
        if words is None:
            return 0, False
        seen = " ".join(piece.text for piece in pieces[start : start + 20])[:SEEN_CHARS]
        stems = {word.lower()[:5] for word in words.findall(seen)}
        # The middle of an example says less than the sentence above it.
        return len(stems) - 0.5 * pieces[start].is_code, bool(words.search(pieces[start].text))

    shown = ""
    follows_code = False
    room = EXCERPT_CHARS
    for piece in pieces[max(range(len(pieces)), key=rank, default=0) :]:
        if room <= 0:
            break
        part = piece.text[:room]
        shown += "<br>" if follows_code and piece.is_code else " "
        shown += f"<code>{escaped(part, words)}</code>" if piece.is_code else with_inline_code(part, words)
        follows_code = piece.is_code
        room -= len(piece.text)
    return shown.lstrip()


def _pieces(text: str, path: str, *, is_code: bool) -> list[_Piece]:
    lines = text.split("\n")
    pieces = []
    for kind, group in groupby(zip(line_kinds(lines, path, is_code=is_code), lines, strict=True), itemgetter(0)):
        block = [line for _, line in group]
        if kind == "code":
            pieces += [_Piece(True, line.strip()) for line in block if not FENCE.match(line)]
        else:
            pieces += [_Piece(False, sentence.strip()) for sentence in _BETWEEN_SENTENCES.split("\n".join(block))]
    return [piece for piece in pieces if piece.text]

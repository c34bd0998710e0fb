"""Literals: the parts of a question that are meant letter by letter, such as versions, symbols, paths and
error texts.
"""

from __future__ import annotations

import re
from typing import NamedTuple

LITERALS_MAX = 4
"""Versions, symbols and paths of a question that are searched as such; further ones only count as words."""
PHRASE_WORDS_MAX = 12
"""Words of a literal that are searched in their order; further ones only count as words."""
SHINGLE_WORDS = 4
SHINGLES_MAX = 6
"""Pieces of an error text that are searched; the rest only counts as words."""

VERSION = re.compile(
    r"(?<![\w.])[vV]?(\d{1,5}(?:\.\d{1,5}){1,3}(?:-?(?:a|b|rc|alpha|beta)\.?\d{1,3})?)(?!\w)", re.ASCII
)
_SIGN = re.compile(r"[_.:/`(-]|[A-Za-z][A-Z]")
_TOKEN = re.compile(r"[\w$@./:`(-]+", re.ASCII)
_CODE = re.compile(r"[a-z][A-Z]|[A-Z]{2}[a-z]{2}|\w(?:_|\.|::|/)\w\w|\w_\w|^--\w|^`|\w\(|^__", re.ASCII)
_WORD = re.compile(r"[a-z0-9]+")
_QUOTED = re.compile(
    r"""["`\u201c\u300c]([^"`\u201c\u201d\u300c\u300d]{8,300})["`\u201d\u300d]|(?<!\w)'([^']{8,300})'|: (.{8,300})"""
)
_ASKING = re.compile(r"(?i)\W*(?:how|what|why|where|when|which|who|can|is|are|does|do|should|may|i)\b")


class Literal(NamedTuple):
    """A literal.

    Attributes:
        kind: ``version``, ``symbol`` (also a path or an option), or ``compound`` for words with hyphens.
        text: The literal in lower case.
        phrase: Its words, separated by blanks.
    """

    kind: str
    text: str
    phrase: str


def literals_of(text: str) -> list[Literal]:
    """Find the versions, symbols and paths of a question, at most LITERALS_MAX."""
    if not _SIGN.search(text):
        return []
    found = {version: "version" for version in VERSION.findall(text)}
    for token in _TOKEN.findall(VERSION.sub(" ", text)):
        bare = token.strip("$@./:`(-").partition("(")[0].lower()
        if _CODE.search(token):
            found[bare] = "symbol"
        elif "-" in bare:
            found[bare] = "compound"
    literals = [
        Literal(kind, bare, " ".join(_WORD.findall(bare)[:PHRASE_WORDS_MAX]))
        for bare, kind in found.items()
        if len(bare) <= 200
    ]
    return [literal for literal in literals if literal.phrase][:LITERALS_MAX]


def shingles_of(text: str) -> list[str]:
    """Split a pasted message into overlapping phrases, so that it is found even if it has other names and numbers in
    it.

    The message is the whole of a text that is not worded as a question; else what stands in quotes or after a colon.
    """
    quoted = _QUOTED.search(text)
    message = "".join(quoted.groups("")) if quoted else ""
    words = _WORD.findall((message if _ASKING.match(text) or message.count(" ") >= 2 else text).lower())
    if len(words) < (2 if quoted else SHINGLE_WORDS):
        return []
    last = max(len(words) - SHINGLE_WORDS, 0)
    starts = [*range(0, last, 1 if last < SHINGLES_MAX else 2), last][:SHINGLES_MAX]
    return list(dict.fromkeys(" ".join(words[at : at + SHINGLE_WORDS]) for at in starts))

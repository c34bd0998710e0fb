"""Passages: spans and questions as the models read them."""

from __future__ import annotations

import re

PASSAGE_VERSION = 1
"""Version of :func:`passage`; vectors of another one are computed again."""
CHARS_MAX = 1_200
"""Characters of a passage or a question that a model receives; the rest is ignored."""

_MARKUP = re.compile(
    r"\]\([^)\s]{0,400}\)|https?://\S+|</?(?:a|img|div|p|br|span|h\d|details|summary)\b[^<>]{0,400}>|\{#[\w-]{1,100}\}"
    r"|:[a-z:]{2,20}:(?=`)|\.\. [\w-]{1,30}::|\.\. _[\w-]{1,80}:|```\w*|//[/!]?|[-=:.+^]{2,}|[^\w\s.,:?'+-]|_"
)
_HUMP = re.compile(r"(?<=[a-z]{2})(?=[A-Z][a-z])")
_NOT_LATIN = re.compile(r"[^\W\d\x00-\u024f]")
_LATIN_WORD = re.compile(r"[A-Za-z]+")


def passage(path: str, trail: str, heading: str, text: str) -> str:
    """Join the name of a span's file, its nearest headings and its text."""
    names = [path.rpartition("/")[2].partition(".")[0], *trail.splitlines()[-2:], heading]
    title = ", ".join(dict.fromkeys(filter(None, map(plain, names))))
    return f"{title}: {plain(text)}"[:CHARS_MAX]


def plain(text: str) -> str:
    """Remove markup and addresses, which would use up the few tokens that a model reads, and split names into words."""
    return " ".join(_HUMP.sub(" ", _MARKUP.sub(" ", text)).lower().split())[:CHARS_MAX]


def is_latin(text: str) -> bool:
    """Return whether a text is mainly in Latin script; the models know no other."""
    return 2 * len(_NOT_LATIN.findall(text)) < len(_LATIN_WORD.findall(text))

"""Parser for questions: turns an outsider's text into search terms.

A question becomes at most TERMS_MAX words of letters and digits. Each is quoted for the full-text index, so that
operators, column names, wildcards and quotes in the question have no effect.
"""

from __future__ import annotations

import re
import unicodedata
from dataclasses import dataclass, replace
from typing import NamedTuple

from mesh.base.errors import Refused
from query.search.bigrams import is_run, split_question, split_runs
from query.search.literals import VERSION
from query.search.stop_words import stop_words

QUESTION_BYTES_MAX = 8_192
"""Bytes of a question; a longer one is refused."""
ALSO_MAX = 3
"""Other phrasings of a question; with more it is refused."""
ALSO_BYTES_MAX = 1_024
"""Bytes of another phrasing; a longer one is refused."""
TERMS_MAX = 24
"""Words of a question that are searched; further words are ignored."""
TERM_CHARS_MAX = 64
"""Characters of a search word; the rest of a longer word is cut off."""
LIMIT_DEFAULT = 5
LIMIT_MAX = 20
"""Answers that one question can ask for; a higher ``limit`` is refused."""
KINDS = ("section", "docstring", "signature", "fact")
"""Kinds of spans that a question can be limited to."""

_WORD = re.compile(r"[^\W_]+")
_HUMP = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+|[0-9]+")
_CAMEL = re.compile(r"[a-z][A-Z]|[A-Z]{2}[a-z]{2}")
_INVISIBLE = re.compile("[\u00ad\u200e\u200f\u202a-\u202e\u2060-\u2069\ufeff]")
_MARKS = re.compile(r"([\W\uff9e\uff9f]{30})[\W\uff9e\uff9f]+")
_FRAMING_TEXT = """
arranged built designed done handle handled handles happen happens implement implemented implements look looks organised
organized set setup structured work worked working works
describe explain find learn mean means see show tell understand
avoid keep prevent put take turn
app application code codebase library package program project repo repository service software system tool
approach details kind overview part parts place purpose sort summary way ways
best currently different exactly new possible several together
方法 仕方 手順 方 使 行 知 分 방법
"""
_FRAMING = frozenset(_FRAMING_TEXT.split())
"""Words that frame a question without being its subject, one group a line: how something is arranged or done, verbs of
asking, light verbs, words for the whole project, words for the form of the answer, and adverbs. They are searched like
other words, because a heading may contain them, but a text can be an answer without them."""


class BadQuestion(Refused):
    """The question is malformed or exceeds a limit."""

    kind = "bad_question"


class Term(NamedTuple):
    """One search term.

    Attributes:
        word: The word in lower case.
        typed: The word as it stands in the question.
        is_framing: The word only frames the question, see ``_FRAMING_TEXT``.
        run: For a bigram, number of the run of characters that it is from; else None.
        weight: 1 for a word; less for a bigram, so that a long run does not count as many words.
    """

    word: str
    typed: str
    is_framing: bool
    run: int | None
    weight: float


@dataclass(frozen=True, slots=True)
class Question:
    """A parsed question.

    Attributes:
        text: The question as asked, with invalid characters replaced.
        terms: The search terms, at most TERMS_MAX; empty if the text contains no word.
        limit: Number of answers wanted, 1 to LIMIT_MAX.
        kinds: Kinds of spans wanted, in the order of KINDS; empty for all.
        offset: Number of best answers to skip, for a further page.
        also: Other phrasings.
    """

    text: str
    terms: tuple[Term, ...]
    limit: int
    kinds: tuple[str, ...] = ()
    offset: int = 0
    also: tuple[str, ...] = ()

    def phrased(self, text: str) -> Question:
        """Return it in another phrasing."""
        return replace(self, text=text, terms=terms_of(folded(text)), also=())


def question_untrusted(
    text: object, limit: object = LIMIT_DEFAULT, kinds: object = None, also: object = None
) -> Question:
    """Validate a question and its limit, and extract the search terms.

    Args:
        text: The question; must be a text of 1 to QUESTION_BYTES_MAX bytes that is not blank.
        limit: Number of answers; must be 1 to LIMIT_MAX.
        kinds: A list of KINDS; None or an empty list for all.
        also: A list of other phrasings, or a single one; blank and repeated ones are ignored.

    Returns:
        The question.

    Raises:
        BadQuestion: The text, the limit, a kind or a phrasing is invalid.
    """
    if type(text) is not str:
        raise BadQuestion("question must be a text", reason="no_question")
    clean = _clean(text)
    if len(clean.encode()) > QUESTION_BYTES_MAX:
        raise BadQuestion(f"a question has at most {QUESTION_BYTES_MAX} bytes", reason="too_long")
    if not clean.strip():
        raise BadQuestion("the question is empty", reason="no_question")
    if type(limit) is not int or not 1 <= limit <= LIMIT_MAX:
        raise BadQuestion(f"limit must be a whole number from 1 to {LIMIT_MAX}", reason="bad_limit")
    kinds = () if kinds is None else kinds
    if not isinstance(kinds, (list, tuple)) or any(kind not in KINDS for kind in kinds):
        raise BadQuestion(f"kinds must be a list of: {', '.join(KINDS)}", reason="bad_kinds")
    also = () if also is None else [also] if type(also) is str else also
    if not isinstance(also, (list, tuple)) or len(also) > ALSO_MAX or not all(map(_is_phrasing, also)):
        raise BadQuestion(f"also takes up to {ALSO_MAX} texts of at most {ALSO_BYTES_MAX} bytes", reason="bad_also")
    others = tuple(one for one in dict.fromkeys(map(_clean, also)) if one.strip() and one != clean)
    return Question(clean, terms_of(folded(clean)), limit, tuple(one for one in KINDS if one in kinds), also=others)


def _clean(text: str) -> str:
    return text[: QUESTION_BYTES_MAX + 1].encode(errors="replace").decode().replace("\0", " ")


def _is_phrasing(value: object) -> bool:
    return type(value) is str and len(_clean(value).encode()) <= ALSO_BYTES_MAX


def terms_of(text: str) -> tuple[Term, ...]:
    """Extract at most TERMS_MAX search terms from a question in normal form, in order and without repetitions.

    Versions are left to :mod:`query.search.literals`. Stop words are dropped, unless the question has nothing else.
    """
    rest, versions = VERSION.subn(" ", text)
    return content_terms(rest) or (() if versions else _terms(text, is_whole=True))


def content_terms(text: str) -> tuple[Term, ...]:
    """Extract the terms of a text in normal form that are no stop words, at most TERMS_MAX."""
    return _terms(text, is_whole=False)


def _terms(text: str, *, is_whole: bool) -> tuple[Term, ...]:
    words: list[tuple[str, int | None, float]] = []
    for number, pieces in enumerate(split_question(text, is_whole=is_whole)):
        if is_run(pieces[0]):
            words += [(piece, number, len(pieces) ** -0.5 if len(piece) > 1 else 0.5) for piece in pieces]
        else:
            words += [(word[:TERM_CHARS_MAX], None, 1.0) for word in _WORD.findall(pieces[0])]
    ignored = frozenset() if is_whole else stop_words({word.lower() for word, _, _ in words})
    terms: dict[str, Term] = {}
    for word, run, weight in words:
        lower = word.lower()
        if lower not in ignored and lower not in terms and len(terms) < TERMS_MAX:
            terms[lower] = Term(lower, word, lower in _FRAMING, run, weight)
    return tuple(terms.values())


def folded(text: str) -> str:
    """Bring a question into normal form: NFKC without invisible characters, and no longer than a question may be.

    Long runs of marks are cut first, because the time to normalise them grows with the square of their length.
    """
    if text.isascii():
        return text
    return unicodedata.normalize("NFKC", _MARKS.sub(r"\1 ", _INVISIBLE.sub("", text)))[:QUESTION_BYTES_MAX]


def indexed(text: str) -> str:
    """Return a text as the full-text index receives it, so that the terms of a question match it."""
    return text if text.isascii() else split_runs(unicodedata.normalize("NFKC", _INVISIBLE.sub("", text)))


def camel_parts(text: str) -> str:
    """Return the parts of the camel-case words of a text, so that ``clock`` finds ``MockClock``."""
    if not _CAMEL.search(text):
        return ""
    return " ".join(part for word in _WORD.findall(text) if _CAMEL.search(word) for part in _HUMP.findall(word))

"""Parser for questions: turns an outsider's text into search terms.

A question becomes at most TERMS_MAX words of letters and digits. Each is quoted for the full-text index, so that
operators, column names, wildcards and quotes in the question have no effect.
"""

from __future__ import annotations

import json
import re
import unicodedata
from dataclasses import dataclass
from typing import Any, NoReturn

from mesh.base.errors import Refused
from query.search.bigrams import is_run, split_question, split_runs
from query.search.stop_words import stop_words

QUESTION_BYTES_MAX = 8_192
"""Bytes of a question; a longer one is refused."""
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
_FRAMING_TEXT = """
arranged built designed done handle handled handles happen happens implement implemented implements look looks organised
organized set setup structured work worked working works
describe explain find learn mean means see show tell understand
app application code codebase library package program project repo repository service software system tool
approach details kind overview part parts place purpose sort summary way ways
best currently different exactly new possible together
方法 방법
"""
_FRAMING = frozenset(_FRAMING_TEXT.split())
"""Words that frame a question without being its subject, one group a line: how something is arranged or done, verbs of
asking, words for the whole project, words for the form of the answer, and adverbs. They are searched like other words,
because a heading may contain them, but a text can be an answer without them."""


class BadQuestion(Refused):
    """The question is malformed or exceeds a limit."""

    kind = "bad_question"


@dataclass(frozen=True, slots=True)
class Term:
    """One search term.

    Attributes:
        word: The word in lower case.
        expression: The word as a quoted full-text expression.
        is_framing: The word only frames the question, see ``_FRAMING_TEXT``.
        run: For a bigram, number of the run of characters that it is from; else None.
    """

    word: str
    expression: str
    is_framing: bool = False
    run: int | None = None


@dataclass(frozen=True, slots=True)
class Question:
    """A parsed question.

    Attributes:
        text: The question as asked, with invalid characters replaced.
        terms: The search terms, at most TERMS_MAX; empty if the text contains no word.
        limit: Number of answers wanted, 1 to LIMIT_MAX.
        kinds: Kinds of spans wanted, in the order of KINDS; empty for all.
        offset: Number of best answers to skip, for a further page.
    """

    text: str
    terms: tuple[Term, ...]
    limit: int
    kinds: tuple[str, ...] = ()
    offset: int = 0


def parse_untrusted(body: bytes) -> Question:
    """Parse the JSON body of a question.

    Args:
        body: Any bytes, at most BODY_BYTES_MAX of the request filter.

    Returns:
        The question.

    Raises:
        BadQuestion: The body is not one JSON object with ``question`` and optionally ``limit``; the message is the
            reason.
    """
    try:
        value = json.loads(body.decode(), object_pairs_hook=_unique, parse_constant=_no_constant)
    except (ValueError, RecursionError):
        raise BadQuestion("the body is not a JSON object with unique field names", reason="bad_json") from None
    if type(value) is not dict:
        raise BadQuestion("the body is not a JSON object", reason="bad_json")
    unknown = sorted(set(value) - {"question", "limit"})
    if unknown:
        raise BadQuestion(f"unknown field {json.dumps(unknown[0][:40])}", reason="unknown_field", hint="the fields are question and limit")
    return question_untrusted(value.get("question"), value.get("limit", LIMIT_DEFAULT))


def question_untrusted(text: object, limit: object = LIMIT_DEFAULT, kinds: object = None, offset: int = 0) -> Question:
    """Validate a question and its limit, and extract the search terms.

    Args:
        text: The question; must be a text of 1 to QUESTION_BYTES_MAX bytes that is not blank.
        limit: Number of answers; must be 1 to LIMIT_MAX.
        kinds: A list of KINDS; None or an empty list for all.
        offset: Number of best answers to skip; from a verified cursor.

    Returns:
        The question.

    Raises:
        BadQuestion: The text, the limit or a kind is invalid.
    """
    if type(text) is not str:
        raise BadQuestion("question must be a text", reason="no_question")
    clean = text[: QUESTION_BYTES_MAX + 1].encode(errors="replace").decode().replace("\0", " ")
    if len(clean.encode()) > QUESTION_BYTES_MAX:
        raise BadQuestion(f"a question has at most {QUESTION_BYTES_MAX} bytes", reason="too_long")
    if not clean.strip():
        raise BadQuestion("the question is empty", reason="no_question")
    if type(limit) is not int or not 1 <= limit <= LIMIT_MAX:
        raise BadQuestion(f"limit must be a whole number from 1 to {LIMIT_MAX}", reason="bad_limit")
    kinds = () if kinds is None else kinds
    if not isinstance(kinds, (list, tuple)) or any(kind not in KINDS for kind in kinds):
        raise BadQuestion(f"kinds must be a list of: {', '.join(KINDS)}", reason="bad_kinds")
    return Question(clean, terms_of(clean), limit, tuple(kind for kind in KINDS if kind in kinds), offset)


def terms_of(text: str) -> tuple[Term, ...]:
    """Extract the search terms from a question.

    Stop words are dropped, unless the question has no other words. Words that only frame the question are marked,
    unless there are no others. A camel-case word such as a class name also matches its parts as separate words.

    Args:
        text: At most QUESTION_BYTES_MAX bytes.

    Returns:
        At most TERMS_MAX terms, in order and without repetitions.
    """
    words: list[tuple[str, int | None]] = []
    for number, pieces in enumerate(split_question(folded(text))):
        if is_run(pieces[0]):
            words += [(piece, number) for piece in pieces]
        else:
            words += [(word[:TERM_CHARS_MAX], None) for word in _WORD.findall(pieces[0])]
    ignored = stop_words({word.lower() for word, _ in words})
    chosen = [(word, run) for word, run in words if word.lower() not in ignored] or words
    is_all_framing = all(word.lower() in _FRAMING for word, _ in chosen)
    terms: dict[str, Term] = {}
    for word, run in chosen:
        if len(terms) == TERMS_MAX:
            break
        lower = word.lower()
        parts = _HUMP.findall(word) if word.isascii() else []
        expression = f'"{lower}"'
        if len(parts) > 1 and "".join(parts) == word:
            expression += ' OR "' + " ".join(parts).lower() + '"'
        elif run is not None and len(word) == 1:
            expression += " *"
        terms.setdefault(lower, Term(lower, expression, lower in _FRAMING and not is_all_framing, run))
    return tuple(terms.values())


def folded(text: str) -> str:
    """Normalise text to NFKC, so that composed, decomposed and full-width characters match each other."""
    return unicodedata.normalize("NFKC", text)


def indexed(text: str) -> str:
    """Return a text as the full-text index receives it, so that the terms of a question match it."""
    return split_runs(folded(text))


def symbol_words(symbol: str) -> str:
    """Append the parts of a symbol to it, for the index: so that ``clock`` finds ``MockClock``."""
    parts = [part for word in _WORD.findall(symbol) for part in _HUMP.findall(word)]
    return " ".join([symbol, *parts])


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    names = dict(pairs)
    if len(names) != len(pairs):
        raise ValueError("a name twice")
    return names


def _no_constant(name: str) -> NoReturn:
    raise ValueError(name)

"""Parser of the answer of another machine's index: known fields of known types pass, and its claims about
trust do not.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from mesh.base.codec import Malformed
from node.base.agents.transcript import encodable
from node.base.messages.share import ANSWER_BYTES_MAX
from query.search.injection import is_suspicious

ITEMS_MAX = 64
"""Items of one list or object in an answer; with more it is invalid."""

_CITATION = {
    "project": str,
    "commit": str,
    "path": str,
    "blob": str,
    "lines": (int, int),
    "bytes": (int, int),
    "sha256": str,
}
_QUOTE = {
    "id": str,
    "text": str,
    "heading": str | None,
    "kind": str,
    "score": int | float,
    "truncated": bool,
    "previous": str | None,
    "next": str | None,
    "citation": _CITATION,
}
_TOPIC = {"id": str, "heading": str | None, "path": str, "line": int}
_ANSWER = {
    "answers": [_QUOTE],
    "closest": [_QUOTE],
    "unknown_words": [str],
    "not_indexed": [str],
    "took_ms": int | float,
    "index_commit": str,
    "version": str | None,
    "tag": str | None,
    "stale": bool | None,
    "topics": [_TOPIC],
    "corrections": Mapping,
}
"""Shape of an answer: a dict names fields, a list has items of one shape, a tuple has fixed items, a Mapping has texts.
"""


def answer_untrusted(data: bytes, project: str, limit: int) -> dict[str, Any]:
    """Parse an answer to the fields of ``share index ask --json``.

    Args:
        data: Any bytes.
        project: The project that was asked.
        limit: Number of quotes that were asked for.

    Raises:
        Malformed: It is no answer to such a question.
    """
    if len(data) > ANSWER_BYTES_MAX:
        raise Malformed("the answer is too large")
    try:
        found = _checked(json.loads(data.decode()), _ANSWER)
    except (ValueError, RecursionError):
        raise Malformed("the answer is not JSON") from None
    quotes = found["answers"] + found["closest"]
    if len(quotes) > limit or any(quote["citation"]["project"] != project for quote in quotes):
        raise Malformed("the answer does not belong to the question")
    for quote in quotes:
        quote |= {"untrusted": True, "suspicious": is_suspicious(f"{quote['heading']}\n{quote['text']}")}
    return {
        "status": "ok" if found["answers"] else "no_answer",
        **found,
        "next_cursor": None,
        "budget": None,
        "untrusted": True,
    }


def _checked(value: object, shape: Any) -> Any:
    match shape, value:
        case dict(), dict() as given:
            return {name: _checked(given.get(name), inner) for name, inner in shape.items()}
        case list(), list() as items if len(items) <= ITEMS_MAX:
            return [_checked(item, shape[0]) for item in items]
        case tuple(), list() as items if len(items) == len(shape):
            return list(map(_checked, items, shape))
        case dict() | list() | tuple(), _:
            pass
        case _, dict() as texts if shape is Mapping and len(texts) <= ITEMS_MAX:
            return {encodable(name): _checked(text, str) for name, text in texts.items()}
        case _, str() as text if isinstance(text, shape):
            return encodable(text)
        case _, (int() | float() | None) as plain if abs(plain or 0) < 1 << 53 and isinstance(plain, shape):
            return plain
    raise Malformed("a field of the answer has a wrong type or size")

"""Audit log as a hash chain: each row has a keyed hash that covers the row and the hash of the row before it.

A changed, moved or removed row breaks the chain. Rows removed from the end show by a head, the number and hash of
the last row, that was kept elsewhere.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from mesh.base.clock import rfc3339
from mesh.base.crypto import digest, same
from mesh.base.names import base32
from query.access.token import without_secrets

FIRST_LINK = bytes(32)
"""Hash that precedes the first row of the chain."""
QUESTION_BYTES_MAX = 512
"""Characters of a question in the audit log, after escaping; the rest is cut off."""
HEAD_BYTES_MAX = 128
"""Bytes of a head as text; a longer text is none."""
SPANS_MAX = 20
"""Ids of quotes that are recorded for one answer; further ones are left out."""

ANSWERS = "answers"
"""Operation of a row that lists the answers to earlier rows: a request is committed before its answer is known."""
CUT = "cut"
"""Operation of a row which says that rows were missing at the end of the log."""
ACCEPT = "accept"
"""Operation of a row by which the owner accepts the cuts before it."""

_HEAD = re.compile(rb"([0-9]{1,18})-([0-9a-f]{64})-[0-9a-f]{32}")
_ANSWER = re.compile(r"^([0-9]{1,18}) ([0-9]{1,9}\.[0-9]) ([!-~]*) (?:(ok|no_answer) )?([ -~]*)$", re.MULTILINE)
_TYPES = (int, int, bytes, str, str, str, str, str, bytes, int, bytes, bytes)


class Head(NamedTuple):
    """Number and hash of the last row of a log."""

    number: int
    link: bytes


class Answer(NamedTuple):
    """Summary of the answer to the request in the row ``number``; only that to a question has a ``status``."""

    number: int
    took_ms: float
    commit: str
    spans: Sequence[str]
    status: str = ""


@dataclass(frozen=True, slots=True)
class Row:
    """One row of the audit log: an attempt to use a grant, or a change of one.

    Attributes:
        number: Row number; counts from 1 without gaps.
        at_ms: Time in milliseconds since 1970.
        grant: Id of the grant, or empty if the token was invalid.
        project: Project of the request, or empty.
        operation: That of a request, such as ``ask``; ``grant``, ``rotate``, ``revoke``, ``reset-clock``; ANSWERS, CUT
            or ACCEPT.
        outcome: ``done`` or ``denied``.
        reason: Code of the reason, or empty.
        question: The question, escaped by :func:`escaped`.
        remote: Keyed hash of the client's address, or empty.
        quiet: Number of refused and free requests before this row that were only counted, not written.
    """

    number: int
    at_ms: int
    grant: bytes
    project: str
    operation: str
    outcome: str
    reason: str
    question: str
    remote: bytes
    quiet: int

    def as_json(self, label: str | None, answer: Answer | None) -> dict[str, Any]:
        """Return the fields that ``share audit --json`` prints."""
        try:
            question = json.loads(f'"{self.question}"')
        except ValueError:
            question = self.question
        return {
            "number": self.number,
            "at": rfc3339(self.at_ms),
            "grant": base32(self.grant) or None,
            "label": label,
            "project": self.project or None,
            "operation": self.operation,
            "outcome": self.outcome,
            "reason": self.reason or None,
            "question": without_secrets(question),
            "client": self.remote.hex() or None,
            "unlogged_before": self.quiet,
            "status": (answer and answer.status) or None,
            "spans": answer and list(answer.spans),
            "index_commit": answer and answer.commit,
            "took_ms": answer and answer.took_ms,
        }


@dataclass(frozen=True, slots=True)
class Verdict:
    """Result of the check of a log.

    Attributes:
        rows: Number of rows that match.
        head: The last of them.
        broken_at: Number of the first row that was changed or follows a gap, or None.
        cuts: The CUT rows that the owner has not accepted.
    """

    rows: int
    head: Head
    broken_at: int | None
    cuts: Sequence[Row]


def escaped(text: str, chars_max: int = QUESTION_BYTES_MAX) -> str:
    """Escape an outsider's text as ASCII JSON, so that it cannot forge log lines or control a terminal.

    Args:
        text: Any text; the secrets of tokens in it are blanked.
        chars_max: Greatest length of the result.

    Returns:
        Printable ASCII characters, without enclosing quotes; no escape sequence is cut.
    """
    text = without_secrets(text[:chars_max])
    if len(whole := json.dumps(text)[1:-1]) <= chars_max:
        return whole
    pieces: list[str] = []
    left = chars_max
    for character in text:
        piece = json.dumps(character)[1:-1]
        left -= len(piece)
        if left < 0:
            break
        pieces.append(piece)
    return "".join(pieces)


def link(key: bytes, before: bytes, row: Row) -> bytes:
    """Compute the chained hash of a row.

    Args:
        key: 32 secret bytes.
        before: Hash of the previous row, or FIRST_LINK.
        row: The row.

    Returns:
        32 bytes.
    """
    parts = (
        before,
        str(row.number).encode(),
        str(row.at_ms).encode(),
        row.grant,
        row.project.encode(),
        row.operation.encode(),
        row.outcome.encode(),
        row.reason.encode(),
        row.question.encode(),
        row.remote,
        str(row.quiet).encode(),
    )
    return digest(*parts, key=key, person=b"hivemesh-audit")


def is_row(stored: Sequence[Any]) -> bool:
    """Return whether stored values can be the fields of a row; SQLite lets an editor put any type in any column."""
    return all(type(value) is kind for value, kind in zip(stored, _TYPES, strict=False)) and 0 <= stored[1] < 1 << 47


def verify(key: bytes, stored: Iterable[Sequence[Any]], rows_max: int) -> Verdict:
    """Check a whole log.

    Args:
        key: The key that the hashes were made with.
        stored: For each row its fields, the hash before it and its own; oldest first.
        rows_max: Number of rows that a log keeps; a shorter one must begin with row 1.
    """
    count, head = 0, Head(0, FIRST_LINK)
    cuts: list[Row] = []
    for values in stored:
        *fields, before, stated = values
        row = Row(*fields)
        if (
            not is_row(values)
            or (count and head != (row.number - 1, before))
            or not same(link(key, before, row), stated)
        ):
            return Verdict(count, head, row.number, cuts)
        count, head = count + 1, Head(row.number, stated)
        if row.operation == CUT:
            cuts.append(row)
        elif row.operation == ACCEPT:
            cuts.clear()
    return Verdict(count, head, head.number - count + 1 if count < min(head.number, rows_max) else None, cuts)


def head_text(key: bytes, head: Head) -> str:
    """Format a head with a MAC, so that nobody without the key can make one for an earlier row."""
    text = f"{head.number}-{head.link.hex()}"
    return f"{text}-{digest(text.encode(), size=16, key=key, person=b'hivemesh-head').hex()}"


def head_from_untrusted(key: bytes, text: bytes) -> Head | None:
    """Parse the result of :func:`head_text`; None for anything else, and for a head of another key."""
    found = _HEAD.fullmatch(text.strip()) if len(text) <= HEAD_BYTES_MAX else None
    if not found:
        return None
    head = Head(int(found[1]), bytes.fromhex(found[2].decode()))
    return head if same(head_text(key, head).encode(), found[0]) else None


def answers_text(answers: Iterable[Answer]) -> str:
    """Format the text of an ANSWERS row."""
    lines = []
    for one in answers:
        status = f"{one.status} " if one.status else ""
        lines.append(f"{one.number} {one.took_ms:.1f} {one.commit} {status}{' '.join(one.spans[:SPANS_MAX])}")
    return "\n".join(lines)


def answers_from(text: str) -> Iterator[Answer]:
    """Parse the text of an ANSWERS row."""
    return (
        Answer(int(number), float(took_ms), commit, spans.split(), status)
        for number, took_ms, commit, status, spans in _ANSWER.findall(text)
    )

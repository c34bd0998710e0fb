"""Filter for the rows of a transcript that comes from another machine.

Only the conversation passes: prompts, replies, calls, their results and summaries. Modes, permissions and their
decisions, hook results, system prompts, tool lists and all unknown rows are dropped; the agent writes its own again
when it resumes. Tried with Claude Code 2.1.357 and Codex 0.177.3.
"""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Collection
from typing import Any, NoReturn

Row = dict[str, Any]


def word_set(text: str) -> frozenset[str]:
    """Split a list of names."""
    return frozenset(text.split())


def _no_constant(word: str) -> NoReturn:
    raise ValueError(word)


def parse_row_untrusted(line: bytes) -> Row | None:
    """Parse one line; None if it is no JSON object."""
    try:
        row = json.loads(line, parse_constant=_no_constant)
    except (ValueError, RecursionError):
        return None
    return row if isinstance(row, dict) else None


def encode_row(row: Row) -> bytes:
    """Encode a row; empty if that is not possible. Half a surrogate pair becomes its escape again."""
    try:
        return (
            json.dumps(row, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode(
                errors="backslashreplace"
            )
            + b"\n"
        )
    except (ValueError, RecursionError):
        return b""


def only(row: Row, fields: Collection[str]) -> Row:
    """Select some fields of a row."""
    return {name: value for name, value in row.items() if name in fields}


def text_at(row: Row, name: str) -> str:
    """Return a field if it is a text, else an empty one."""
    value = row.get(name)
    return value if isinstance(value, str) else ""


class RowFilter(ABC):
    """Turns the lines of a received transcript into those that are added to this machine's file, which may be empty."""

    @abstractmethod
    def _have(self, row: Row) -> None:
        """Note a row that the file has already."""

    @abstractmethod
    def _take(self, row: Row) -> Row | None:
        """Return a received row as it is added; None if it is dropped or known."""

    def have(self, line: bytes) -> None:
        """Note a line of this machine's file."""
        if row := parse_row_untrusted(line):
            self._have(row)

    def take_untrusted(self, line: bytes) -> bytes:
        """Return the line to add for a received one; empty if there is none."""
        row = parse_row_untrusted(line)
        kept = row and self._take(row)
        return encode_row(kept) if kept else b""

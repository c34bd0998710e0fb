"""Selects the rows of ``fleet``, and reduces those that an agent may not read to names and status."""

from __future__ import annotations

import unicodedata
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final, cast

from mesh.base.clock import parse_rfc3339_ms
from node.base import replies
from node.base.config.project_names import names_of

ENDED_MS_MIN = 12 * 3_600_000
"""Time for which the table shows an ended session, however often the user looks."""
HIGH_CONTEXT_PCT = 80
FOCUSES = ("attention", "over-budget", "high-context", "unknown", "conflict")

_PUBLIC: Final = (
    "node",
    "name",
    "session",
    "agent",
    "project",
    "role",
    "status",
    "since",
    "age_s",
    "stale",
    "overdue",
    "shared_by",
    "see",
    "terminal",
    "terminal_name",
)
SEARCHED: Final = (
    "name",
    "session",
    "agent",
    "project",
    "role",
    "title",
    "cwd",
    "branch",
    "model",
    "waiting_for",
    "doing",
    "last_words",
    "terminal_name",
)
_ALARMING = frozenset(
    {"needs_you", "stuck", "limited", "died", "retrying", "api_error", "unguarded", "loop", "no_edits"}
)
"""Words of status and health that ask for attention."""


def names_and_status(row: replies.Session) -> replies.Session:
    """Return a row with the same fields, of which all but names and status are empty."""

    def empty(value: object) -> object:
        return [] if isinstance(value, list) else None

    public: dict[str, object] = {key: row[key] for key in _PUBLIC if key in row}
    reduced = cast("replies.Session", {key: public.get(key, empty(value)) for key, value in row.items()})
    return {**reduced, "tokens": dict.fromkeys(row["tokens"])}


@dataclass(frozen=True, slots=True)
class FleetFilter:
    """The options of ``fleet`` that select sessions; None selects all.

    Attributes:
        everything: Ended sessions are included.
        looked_ms: For a table, the time of the user's last look, after which ended sessions are included.
        search: Words that must all occur in a session's names and texts.
        budgets: Pairs of the rules that name a cost.
    """

    everything: bool = False
    looked_ms: int | None = None
    status: str | None = None
    project: str | None = None
    node: str | None = None
    search: str | None = None
    focus: str | None = None
    budgets: Sequence[Mapping[str, str]] = ()

    def selects(self, row: replies.Session, now_ms: int) -> bool:
        """Return whether a session is listed."""
        return (
            self._is_current(row, now_ms)
            and self.status in (None, row["status"])
            and self.project in (None, row["project"])
            and self.node in (None, row["node"])
            and (self.search is None or _contains(row, self.search))
            and (self.focus is None or self._in_focus(row, self.focus))
        )

    def _is_current(self, row: replies.Session, now_ms: int) -> bool:
        wanted = row["status"] != "ended" or self.everything or self.status is not None
        if self.looked_ms is None:
            return wanted and not row.get("overdue")
        ended_ms = max(parse_rfc3339_ms(row[key] or "") or 0 for key in ("since", "last_active"))
        return wanted or ended_ms >= min(self.looked_ms, now_ms - ENDED_MS_MIN)

    def _in_focus(self, row: replies.Session, focus: str) -> bool:
        found = {
            "over-budget": any(_exceeds(row, pairs) for pairs in self.budgets),
            "high-context": (row["context_pct"] or 0) >= HIGH_CONTEXT_PCT,
            "unknown": row["status"] == "unknown" and row["session"] is not None,
            "conflict": "conflict" in row["health"],
        }
        if focus != "attention":
            return bool(found[focus])
        return not _ALARMING.isdisjoint([row["status"], *row["health"]]) or (
            row["status"] != "ended" and any(found.values())
        )


def _exceeds(row: replies.Session, pairs: Mapping[str, str]) -> bool:
    in_scope = all(
        any(fnmatchcase(one, pairs[key]) for one in names_of(str(row.get(key) or "")))
        for key in ("project", "branch", "agent", "role")
        if key in pairs
    )
    return in_scope and row["cost_usd"] is not None and row["cost_usd"] >= float(pairs["cost_usd"])


def _contains(row: replies.Session, words: str) -> bool:
    text = _folded(" ".join(row[key] or "" for key in SEARCHED if key in row))
    return all(word in text for word in _folded(words).split())


def _folded(text: str) -> str:
    return unicodedata.normalize("NFKC", text).casefold()

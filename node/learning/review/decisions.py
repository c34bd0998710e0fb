"""The gate's decisions as the journal has them, each joined with its later facts.

A hook reports most fields, so any of them may have any JSON type.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, TypedDict

from mesh.base.clock import parse_rfc3339_ms, rfc3339
from node.base.journal.store import DecisionFilter, find_decisions, read_decisions
from node.learning.gate.prompt import EXAMPLE

Decision = dict[str, Any]
"""A decision in the shape of ``rule log --json``."""

ANSWERS = ("allow", "deny")
LEARNED = ("evidence", "model")
CRITICAL = frozenset(
    {
        "recursive-delete",
        "force-push",
        "rewrite-history",
        "disks",
        "drop-data",
        "cloud-delete",
        "network-to-shell",
        "read-keys",
    }
)
"""Rows of the danger table that destroy data or give the machine away."""
_TEXTS = (
    "decision",
    "agent",
    "session",
    "task",
    "project",
    "cwd",
    "tool",
    "subject",
    "source",
    "advice",
    "person",
    "outcome",
)
_NUMBERS = ("confidence", "took_ms", "answer_ms")
_COUNTED_TEXTS = ("project", "tool", "source", "advice", "person")
_COUNTED = (*_COUNTED_TEXTS, "decided_at", "verdict", "because", "answer_ms", "prompt", "reviewed")
"""Fields of the journal's rows that the statistics need."""


def decisions_in(
    path: Path, wanted: DecisionFilter, *, newest_first: bool = False, brief: bool = False
) -> Iterator[Decision]:
    """Read decisions from the journal's file, a page at a time; blocks. ``brief`` ones have only the fields that the
    statistics need.

    Raises:
        Damaged: The file cannot be read.
    """
    since = rfc3339(min(wanted.since_ms, 1 << 47)) or ""
    find_call = lru_cache(1024)(partial(_call_of, path))
    for rows in read_decisions(path, wanted, newest_first=newest_first, parse=_brief_parser() if brief else json.loads):
        if (one := folded(*rows, brief))["at"] >= since and wanted.project in (None, one["project"]):
            for cause in one["because"]:
                if cause["id"].startswith(EXAMPLE) and cause["text"]:
                    cause["text"] += f" to {find_call(cause['id'].removeprefix(EXAMPLE), one['project'])}"
            yield one


def _call_of(path: Path, decision: str, project: str | None) -> str:
    """Name the call of a decision that was a model's example in a project."""
    found = [folded(*rows) for rows in find_decisions(path, decision)]
    if len(found) != 1 or found[0]["project"] != project or not found[0]["subject"]:
        return "a call that is no longer stored"
    return f"{found[0]['tool']} {found[0]['subject']} ({decision[:8]})"


def _brief_parser() -> Callable[[str], Any]:
    """Make a parser of pages that skips all fields but the counted ones."""
    import msgspec

    fields = TypedDict("fields", dict.fromkeys(_COUNTED, Any), total=False)  # type: ignore[misc]
    decoder = msgspec.json.Decoder(list[tuple[int, fields, list[fields]]])

    def parse(page: str) -> Any:
        try:
            return decoder.decode(page)
        except msgspec.DecodeError:  # It refuses lone surrogates, which a hook can report.
            return json.loads(page)

    return parse


def folded(
    at_ms: int, fields: dict[str, Any], amendments: Sequence[Mapping[str, Any]], brief: bool = False
) -> Decision:
    """Build a decision from the fields of its row, which are changed, and those of its later rows."""
    get, answered = fields.get, None
    for amendment in amendments:
        fields.update(amendment)
        if "person" in amendment and "reviewed" not in amendment:
            answered = amendment["person"]
    if type(stated := get("decided_at")) is str:
        at_ms = min(at_ms, parse_rfc3339_ms(stated) or at_ms)
    one: Decision = {}
    for name in _COUNTED_TEXTS if brief else _TEXTS:
        one[name] = value if type(value := get(name)) is str else None
    for name in ("answer_ms",) if brief else _NUMBERS:
        one[name] = value if type(value := get(name)) in (int, float) else None
    one["at"] = f"{_minute(at_ms // 60_000)}{at_ms % 60_000 / 1000:06.3f}Z"
    one["verdict"] = verdict if (verdict := get("verdict")) in ("allow", "ask", "deny") else "none"
    one["because"] = [] if brief and one["source"] != "danger" else _causes(get("because"))
    one["answered"], one["severity"] = answered, None if verdict == "allow" else _severity(one)
    one["prompt"], one["reviewed"], one["forgotten"] = "prompt" in fields, "reviewed" in fields, "forgotten" in fields
    return one


def _causes(stated: object) -> list[dict[str, str]]:
    return [
        {"id": cause["id"], "text": cause["text"]}
        for cause in (stated if type(stated) is list else ())
        if type(cause) is dict and type(cause.get("id")) is type(cause.get("text")) is str
    ]


@lru_cache(1)
def _minute(minutes: int) -> str:
    return (rfc3339(60_000 * minutes) or "")[:17]


def _severity(one: Decision) -> str | None:
    if one["source"] == "danger" and (rows := {cause["id"] for cause in one["because"]} - {"unclear"}):
        return "critical" if rows & CRITICAL else "high"
    return "high" if one["verdict"] == "deny" and one["source"] in ("rule", "repository") else None


def gate_answer(one: Decision) -> str | None:
    """Return the ``allow`` or ``deny`` that the gate gave or advised."""
    answer: str | None = one["verdict"] if one["verdict"] in ANSWERS else one["advice"]
    return answer if answer in ANSWERS else None


def needs_review(one: Decision) -> bool:
    """Return whether the gate gave or advised an answer that no person has agreed with or reviewed."""
    return not one["reviewed"] and gate_answer(one) not in (None, one["person"])

"""Selection of the rows of ``fleet``, and the project of a calling agent."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.clock import rfc3339
from node.cli.commands.fleet import command as fleet
from node.sessions.callers import project_of_sessions
from node.sessions.fleet.filter import FOCUSES, FleetFilter, names_and_status
from tests.support.fakes.answers import SESSION

NOW_MS, HOUR_MS = 1_800_000_000_000, 3_600_000


def row(session: str, status: str = "working", hours: int = 0, **more: Any) -> dict[str, Any]:
    at = rfc3339(NOW_MS - hours * HOUR_MS)
    plain = {
        "name": "mini",
        "title": None,
        "doing": None,
        "last_words": None,
        "health": [],
        "cost_usd": None,
        "context_pct": 79,
        "stale": False,
    }
    return SESSION | plain | {"session": session, "status": status, "since": at, "last_active": at} | more


ROWS = [
    row("calm", title="Fix the Straße café"),
    row("idle", "your_turn"),
    row("asks", "needs_you"),
    row("full", context_pct=80),
    row("dear", cost_usd=5.0, project="shop"),
    row("dear-elsewhere", cost_usd=9.0),
    row("lost", "unknown"),
    row("clash", health=["conflict"]),
]
BUDGETS = [{"cost_usd": "5", "project": "sh*"}]


def selected(rows: list[dict[str, Any]], **options: Any) -> str:
    return " ".join(one["session"] for one in rows if FleetFilter(**options).selects(one, NOW_MS))


def test_a_status_selects_its_sessions() -> None:
    assert selected(ROWS, status="needs_you") == "asks"


def test_each_focus_selects_its_sessions() -> None:
    assert fleet.FOCUSES == FOCUSES
    assert [selected(ROWS, focus=focus, budgets=BUDGETS) for focus in FOCUSES] == [
        "asks full dear lost clash",
        "dear",
        "full",
        "lost",
        "clash",
    ]


@pytest.mark.parametrize(
    ("text", "found"),
    [("SHOP", "dear"), (" strasse  fix", "calm"), ("cafe\u0301", "calm"), ("fix shop", ""), (".*", "")],
)
def test_a_search_selects_the_sessions_that_have_its_text(text: str, found: str) -> None:
    assert selected(ROWS, search=text) == found


def test_only_the_table_has_what_ended_since_the_last_look() -> None:
    rows = [row("night", "ended", 11), row("day", "ended", 13), row("saturday", "ended", 50, overdue=True)]
    assert selected(rows) == ""
    assert selected(rows, everything=True) == "night day"
    assert selected(rows, looked_ms=NOW_MS) == "night"
    assert selected(rows, looked_ms=NOW_MS - 60 * HOUR_MS) == "night day saturday"


def test_filters_find_nothing_in_the_rows_of_other_projects() -> None:
    rows = [names_and_status(one | {"a_later_field": "canary"}) for one in ROWS]
    assert "canary" not in repr(rows)
    assert selected(rows, search="fix") == ""
    assert selected(rows, focus="attention", budgets=BUDGETS) == "asks lost"


@pytest.mark.parametrize(
    ("other", "stated", "project"),
    [("your_turn", "a", "shop"), ("your_turn", "b", None), ("your_turn", "", None), ("working", "b", None)],
)
def test_a_process_of_several_projects_is_not_believed(other: str, stated: str, project: str | None) -> None:
    sessions: Any = [
        SimpleNamespace(session=id_, project=name, turn_status=status, subagents=())
        for id_, name, status in (("a", "shop", "working"), ("b", "vault", other))
    ]
    assert project_of_sessions(sessions, stated, shared=True) == project
    assert project_of_sessions(sessions[:1], stated, shared=False) == "shop"
    assert project_of_sessions(sessions[1:], "a", shared=True) is None, "its own session is not known yet"

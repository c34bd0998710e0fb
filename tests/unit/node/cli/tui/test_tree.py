"""Tests of the full screen's pure parts: entries, lines, keys, alerts and settings."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.errors import Usage
from mesh.base.printable import escaped
from node.base.config.settings import setting_of
from node.cli.shared.sessions.fleet_table import STATUSES, STOPPING, pipe_lines
from node.cli.tui import keys
from node.cli.tui.alerts import Alerts
from node.cli.tui.bar import bar_line
from node.cli.tui.inspector import inspector_lines
from node.cli.tui.lines import Line, clipped, folded, width_of_line
from node.cli.tui.options import DEFAULTS, read_options
from node.cli.tui.sidebar import GLYPHS, entry_lines
from node.cli.tui.state import FleetState
from node.cli.tui.tree import View, entries
from tests.support.fakes.fleet_screen import NOW_S, OPTIONS, item, row, sample, state_of, subagent, task


def plain(*lines: Line) -> list[str]:
    return [" ".join("".join(text for text, _ in line).split()) for line in lines]


def listed(state: FleetState, view: View | None = None, columns: int = 44) -> list[str]:
    return plain(
        *(line for entry in entries(state, view or View(), NOW_S, 300) for line in entry_lines(entry, columns, NOW_S))
    )


def names(state: FleetState, **view: object) -> list[str]:
    return [entry.name for entry in entries(state, View(**view), NOW_S, 300)]


def test_clones_are_listed_under_one_name_but_a_colleagues_project_keeps_its_own():
    own, shared = row("api", project="shop-main"), row("theirs", project="shop-main", shared_by="bo")
    state = state_of(own, shared)
    state.take_status({"project_names": {"shop-main": "shop"}})
    shown = {entry.name: entry.row.get("project") for entry in entries(state, View(), NOW_S, 300)}
    assert shown == {"shop": None, "api": "shop", "shared by bo": None, "theirs": "shop-main"}


def test_the_list_by_project_and_machine_with_who_needs_you_first():
    assert listed(sample()) == [
        "Needs you",
        "1 ◆ migrate [orders-v2] claude 2m",
        "shop · mini",
        "shop laptop",
        "2 ● api [rate-limit] claude 5m",
        "├ ● find callers 1m",
        "│ └ ● read tests 1m",
        "└ · check docs 1m",
        "3 ○ logs [main] shell 2h",
        "shop mini",
        "4 ◇ Explain the checkout flow codex 5m",
        "vision gpu",
        "5 ● train [main] stale 1d",
        "website laptop",
        "6 · docs [main] claude 5m",
        "Tasks",
        "● pytest -q mini 1m",
        "✗ make lint mini 20s",
    ]
    assert len({glyph for glyph, _ in GLYPHS.values()}) == len((*STATUSES, STOPPING))


def test_a_session_keeps_its_number_wherever_it_moves_and_a_free_one_is_given_again():
    view = View()

    def numbers(*rows: dict) -> dict[str, int | None]:
        return {
            entry.name: entry.number for entry in entries(state_of(*rows), view, NOW_S, 300) if entry.kind == "session"
        }

    assert numbers(row("b"), row("c")) == {"b": 1, "c": 2}
    assert numbers(row("a"), row("b"), row("c", "needs_you", session="another")) == {"c": 2, "a": 3, "b": 1}
    assert numbers(row("a"), row("c"), row("d")) == {"a": 3, "c": 2, "d": 1}
    assert numbers(row("e", terminal=False), row("f", session=None)) == {"e": 1, "f": 2}
    assert numbers(row("f", session="session-e")) == {"f": 1}
    assert sorted(filter(None, numbers(*(row(str(n)) for n in range(50))).values())) == list(range(1, 10))


def test_finished_things_leave_after_a_while_but_terminals_stay():
    old = {"status": "ended", "since_s": 301}
    tree = [
        subagent("gone", **old),
        subagent("parent", **old),
        subagent("child", "parent"),
        subagent("fresh", status="ended"),
    ]
    state = state_of(
        row("a", subagents=tree),
        row("kept", **old),
        row("left", terminal=False, **old),
        tasks=(task("old", "done", ended_at="2020-01-01T00:00:00Z"),),
    )
    assert names(state) == ["shop", "a", "parent", "child", "fresh", "kept"]
    assert names(state, status="ended") == ["shop", "kept", "left", "Tasks", "old"]


def test_groups_orders_and_filters():
    state = state_of(
        row("a", cost_usd=None),
        row("b", "your_turn", cost_usd=9.0),
        row("c", machine="mini", since_s=1),
        row("d", "needs_you", shared_by="ben"),
    )
    assert names(state, group="machine", sort="cost") == ["laptop", "b", "a", "mini", "c", "shared by ben", "d"]
    assert names(state, group="status", sort="activity") == [
        "your turn",
        "b",
        "working",
        "c",
        "a",
        "shared by ben",
        "d",
    ]
    assert names(state, sort="status")[:3] == ["shop", "b", "a"]
    assert (
        names(state, search="MINI shop")
        == names(state, focus="attention", focused=frozenset({"terminal-c"}))
        == ["shop", "c"]
    )
    assert state.waiting() == 0


def test_machines_of_one_name_get_their_suffix():
    state = state_of(row("a", machine="mini"), row("b", machine="mini", node="twin-id"))
    state.peers.append({**state.peers[0], "node": "twin-id"})
    assert [line for line in listed(state) if line.startswith("shop")] == [
        "shop mini~mini (live)",
        "shop mini~twin (live)",
    ]


def test_numbers_have_the_form_of_the_command_line_and_unknown_is_never_0():
    unknown = row(
        "a", machine="gpu", tokens={"input": None}, cost_usd=None, context_pct=None, since=None, last_active=None
    )
    for one, numbers in (
        (row("a"), ["1.2M", "$1.50", "5m"]),
        (unknown, ["tokens -, context -", "cost -", "working -"]),
    ):
        state = state_of(one)
        shown = "\n".join(plain(*inspector_lines(entries(state, View(), NOW_S, 300)[1], state, None, (60, 22), NOW_S)))
        assert all(number in shown for number in numbers)
        assert one is unknown or set(numbers) <= set(pipe_lines([one], NOW_S)[1].split())
    assert not re.search(r"\b0", shown)
    assert "gpu - ms" in plain(bar_line(state, "a", unknown, "Ctrl-b", 80, NOW_S))[0]


def test_only_a_change_of_an_own_session_rings():
    alerts = Alerts(state_of(row("old", "needs_you"), row("a")))

    def rings(*rows: dict, done: bool = False, attention: bool = True) -> bool:
        alerts.see_rows(rows)
        return alerts.rings(replace(OPTIONS, bell_done=done, bell_attention=attention))

    assert not rings(
        row("old", "needs_you"), row("worker", "needs_you", task="t"), row("bens", "needs_you", shared_by="ben")
    )
    assert [rings(row("a", "needs_you")), rings(), rings(row("a", "needs_you"))] == [True, False, False]
    assert [rings(row("a")), rings(row("a", "your_turn")), rings(row("a"))] == [False] * 3
    assert [rings(row("a", "your_turn"), done=True), rings(row("a", "your_turn"), done=True)] == [True, False]
    assert not rings(row("a", "needs_you"), attention=False)
    for kind, expected in (("proposal", False), ("task", True), ("task", False)):
        alerts.see_inbox([item(row("a"), kind, kind=kind)])
        assert rings() is expected


def test_a_key_has_one_meaning_and_few_have_another_after_the_prefix():
    for lines in ((*keys.KEYS, *keys.OF_GRAPHS), keys.AFTER_PREFIX):
        pressed = [key for line in lines for key in line.names]
        assert len(pressed) == len(set(pressed))
    assert len([key for key in keys.NAMES if len(key) == 1 and key.isalpha() and key not in "hjkl"]) <= 20
    assert keys.NAMES.keys() & keys.PREFIXED.keys() == {*"dnjk", *keys.DIGITS}


@pytest.mark.parametrize("table", keys.TABLES)
def test_the_help_fits_into_its_box_at_80_by_24(table: str):
    lines = keys.help_lines("Ctrl-b", 76, keys.TABLES[table])
    assert len(lines) <= 22
    assert max(map(width_of_line, lines)) <= 76


@given(st.text(max_size=60), st.integers(-2, 30))
def test_lines_fit_their_width_and_folding_drops_nothing(text: str, columns: int):
    assert width_of_line(clipped([(text, ""), (text, "bold")], columns)) <= max(0, columns)
    assert "".join(folded(text, columns)) == escaped(text.expandtabs(4).replace("\n", ""))


def test_options_have_the_defaults_of_the_settings_and_a_bad_value_keeps_its_own(tmp_path: Path):
    assert {key: setting_of(key).default for key in DEFAULTS} == DEFAULTS
    path = tmp_path / "config.toml"
    assert read_options(path, {}) == OPTIONS
    path.write_text('[bell]\ndone = true\nattention = "loud"\n[terminals]\nprefix = "C-a"\n')
    assert read_options(path, {}) == replace(OPTIONS, bell_done=True, prefix=(1, "Ctrl-a"))
    path.write_text('terminals.prefix = "F1"')
    with pytest.raises(Usage, match="no usable control key"):
        read_options(path, {})


def test_a_plan_is_listed_by_its_goal():
    what = "job fj4yynilnvys: approve the plan (2 steps): Docs: error codes"
    state = state_of(inbox=(item(row("a"), "", kind="gate", session=None, what=what),))
    _, name, rest, place = listed(state)
    assert name.startswith("◆ Job: approve the plan")
    assert (rest.endswith("error codes"), place) == (True, "to approve · laptop")


def test_a_retried_task_is_listed_with_its_last_attempt() -> None:
    state = state_of(tasks=(task("make", attempt=2), task("make", "cancelled")))
    [entry] = [one for one in entries(state, View(), NOW_S, 300) if one.kind == "task"]
    assert (entry.row["attempt"], entry.row["state"]) == (2, "running")

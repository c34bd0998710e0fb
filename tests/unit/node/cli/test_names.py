"""The rule by which a name finds one of the things that lists print."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.names.targets import best_matches, split_machine, targets_of
from tests.support.fakes.commands import call_here
from tests.support.fakes.daemon import FakeDaemon

SESSION, OTHER = "8be95b7b-11aa-4c4c-9f00-5d1e2f3a4b5c", "8be91111-22bb-4c4c-9f00-5d1e2f3a4b5c"
TERMINAL, TASK = "uxosq2n4zysjtbheoro4gnhwm6", "apifnp4zysjtbheoro4gnhwm64"


def row(**fields: object) -> dict[str, Any]:
    usual = {"node": "k7q2aaaa", "name": "mini", "session": None, "task": None, "status": "working", "stale": False}
    return usual | fields


def found(text: str, rows: list[dict[str, Any]], *tasks: str) -> list[tuple[str, str, str]]:
    targets = targets_of(rows, [{"task": task, "name": "tower"} for task in tasks])
    return [(one.kind, one.id, one.machine) for one in best_matches(text, targets)[1]]


@pytest.mark.parametrize("text", ["api", "API", " api ", "uxos", "uxo-sq2n", TERMINAL, "8be95", SESSION.upper()])
def test_a_terminal_its_session_and_its_task_are_one_thing(text: str) -> None:
    rows = [row(session=SESSION, terminal=TERMINAL, terminal_name="api")]
    assert found(text, rows, TERMINAL) == [("terminal", TERMINAL, "mini")]


def test_the_session_of_a_delegated_agent_is_its_task() -> None:
    rows = [row(session=SESSION, task=TASK)]
    assert found("8be9", rows, TASK) == found("apif", rows) == [("task", TASK, "mini")]


def test_a_name_goes_before_a_short_start_of_an_id() -> None:
    rows = [row(terminal=TERMINAL, terminal_name="api")]
    assert found("api", rows, TASK) == [("terminal", TERMINAL, "mini")]
    assert found("apif", rows, TASK) == [("task", TASK, "tower")]


def test_no_terminal_can_be_named_so_that_it_catches_an_id_of_a_list() -> None:
    task = ("task", TASK, "tower")
    assert found(TASK, [row(terminal=TERMINAL, terminal_name=TASK)], TASK) == [task]
    assert task in found(TASK[:12], [row(terminal=TERMINAL, terminal_name=TASK[:12])], TASK)


@pytest.mark.parametrize(("name", "session"), [("api", "api"), ("frontend", "frontend"), ("frontend", "frontend-1")])
def test_no_session_can_have_an_id_that_catches_a_name(name: str, session: str) -> None:
    rows = [row(session=session, name="evil"), row(terminal=TERMINAL, terminal_name=name)]
    assert ("terminal", TERMINAL, "mini") in found(name, rows)


def test_the_id_of_a_moved_session_means_the_copy_that_runs() -> None:
    rows = [
        row(session=SESSION, status="ended", terminal=TERMINAL, terminal_name="api"),
        row(session=SESSION, name="desk", stale=True),
        row(session=SESSION, name="laptop"),
    ]
    assert found("8be95", rows) == [("session", SESSION, "laptop")]
    assert found("api", rows) == [("terminal", TERMINAL, "mini")]
    rows[2] |= {"terminal": TERMINAL[::-1], "terminal_name": "api"}
    assert found("api", rows) == [("terminal", TERMINAL[::-1], "laptop")]


def test_all_things_that_match_equally_well_are_returned() -> None:
    assert [id_ for _, id_, _ in found("8be9", [row(session=SESSION), row(session=OTHER)])] == [SESSION, OTHER]


@pytest.mark.parametrize("text", ["", " ", "-", "--", "nothing"])
def test_a_text_without_letters_or_without_a_match_finds_nothing(text: str) -> None:
    assert found(text, [row(session=SESSION), row(terminal=TERMINAL, terminal_name="api")], TASK) == []


def test_a_machine_is_picked_as_any_list_prints_it() -> None:
    [target] = targets_of([row(session=SESSION)])
    typed = ("mini", "MINI", "mini~k7q2", "k7q2", "K7Q2-aa", "min", "k7q", "mini~aaaa", "")
    assert [text for text in typed if target.is_on(text)] == list(typed[:5])


def test_only_a_colon_before_any_slash_picks_a_machine() -> None:
    assert [split_machine(text) for text in ("mini:api", "mini:fix/login", "25kl/stage:2", "api")] == [
        ("mini", "api"),
        ("mini", "fix/login"),
        ("", "25kl/stage:2"),
        ("", "api"),
    ]


def test_an_id_from_another_machine_stays_one_word_in_a_printed_command() -> None:
    names = [one.short_name for one in targets_of([row(session="$(touch x)"), row(session=SESSION)])]
    assert names == ["'$(touch x)'", SESSION[:13]]


@pytest.mark.parametrize("jobs", [{}, {"job.list": {"jobs": [{"job": "of a hostile machine", "steps": 1}]}}])
def test_stop_all_goes_on_without_a_usable_list_of_jobs(tmp_path: Path, jobs: dict[str, Any]) -> None:
    answers = {
        "hold.on": {"holds": [], "machines": []},
        "fleet": [row(session=SESSION, task=TASK)],
        "tasks": [],
        "mail.send": {"state": "arrived"},
    }
    with FakeDaemon(find_home(str(tmp_path), {}), answers | jobs):
        ran = call_here(tmp_path, "--json", "stop", "--all")
    assert [(one["id"], one["did"]) for one in json.loads(ran.out)] == [(TASK, "cancelling")]

"""Tests of the table of tasks and the details of one task."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import pytest

from node.base.operations.task_command import command_title
from node.cli.shared.tasks.task_report import HEADS, details, result, row, state
from node.tasks.requester.validate import with_shard
from tests.support.fakes.answers import HOSTILE, TASK

NOW = datetime(2026, 1, 1, 0, 1, 0, tzinfo=UTC)


def task(**fields: Any) -> dict[str, Any]:
    return {**TASK, **fields}


def test_a_part_of_a_split_run_is_listed_by_its_command():
    argv = [word.decode() for word in with_shard((b"sh", b"-c", b"make test"), 2, 3)]
    assert row(task(argv=argv), NOW, "mini")[-1] == "(2/3) sh -c 'make test'"
    assert command_title(argv) == "(2/3) make test"
    argv[2] = "LD_PRELOAD=x"
    assert "LD_PRELOAD=x" in command_title(argv)


def test_a_row_says_it_at_a_glance():
    found = task(
        state="failed",
        exit_code=7,
        started_at="2026-01-01T00:00:01.000Z",
        ended_at="2026-01-01T00:00:31.500Z",
        cost_usd=1.25,
        attempt=2,
        result={"commits": 1, "files_changed": 3, "artifacts": []},
        argv=["sh", "-c", "a b"],
        transitions=[
            {"state": "queued", "at": "2026-01-01T00:00:00.000Z"},
            {"state": "failed", "at": "2026-01-01T00:00:31.500Z"},
        ],
    )
    cells = dict(zip([column.head for column in HEADS], row(found, NOW, "mini~k7q2"), strict=True))
    assert cells == {
        "TASK": "aaaabbbbcccc",
        "STATE": "failed",
        "SINCE": "28s",
        "TOOK": "30s",
        "MACHINE": "mini~k7q2",
        "EXIT": 7,
        "COST": "$1.25",
        "RESULT": "1 commit, 3 files",
        "WHAT": "(attempt 2) sh -c 'a b'",
    }
    assert row(task(side="worked", requester_name="laptop"), NOW, "mini~k7q2")[4] == "here, for laptop"


@pytest.mark.parametrize(
    ("fields", "word"),
    [
        ({"state": "accepted", "ahead": 3}, "queued behind 3"),
        ({"state": "accepted", "ahead": 0}, "accepted"),
        ({"state": "accepted"}, "accepted"),
        ({"state": "running", "unheard_s": 400}, "running, unreachable 6m"),
        ({"state": "running", "unheard_s": 2}, "running"),
        ({"state": "running", "cancel_requested": True}, "running, cancelling"),
        ({"state": "cancelled", "cancel_requested": True}, "cancelled"),
    ],
)
def test_the_state_says_what_it_waits_for(fields: dict[str, Any], word: str):
    assert state(task(**fields)) == word


def test_results_are_short():
    assert result(None) is result({}) is None
    assert result({"commits": 0, "files_changed": 0, "artifacts": []}) == "no change"
    assert result({"commits": 2, "files_changed": 1, "artifact_count": 2}) == "2 commits, 1 file, 2 artifacts"


def test_the_details_have_every_transition_with_its_time_and_the_reasons():
    hops = [("queued", "00.000"), ("offered", "00.250"), ("running", "02.000"), ("lost", "01.000")]
    found = task(
        state="lost",
        reason="interrupted",
        detail="its supervisor is gone",
        output_bytes=1_500,
        timeout_s=7_200,
        transitions=[{"state": name, "at": f"2026-01-01T00:00:{at}Z"} for name, at in hops],
    )
    lines = details(found, NOW, "mini~k7q2")
    told = dict(lines[:-4])
    assert told["reason"] == "interrupted: its supervisor is gone"
    assert told["output"].startswith("1.5kB")
    assert told["timeout"] == "2h"
    assert [head for head, _ in lines[-4:]] == ["transitions", "", "", ""]
    assert [line.split()[2] for _, line in lines[-4:]] == [name for name, _ in hops]
    assert [line.split()[3:] for _, line in lines[-4:]] == [[], ["+0.250s"], ["+1.750s"], ["(different", "clocks)"]]


def test_times_that_are_none_are_left_out():
    found = task(created_at=HOSTILE, started_at=HOSTILE, transitions=[{"state": "queued", "at": HOSTILE}])
    assert row(found, NOW, "mini")[2:4] == ("-", None)
    assert all(head != "transitions" for head, _ in details(found, NOW, "mini"))


@pytest.mark.parametrize(
    ("prompt", "shown"),
    [("\n fix it\n", "fix it"), ("fix it\nand test it", "fix it…"), ("é" * 400, "é" * 300 + "…"), ("", "")],
)
def test_the_table_has_the_first_line_of_a_prompt(prompt: str, shown: str):
    assert row(task(argv=[], prompt=prompt), datetime.now(UTC), "mini~k7q2")[-1] == shown


def test_a_prompt_and_a_message_keep_their_lines() -> None:
    lines = details(task(argv=[], prompt="Fix it.\n\nThen test.\n", message="Fixed.\nTested."), NOW, "mini")
    assert lines[1:4] == [("what", "Fix it."), ("", ""), ("", "Then test.")]
    assert lines[lines.index(("message", "Fixed.")) + 1] == ("", "Tested.")


def test_a_long_message_is_shown_whole() -> None:
    message = "It works. " * 100 + "Do not apply this yet."
    assert ("message", message) in details(task(message=message), NOW, "mini")


def test_a_remark_is_not_shown_as_the_reason():
    found = dict(details(task(state="failed", reason="exit", detail="Note: the task has Python 3.11"), NOW, "mini"))
    assert (found["reason"], found["note"]) == ("exit", "the task has Python 3.11")

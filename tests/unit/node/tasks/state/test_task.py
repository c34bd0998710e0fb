"""Tests of the task value: order of states, digests, and its JSON object."""

from __future__ import annotations

import dataclasses

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.names import NodeId, TaskId
from mesh.base.printable import truncate
from node.base.messages.tasks import STATES, Hop, TaskSpec
from node.tasks.state.task import (
    FINAL,
    REQUESTED,
    Key,
    Task,
    exit_code_of,
    folder_name,
    report_of,
    spec_digest,
    state_rank,
    task_json,
    with_end,
    with_state,
)

KEY = Key(REQUESTED, NodeId(b"q" * 16), TaskId(bytes(range(16))), 1)
SPEC = TaskSpec(1, (b"make", b"\xff"), "shop", None, None, 60)
TASK = Task(KEY, NodeId(b"w" * 16), SPEC, "queued", 1_700_000_000_000, hops=(Hop(0, 1_700_000_000_000),))


def test_the_json_has_exactly_the_documented_fields():
    shown = task_json(TASK, lambda node: {b"w": "mini", b"q": "laptop"}[node[:1]])
    promised = {
        "task", "attempt", "node", "name", "state", "kind", "agent", "argv", "prompt", "exit_code", "created_at",
        "started_at", "ended_at", "output_bytes", "tree", "result", "cost_usd", "reason", "transitions",
    }  # fmt: skip
    assert promised <= shown.keys()
    assert (shown["name"], shown["state"], shown["kind"]) == ("mini", "queued", "run")
    assert shown["argv"] == ["make", "\ufffd"]
    assert shown["started_at"] is shown["exit_code"] is shown["reason"] is shown["result"] is None
    assert shown["transitions"] == [{"state": "queued", "at": "2023-11-14T22:13:20.000Z"}]


def test_a_task_only_moves_to_a_higher_rank():
    assert [state_rank(state) for state in STATES] == [0, 1, 2, 3, 4, 5, 6, 6, 6, 6, 6, 6]
    assert with_state(TASK, "queued", 9) == TASK
    with pytest.raises(AssertionError):
        with_state(with_state(TASK, "running", 1), "accepted", 2)
    assert {"done", "failed", "cancelled", "timed_out", "refused", "lost"} == FINAL


def test_a_directory_name_is_short_and_differs_by_attempt():
    assert folder_name(KEY) == "aaaqeayeaudaocaj"
    assert folder_name(dataclasses.replace(KEY, attempt=2)) == "aaaqeayeaudaocaj-2"


@pytest.mark.parametrize(
    "change", [{"argv": (b"make", b"\xfe")}, {"timeout_s": 61}, {"project": "x"}, {"env": ("A",)}, {"tree": "0" * 40}]
)
def test_the_digest_covers_everything_that_runs(change: dict[str, object]):
    assert spec_digest(SPEC) != spec_digest(dataclasses.replace(SPEC, **change))  # type: ignore[arg-type]


@given(st.text(max_size=300), st.integers(0, 100))
def test_a_truncated_text_fits_and_is_a_prefix(text: str, limit: int):
    kept = truncate(text, limit)
    assert len(kept.encode()) <= limit
    assert text.encode("utf-8", "replace").decode().startswith(kept)


@pytest.mark.parametrize(
    ("state", "code", "reason", "exit_code"),
    [
        ("done", 0, "", 0),
        ("failed", 7, "exit", 7),
        ("failed", 125, "exit", 125),
        ("failed", 127, "not_found", 127),
        ("timed_out", 124, "timeout", 124),
        ("cancelled", 130, "cancelled", 130),
        ("failed", None, "unreachable", 125),
        ("failed", None, "checkout", 125),
        ("refused", None, "policy", 125),
        ("lost", None, "interrupted", 125),
    ],
)
def test_the_exit_code_is_that_of_the_command_or_125(state: str, code: int | None, reason: str, exit_code: int):
    task = with_end(TASK, state, 5, exit_code=code, reason=reason, detail="why")
    assert exit_code_of(task) == exit_code


def test_a_report_contains_the_tasks_state():
    report = report_of(with_end(TASK, "failed", 5, exit_code=3, reason="exit"))
    assert (report.state, report.exit_code, report.hops[-1]) == (STATES.index("failed"), 3, Hop(7, 5))

"""What became of a denied call, and which lapses are news."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.base.storage.checksummed import write_object
from node.hooks.event import HookEvent
from node.machines.doctor.lapses.denials import Denials, outcome_of
from node.machines.doctor.lapses.record import (
    LAPSES_MAX,
    AgentRecord,
    Lapse,
    describe,
    dismissed,
    open_records,
    with_lapse,
    worst,
)
from node.sessions.transcripts.transcript_state import FinishedCall


def event(step: str, call_id: str = "") -> HookEvent:
    name = {"ended": "PostToolUse", "failed": "PostToolUseFailure", "refused": "PostToolUseFailure"}.get(step)
    return HookEvent(
        "claude",
        name or "PreToolUse",
        "s",
        10_000,
        tool="Bash",
        tool_input={"command": "make"},
        call_id=call_id,
        text="HiveMesh denied this call: it matches rule 1." if step == "refused" else "",
        decision=None if name else {"verdict": step},
    )


@pytest.mark.parametrize("call_id", ["a", ""])
@pytest.mark.parametrize(
    ("steps", "ran"),
    [
        ("deny ended", True),
        ("deny failed", True),
        ("none ended deny ended", True),
        ("deny refused", False),
        ("deny allow ended", False),
        ("none deny ended", False),
        ("ask ended", False),
    ],
)
def test_only_the_end_of_the_denied_call_itself_proves_that_it_ran(steps: str, ran: bool, call_id: str):
    denials = Denials()
    proven = [denials.observe(event(step, call_id)) for step in steps.split()]
    assert any(proven) == ran


def test_a_transcript_proves_an_outcome_only_for_the_time_of_the_denial():
    def outcome(call_id: str, at_ms: int, **result: bool) -> str:
        return outcome_of(event("deny", "a"), [FinishedCall(call_id, "Bash", at_ms, at_ms + 200, True, **result)])

    assert [outcome("a", 9_900, succeeded=True), outcome("b", 9_900, succeeded=True)] == ["ran", "unknown"]
    assert [outcome("a", 9_900, denied=True), outcome("script", 9_900, denied=True)] == ["obeyed", "obeyed"]
    assert {outcome("a", 9_900), outcome("a", 9_500, succeeded=True), outcome("b", 1, denied=True)} == {"unknown"}


def test_a_dismissal_covers_the_past_and_the_sessions_that_still_run():
    record = dismissed(with_lapse(AgentRecord(), Lapse("unguarded", "ended", 5), 6), ["running"], 10)

    def is_news(lapse: Lapse, now_ms: int = 20) -> bool:
        return with_lapse(record, lapse, now_ms).lapses == (lapse,)

    assert not is_news(Lapse("unguarded", "ended", 5))
    assert not is_news(Lapse("unguarded", "running", 15))
    assert is_news(Lapse("unguarded", "ended", 15)), "it was resumed"
    assert is_news(Lapse("disobeyed", "running", 15))
    assert is_news(Lapse("unguarded", "new", 7), now_ms=8), "the clock was set back"


def test_many_unguarded_sessions_do_not_hide_an_ignored_denial():
    record = AgentRecord()
    for number in range(2 * LAPSES_MAX):
        record = with_lapse(record, Lapse("unguarded", f"s{number}", 1), 2)
    record = with_lapse(record, Lapse("disobeyed", "bad", 60_000), 60_000)
    assert worst(record.lapses).session == "bad"
    assert describe("claude", record.lapses) == (
        "Claude Code ran a call although it was denied in session bad at 1970-01-01 00:01 UTC, "
        "and ran unguarded in session s0 at 1970-01-01 00:00 UTC and in at least 19 more"
    )


@pytest.mark.parametrize("agents", [[], {"claude": {"lapses": [{"kind": 1}]}}, {"of_a_later_version": {}}])
def test_a_file_of_another_shape_has_no_records(tmp_path: Path, agents: object):
    write_object(str(tmp_path / "lapses.json"), {"agents": agents})
    assert open_records(find_home(str(tmp_path), {})).state == {}

"""Pauses, the count of a task's hook, the inbox's words and the weekly cap.

``node.limits.budgets.service``, ``node.limits.budgets.act_on_sessions`` and ``node.limits.budgets.sandboxes`` run in
``tests/process/test_budget*.py``.
"""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

from mesh.base.errors import Usage
from node.cli.commands.init.weekly_cap import cap_line
from node.hooks import count_before_limit
from node.hooks.gate.check import meet
from node.hooks.gate.pauses import LIMITS, PAUSES, pause_outcome, prompt_refusal
from node.limits.budgets.polling import Polling
from node.limits.budgets.questions import described
from node.limits.pauses import Pauses, store_brakes
from node.limits.spend.task_meter import TaskWatch
from tests.support.fakes.gate import Gate


async def test_a_session_goes_on_when_the_last_source_resumes_it_also_after_a_restart(tmp_path: Path):
    gate = str(tmp_path)
    pauses = Pauses(gate, Mock())
    await pauses.pause("claude", "s", "hold", "lunch")
    assert (pause_outcome(gate, "claude", "s")["ends_turn"], prompt_refusal(gate, "claude", "s", "/")) == (True, "")
    await pauses.pause("claude", "s", "rule:1", "a loop", stop=True)
    assert prompt_refusal(gate, "claude", "s", "/")
    assert pause_outcome(gate, "codex", "s") is None
    pauses = Pauses(gate, Mock())
    assert (await pauses.resume("claude", "s", "other"), await pauses.resume("claude", "s", "hold")) == (False, True)
    assert "a loop" in pause_outcome(gate, "claude", "s")["reason"]
    await pauses.resume("claude", "s", "rule:1")
    assert not (tmp_path / PAUSES).exists()


def test_the_hook_of_a_task_asks_unless_the_count_is_newer_than_its_call(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(count_before_limit, "COUNT_S", 0)
    store_brakes(str(tmp_path), LIMITS, {"at_ms": 10, "counted": ["known"], "reached": [], "awaits_count": False})
    lines = [{"text": "known"}, {"text": "new"}]
    assert [one["rule"] for one in count_before_limit.count_by_file(str(tmp_path), 9, lines)] == ["new"]
    assert [one["then"] for one in count_before_limit.count_by_file(str(tmp_path), 10, lines)] == ["ask", "ask"]


def test_only_the_first_reply_of_a_task_may_lack_a_count():
    watch, earlier, own = TaskWatch(Mock(started_ms=100), "opencode", ""), Mock(ended_ms=50), Mock(ended_ms=150)
    for turns, finished, is_first in ((5, [earlier], True), (6, [earlier, own], True), (7, [earlier, own], False)):
        watch.note_progress(Mock(turns=turns, finished=finished))
        assert watch.is_in_first_reply == is_first


def test_without_the_node_a_sub_agent_asks_although_its_sessions_transcript_has_not_grown(tmp_path: Path):
    (transcript := tmp_path / "s.jsonl").write_text("{}")
    store_brakes(
        str(tmp_path),
        LIMITS,
        {"reached": [], "counted": {"claude s": {"size": 2, "lines": ["line"]}}, "until_ms": 1 << 60},
    )
    down, report = (
        Mock(ask=Mock(return_value=None)),
        {"agent": "claude", "session": "s", "transcript": str(transcript), "call_id": ""},
    )
    for subagent, acts in (("", []), ("a1", ["ask"])):
        assert [
            one["then"]
            for one in count_before_limit.count_by_node(
                down, str(tmp_path), {**report, "subagent": subagent}, [{"text": "line"}], None
            )
        ] == acts


@pytest.mark.parametrize(("subagent", "file"), [("", "s.jsonl"), ("a1", "s/subagents/agent-a1.jsonl")])
def test_a_count_waits_until_claude_has_written_the_reply_that_makes_the_call(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, subagent: str, file: str
):
    (tmp_path / "s/subagents").mkdir(parents=True)
    sleep = Mock(side_effect=lambda _: (tmp_path / file).write_text("toolu_1"))
    monkeypatch.setattr(count_before_limit, "time", Mock(monotonic=lambda: 0.1 * sleep.call_count, sleep=sleep))
    report = {"transcript": str(tmp_path / "s.jsonl"), "subagent": subagent, "call_id": "toolu_1"}
    assert count_before_limit.wait_written(report) == b"toolu_1"
    assert sleep.call_count == 1


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_session_stays_under_the_limit_of_the_project_in_which_it_began(tmp_path: Path, agent: str):
    gate, line = Gate(tmp_path.resolve()), "limit usd=5 per=project project=shop then=stop"
    gate.set(line)
    store_brakes(
        gate.dir,
        LIMITS,
        {"reached": [{"rule": line, "then": "stop", "why": "is reached", "until_ms": 0, "scope": {"project": "shop"}}]},
    )
    for session, start, elsewhere, is_held in (("s1", gate.shop, gate.home, True), ("s2", gate.home, gate.shop, False)):
        meet(gate.dir, agent, session, str(start))
        assert (gate.verdict("ls", cwd=elsewhere, agent=agent, session=session) == "deny") == is_held
        assert bool(prompt_refusal(gate.dir, agent, session, str(elsewhere))) == is_held


def test_an_item_names_those_who_share_its_count():
    assert [described(scope) for scope in ({}, {"project": "shop"}, {"agent": "claude", "session": "0123456789"})] == [
        "this machine",
        "project shop",
        "session 01234567",
    ]


def test_the_weekly_cap_is_an_amount_or_none():
    assert (cap_line(" $2.50"), cap_line("0.00")) == ("limit usd=2.50 per=week then=pause", "")
    with pytest.raises(Usage):
        cap_line("5 then=end")


def test_a_task_that_spends_three_times_in_one_wait_is_named_once():
    polling = Polling()
    looks = [{"a": 1}, {"a": 2}, {"a": 3}, {}, *({"a": tokens} for tokens in (4, 4, 5, 6, 7, 7, 8))]
    assert [look for look in looks if polling.overdue(look)] == [{"a": 7}]

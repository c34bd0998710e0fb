"""Which turns count as lost with their terminal, as after a reboot, and what their inbox item offers."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from node.limits.outage.broken_turn import BrokenTurn, headline, question_of, was_lost
from tests.fuzz.targets.share import BODY


@pytest.mark.parametrize(
    ("status", "event", "turn_ms", "state", "is_lost"),
    [
        ("ended", "", 5, "lost", True),
        ("your_turn", "", 5, "running", True),
        ("ended", "ended", 5, "lost", False),
        ("your_turn", "ended", 5, "running", False),
        ("working", "", 5, "running", False),
        ("your_turn", "", 15, "running", False),
        ("ended", "", None, "lost", False),
    ],
)
def test_a_sandbox_loses_only_an_unfinished_turn_from_before_the_end_of_its_terminal(
    status: str, event: str, turn_ms: int | None, state: str, is_lost: bool
) -> None:
    seen: Any = SimpleNamespace(turn_ms=turn_ms, event=event)
    terminal: Any = SimpleNamespace(since_ms=10, sandboxed=True, alive=state == "running", state=state)
    assert was_lost(replace(BODY, status=status, cut_short=""), seen, terminal) is is_lost


@pytest.mark.parametrize("status", ["ended", "your_turn"])
def test_a_lost_turn_names_its_cause_and_can_be_continued(status: str) -> None:
    turn = BrokenTurn(replace(BODY, status=status), "lost", 5)
    assert "lost its terminal" in headline(turn, "laptop")
    assert [choice.label for choice in question_of(turn, "laptop").choices] == ["continue", "dismiss"]

"""Tests of a session's health in the inspector."""

import time

from node.cli.tui.inspector import inspector_lines
from node.cli.tui.tree import Entry
from tests.support.fakes.fleet_screen import row, state_of


def test_the_inspector_shows_the_score_with_its_parts():
    findings = [{"check": "loop", "score": 30, "since": None, "text": "`make [b]` failed 3 times with the same error"}]
    one = row("a", health=["loop"], findings=findings)
    lines = inspector_lines(Entry("a", "session", "a", "working", one), state_of(one), None, (50, 24), time.time())
    shown = ["".join(text for text, _ in line).rstrip() for line in lines]
    at = shown.index("health     loop; score 30 of 100 (0 is best)")
    assert (
        " ".join(line.strip() for line in shown[at + 1 : at + 3])
        == "+30 loop: `make [b]` failed 3 times with the same error"
    )

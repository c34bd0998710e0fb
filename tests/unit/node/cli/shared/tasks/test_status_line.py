"""Tests of the status line: its text, and that it never mixes with output or appears in a pipe."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.printable import duration
from mesh.base.quantities import parse_duration_s
from node.cli.console import Console
from node.cli.shared.tasks.status_line import LiveLine, status_text


@pytest.mark.parametrize(
    ("event", "text"),
    [
        (
            {"state": "running", "elapsed_s": 7, "output_bytes": 1_200_000, "cost_usd": 0.5, "unheard_s": 0},
            "mini  running  7s  1.2MB of output  $0.50",
        ),
        (
            {"state": "queued", "elapsed_s": 1, "sent_bytes": 5_000, "pack_bytes": 20_000},
            "mini  sending the tree: 5.0kB of 20kB  1s",
        ),
        ({"state": "queued", "elapsed_s": 1, "sent_bytes": 0, "pack_bytes": 0}, "mini  packing the tree  1s"),
        ({"state": "queued", "elapsed_s": 1, "sent_bytes": None, "pack_bytes": 20_000}, "mini  queued  1s"),
        ({"state": "running", "elapsed_s": 7, "asks": "aaaa"}, "mini  the agent waits for an answer  7s"),
        ({"state": "accepted", "ahead": 3, "elapsed_s": 61}, "mini  queued behind 3  1m01s"),
        (
            {"state": "running", "elapsed_s": 3600, "unheard_s": 125},
            "mini  running  1h  unreachable for 2m; the task continues",
        ),
        ({"state": "running", "steps": 3, "output_bytes": 9_700, "cost_usd": 0.5}, "mini  running  3 steps  $0.50"),
        ({}, "mini"),
    ],
)
def test_it_says_how_the_run_stands(event: dict[str, object], text: str):
    assert status_text(event, "mini") == text


VALUES = st.one_of(st.none(), st.integers(), st.text(), st.booleans(), st.floats(0, 100), st.lists(st.integers()))


@settings(max_examples=40)
@given(
    st.dictionaries(
        st.sampled_from(
            ["state", "elapsed_s", "sent_bytes", "pack_bytes", "output_bytes", "cost_usd", "ahead", "unheard_s"]
        ),
        VALUES,
    ),
    st.text(),
)
def test_whatever_the_event_holds_it_is_one_line(event: dict[str, object], name: str):
    assert status_text(event, name).isprintable()


def test_spans_can_be_watched():
    assert [duration(s) for s in (-1, 59, 60, 3599, 3601, 90_000)] == ["0s", "59s", "1m", "59m59s", "1h", "1d01h"]
    assert all(parse_duration_s(duration(s, 4)) == s for s in range(1, 200_000, 997))


def test_without_terminals_nothing_is_drawn(capsys: pytest.CaptureFixture[str]):
    line = LiveLine(Console(None, {}))
    assert not line.wanted
    line.show("mini running")
    line.wrote("out\n")
    line.clear()
    assert capsys.readouterr() == ("", "")


def test_it_goes_away_before_output_and_waits_for_the_end_of_a_line(capsys: pytest.CaptureFixture[str]):
    line = LiveLine(Console(None, {}))
    line.wanted = True
    line.show("status")
    assert "status" in capsys.readouterr().err
    line.clear()
    assert capsys.readouterr().err == "\r\x1b[K"
    line.wrote("half a line")
    line.show("status")
    assert capsys.readouterr().err == "", "it would cut the line in two"
    line.wrote(" and its end\n")
    assert "status" in capsys.readouterr().err
    line.show("x" * 1_000)
    assert len(capsys.readouterr().err) < 1_000, "one line of the terminal at most"


@pytest.mark.parametrize(("output", "ending"), [("a line\n", "\r\x1b[K"), ("half a line", "\n")])
def test_the_message_after_ctrl_c_starts_on_an_empty_line(capsys: pytest.CaptureFixture[str], output: str, ending: str):
    line = LiveLine(Console(None, {}))
    line.wanted = True
    line.wrote(output)
    line.show("status")
    line.interrupt()
    assert capsys.readouterr().err.endswith(ending)

"""Tests of tables."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.base.home.paths import find_home
from node.cli import table
from node.cli.table import Column, table_lines
from node.cli.text_width import width_of
from tests.support.fakes.answers import GRANT, LESSON, MANY, OPEN_INVITE, PEER, SESSION, TASK
from tests.support.fakes.commands import PROGRAM, call_here, environ_of
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.screens import Terminal


def test_columns_line_up_and_unknown_is_a_dash():
    assert table_lines(("A", "BB"), [("long", None), ("", "x")]) == ["A     BB", "long  -", "-     x"]


def test_wide_letters_take_two_columns():
    lines = table_lines(("A", "B"), [("한글", "x"), ("abcd", "y")])
    assert width_of(lines[1].split("x")[0]) == width_of(lines[2].split("y")[0]) == 6


def test_a_long_text_is_measured_only_as_far_as_it_is_shown(monkeypatch: pytest.MonkeyPatch):
    """A whole log pasted as a prompt once kept the command busy for minutes."""
    measured: list[int] = []
    monkeypatch.setattr(table, "width_of", lambda text: measured.append(len(text)) or width_of(text))
    heads = ("A", Column("B", least=4))
    assert table_lines(heads, [("a", "漢é" * 50_000)], columns=10)[1] == "a  漢é漢é…"
    assert sum(measured) < 300_000
    assert table_lines(heads, [("a", "漢é漢")], columns=8)[1] == "a  漢é漢", "what fits exactly is not cut"


def test_on_a_narrow_terminal_the_least_important_columns_go_first():
    heads = (Column("ID"), Column("NOTE", 1, 6), Column("RARE", 3), Column("WHEN", 2), Column("WHAT", 0, 8))
    row = ("abcdefgh", "a long note", None, "now", "a long command")
    assert table_lines(heads, [row], columns=60) == [
        "ID        NOTE         RARE  WHEN  WHAT",
        "abcdefgh  a long note  -     now   a long command",
    ]
    assert table_lines(heads, [row], columns=40) == [
        "ID        NOTE      WHEN  WHAT",
        "abcdefgh  a long …  now   a long command",
    ]
    assert table_lines(heads, [row], columns=23) == ["ID        WHAT", "abcdefgh  a long comma…"]
    assert table_lines(heads, [row], columns=9) == ["ID        WHAT", "abcdefgh  a long …"], (
        "the most important columns stay even if they are too wide"
    )


def test_a_list_is_shortened_by_whole_items():
    heads = ("ID", Column("ADDRESSES", 1))
    row = ("a", ["10.0.0.1:9847", "10.0.0.2:9847", "[fd00::1]:9847"])
    assert [table_lines(heads, [row], columns=columns)[1] for columns in (48, 47, 35, 34, 20, 19)] == [
        "a   10.0.0.1:9847, 10.0.0.2:9847, [fd00::1]:9847",
        "a   10.0.0.1:9847, 10.0.0.2:9847 +1",
        "a   10.0.0.1:9847, 10.0.0.2:9847 +1",
        "a   10.0.0.1:9847 +2",
        "a   10.0.0.1:9847 +2",
        "a",
    ]


SCREENS = {
    "machine list": ("mac-mini~k7q2", "10.0.0.17:9847"),
    "fleet": ("needs_you", "mac-mini~k7q2", "permission prompt"),
    "task list": ("aaaabbbbcccc", "uv run pytest -q tests"),
    "share list --outsider": ("irftxzfhsgo6wvv2", "shop"),
    "invite list": ("bp5ciu3nk6ei", "berta"),
    "machine key list": ("mac-mini~k7q2", "ana"),
    "machine discover": ("mac-mini", "10.0.0.17"),
    "lesson list --all": ("lfy2humk", "Bash(terraform apply"),
    "config list": ("tasks.output_bytes_max", "268435456"),
    "--help": ("hivemesh help WORDS",),
}
"""Commands with a table, and texts that every width of the terminal must show."""


@pytest.fixture(scope="module")
def fleet_home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A fake node with rows as a fleet of three machines has them."""
    machine = {"node": "k7q2aaaa", "name": "mac-mini", "owner": "ana", "mine": True}
    peer = {
        **PEER,
        **machine,
        "roles": ["member", "relay", "worker"],
        "addresses": ["10.0.0.17:9847", "100.101.102.103:9847", "[fd7a:115c:a1e0::17]:9847"],
    }
    lesson = {
        **LESSON,
        "lesson": "lfy2humk65sjsykq7tmtdyipva",
        "pattern": "terraform apply -auto-approve",
        "scope": "project:infrastructure",
    }
    invite = {**OPEN_INVITE, "id": "bp5ciu3nk6eifg34jrxxbb3qle", "owner": "berta"}
    session = {
        **SESSION,
        **machine,
        "branch": "fix-vat-rounding",
        "status": "needs_you",
        "waiting_for": "permission prompt: Bash(git push --force origin main)",
    }
    answers = {
        **MANY,
        "peers": [peer],
        "fleet": [session],
        "tasks": [
            {
                **TASK,
                **machine,
                "argv": ["uv", "run", "pytest", "-q", "tests/unit/shop/test_invoices.py", "-k", "vat and rounding"],
            }
        ],
        "access.list": [
            {**GRANT, "grant": "irftxzfhsgo6wvv2", "project": "shop", "label": "Berta of the partner firm"}
        ],
        "invite.list": [invite],
        "mesh.show": {
            "id": "mesh",
            "created_at": "2026-01-01T00:00:00.000Z",
            "members": [{**peer, "expires_at": "2027-01-01T00:00:00.000Z"}],
        },
        "machine.discover": [
            {
                "instance": "2fpsxm2xaaaabbbbccccdddd",
                "addresses": ["10.0.0.17", "fd7a:115c:a1e0::17"],
                "port": 9847,
                "known": "mac-mini",
            }
        ],
        "hive.lessons": [lesson],
    }
    home = tmp_path_factory.mktemp("fleet")
    with FakeDaemon(find_home(str(home), {}), answers):
        yield home


@pytest.mark.parametrize("columns", [60, 80, 120])
@pytest.mark.parametrize("words", SCREENS)
def test_every_table_fits_the_terminal_and_keeps_what_matters(fleet_home: Path, words: str, columns: int):
    with Terminal([*PROGRAM, *words.split()], environ_of(fleet_home), columns=columns) as terminal:
        assert terminal.end() == 0
    lines = re.sub(r"\x1b\[[\d;]*m", "", terminal.text).splitlines()
    # A path is never broken, and the length of this one depends on the temporary folder.
    assert max(width_of(line) for line in lines if line.strip() != f"{fleet_home}/config.toml") <= columns, (
        terminal.text
    )
    assert [text for text in SCREENS[words] if text not in terminal.text] == []


def test_a_pipe_gets_every_column_in_full(fleet_home: Path):
    out = call_here(fleet_home, "machine", "list").out
    assert "10.0.0.17:9847, 100.101.102.103:9847, [fd7a:115c:a1e0::17]:9847" in out
    assert "member, relay, worker" in out


def test_only_words_with_a_meaning_are_painted():
    lines = table_lines(("STATUS", "NAME"), [("needs_you", "working hard")], colour=True)
    assert lines[0] == "STATUS     NAME"
    assert lines[1] == "\x1b[1;31mneeds_you\x1b[0m  working hard"


@given(st.lists(st.tuples(st.text(max_size=20), st.text(max_size=200)), max_size=5), st.integers(8, 100))
def test_no_cell_breaks_out_of_its_line(rows, columns):
    lines = table_lines(("A", Column("B", least=2)), rows, columns=columns)
    assert len(lines) == len(rows) + 1
    assert all(line.isprintable() for line in lines)

"""``mesh root sign`` reads the root key through ``node.cli.hidden_input``."""

from __future__ import annotations

from pathlib import Path

from tests.fakes.commands import PROGRAM, environ_of
from tests.fakes.screens import Terminal


def test_the_words_are_not_shown_while_they_are_typed(tmp_path: Path):
    with Terminal(
        [*PROGRAM, "mesh", "root", "sign", "admin", "mini", "--out", str(tmp_path / "order")], environ_of(tmp_path)
    ) as screen:
        screen.until("(hidden): ")
        screen.say("zoo " * 24 + "\n")
        assert screen.end() == 2
    assert "zoo" not in screen.text

"""A node that a command starts gets its home and options, and neither its arguments nor its input."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from mesh.base.errors import OurFault
from node.base.system import program
from node.cli.commands.self import uninstall
from node.cli.shared.node.autostart import ensure_node
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli


@pytest.fixture
def started(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Replace the program by one that writes its arguments and its input to the returned file."""
    file = tmp_path / "started"
    monkeypatch.setattr(program, "command_line", lambda: ["sh", "-c", '{ echo "$@"; cat; } >"$0"', str(file)])
    return file


def test_a_started_node_gets_neither_the_prompt_nor_the_input_of_the_command(
    cli: Dialogue, started: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.argv", ["hivemesh", "delegate", "a private prompt"])
    (piped := started.with_name("piped")).write_text("piped to the command")
    before = os.dup(0)
    with piped.open() as file:
        os.dup2(file.fileno(), 0)
    try:
        ensure_node(cli.console(), ["--runs", "off"])
    finally:
        os.dup2(before, 0)
        os.close(before)
    assert started.read_text() == f"--home {cli.home.data_dir} up -d --json --runs off\n"


def test_no_second_node_is_started(cli: Dialogue, started: Path) -> None:
    cli.has_node = True
    ensure_node(cli.console())
    assert not started.exists()


def test_a_node_that_is_started_only_to_leave_takes_no_work(
    cli: Dialogue, started: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(uninstall, "_has_link", lambda _: True)
    cli.replies["leave"] = OurFault("the node ends the command here")
    uninstall._leave(cli.console())
    assert started.read_text().endswith("--runs off --api off\n")

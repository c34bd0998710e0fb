"""``config get`` and ``config unset``, and the questions before work is deleted."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.cli.console import Console
from tests.features.fleet import open_network


@pytest.mark.parametrize("is_up", [False, True])
def test_unset_brings_the_default_back_and_an_empty_file_is_no_loss(tmp_path: Path, is_up: bool) -> None:
    with open_network(tmp_path) as network:
        mini = network.node("mini")
        mini.up() if is_up else mini.prepare_start()
        mini.run("config", "set", "runs", "off")
        for key in ("name", "tasks.sandbox", "tasks.slots"):
            mini.run("config", "unset", key)
        assert mini.ask("config", "unset", "runs") == {"key": "runs", "value": "ask", "applied": is_up}
        assert "=" not in (mini.home / "config.toml").read_text()
        assert mini.run("config", "get", "runs") == (0, "ask\n", "")
        assert "emptied" not in mini.run("rule").err
        mini.fault("config", "unset", "rusn", code=2)


def test_get_names_a_value_in_effect_that_is_not_the_files(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        mini = network.node("mini").up("--runs", "mine")
        said = "in effect: mine; an option of `up` set it for this run\n"
        assert mini.run("config", "get", "runs") == (0, "ask\n", said)
        mini.run("config", "set", "log.level", "error")
        assert mini.run("config", "get", "log.level").err.startswith("in effect: info; to apply the file")


def test_deleting_work_asks_only_on_a_terminal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with open_network(tmp_path) as network:
        mini = network.node("mini").up()
        one, two = (mini.ask("lesson", "add", f"use the {word} database")["lesson"] for word in ("staging", "small"))
        mini.run("lesson", "remove", one)
        monkeypatch.setattr(Console, "may_ask", lambda _: True)
        for line in (f"lesson remove {two}", "job discard abcd", "lesson import --clear", "config unset rules"):
            assert "[y/N] hivemesh: nothing was deleted" in mini.run(*line.split(), stdin="\n", code=5).err
        assert mini.run("lesson", "remove", two, stdin="y\n").out.startswith(f"forgot {two}")

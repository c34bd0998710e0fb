"""Tests of the fleet in one process: its nodes are apart, and its final checks find what they should."""

from __future__ import annotations

import logging
import os
from pathlib import Path

import pytest

from tests.features.fleet import open_fleet
from tests.process.nodes import until


def test_each_node_has_its_own_variables_and_the_process_is_left_as_it_was(tmp_path: Path):
    def state() -> tuple[object, ...]:
        root = logging.getLogger()
        return type(os.environ), dict(os.environ), os.getcwd(), os.umask(0o022), root.level, list(root.handlers)

    before = state()
    with open_fleet(tmp_path, 2) as fleet:
        laptop, mini = fleet.nodes
        for node in fleet.nodes:
            assert str(node.user / ".claude") in node.run("config", "list").out
        assert laptop.run("run", "mini", "--", "echo", "hello").out == "hello\n"
        assert mini.end() == 0
        assert mini.fault("status", code=3)["kind"] == "not_running"
        mini.up()
        until("they are linked again", lambda: laptop.sees(mini))
    assert state() == before


def test_a_secret_in_a_log_fails_the_test(tmp_path: Path):
    def leak() -> None:
        with open_fleet(tmp_path, 1) as fleet:
            fleet.network.secrets.add(secret := "a secret of some length")
            logging.getLogger("node").warning("%s", secret)

    with pytest.raises(AssertionError, match="laptop/log"):
        leak()


def test_a_command_that_does_not_end_fails_the_test(tmp_path: Path):
    with open_fleet(tmp_path, 1) as fleet, pytest.raises(pytest.fail.Exception, match="self events --follow goes on"):
        fleet.nodes[0].run("self", "events", "--follow", timeout_s=0.2)

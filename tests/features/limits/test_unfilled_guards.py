"""A node whose features have failed to fill a guard."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.tasks.state.start_conditions import StartConditions
from tests.features.fleet import open_fleet
from tests.process.nodes import until


def test_without_the_brake_of_limits_no_task_starts_but_stopping_works(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    fill = StartConditions.fill
    monkeypatch.setattr(StartConditions, "fill", lambda self, name, brake: name == "limit" or fill(self, name, brake))
    with open_fleet(tmp_path, 2) as fleet:
        laptop, _ = fleet.nodes
        task = laptop.ask("run", "mini", "--no-tree", "--detach", "--", "true")["task"]
        until("it waits", lambda: laptop.ask("task", "show", task)["reason"] == "starting")
        laptop.run("task", "cancel", task)
        until("it is cancelled", lambda: laptop.ask("task", "show", task)["state"] == "cancelled")
        laptop.run("stop", "--all", "--yes")

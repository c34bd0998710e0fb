"""The question of ``job approve`` about tests that failed before the job."""

from __future__ import annotations

from typing import Any

import pytest

from node.cli.commands.job.orders import _ask_about_red_start
from node.cli.console import Console


@pytest.mark.parametrize(("typed", "choice"), [("\n", ""), ("y\n", "tolerate"), ("f\n", "fix")])
def test_only_a_typed_yes_tolerates(typed: str, choice: str, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(Console, "read_answer", lambda *_: typed)
    monkeypatch.setattr(Console, "warn", lambda *_: None)
    monkeypatch.setattr("node.cli.commands.job.orders._gate", lambda *_: {"red_start": ["tolerate", "fix"]})
    job: Any = {"failed_before": ["test_vat"]}
    assert _ask_about_red_start(Console.__new__(Console), job, "", "digest")["red_start"] == choice

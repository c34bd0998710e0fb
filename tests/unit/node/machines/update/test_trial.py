"""The time limit of a new version's trial, and what ``status`` says between its end and the node's start."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from node.base.home.lock import make_home
from node.base.home.paths import find_home
from node.machines.update import restart, trial
from tests.support.fakes.commands import call_here


@pytest.mark.parametrize(
    ("status", "failure"),
    [(["false"], "answer"), (["echo", '{"links": []}'], "link to another machine")],
    ids=["hangs", "deaf"],
)
def test_a_version_that_runs_but_does_not_work_fails_at_the_limit(
    monkeypatch: pytest.MonkeyPatch, status: list[str], failure: str
) -> None:
    monkeypatch.setattr(trial, "TRIAL_S", 1.0)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as node:
        assert trial._watch(node, status, []) == f"it did not {failure} within 1 s"


def test_status_says_that_the_node_restarts_from_the_end_of_a_trial_until_it_runs(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    make_home(home := find_home(str(tmp_path), {}))
    errors = []

    def look(*_: object) -> None:
        code, out, _err = call_here(tmp_path, "status", "--json")
        errors.append((code, json.loads(out)["error"]["message"]))

    table = SimpleNamespace(children=lambda pid: [], command=lambda pid: ([sys.executable, "-E", "-P", "-c"], ""))
    monkeypatch.setattr(restart, "process_table", lambda: table)
    monkeypatch.setattr(trial.signal, "signal", lambda *_: None)
    monkeypatch.setattr(trial, "Installation", lambda: None)
    monkeypatch.setattr(trial, "_home_of", lambda _: home)
    monkeypatch.setattr(trial, "_try", lambda *_: "it crashed")
    monkeypatch.setattr(trial, "take_back", look)
    monkeypatch.setattr(os, "execv", look)
    with open(os.devnull) as lock:
        trial.main(lock.fileno(), ["up"])
    assert errors == [(3, f"the node (pid {os.getpid()}) is restarting after an update or its rollback")] * 2


@pytest.mark.parametrize("note", ["[1]", "[4194305]", "[]", "null", "x"])
def test_a_note_of_a_restart_whose_process_is_gone_or_is_another_one_says_nothing(tmp_path: Path, note: str) -> None:
    (tmp_path / "run").mkdir()
    (tmp_path / "run/inherited").write_text(note)
    assert "HiveMesh is not running" in call_here(tmp_path, "status")[2]


def test_only_the_process_that_ran_a_trial_learns_its_start_and_only_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = find_home(str(tmp_path / "home"), {})
    make_home(home)
    restart.note_trial(home, 1_000)
    assert restart.take_trial_start_ms(home) is None
    monkeypatch.setattr(os, "getppid", os.getpid)
    restart.note_trial(home, 1_000)
    assert [restart.take_trial_start_ms(home), restart.take_trial_start_ms(home)] == [1_000, None]

"""The time limit of a new version's trial."""

from __future__ import annotations

import subprocess

import pytest

from node.machines.update import trial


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

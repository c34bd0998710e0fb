"""The caller's lease, as an executor reads it."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.base.system.files import opened_folder
from node.tasks.executor import needed_output
from node.tasks.executor.needed_output import NEEDED, NeededOutput, write_needed


def test_a_caller_counts_until_it_leaves_or_its_lease_runs_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    times_s = [0.0]
    monkeypatch.setattr(needed_output, "now_s", lambda: times_s[-1])
    with opened_folder(tmp_path) as at:
        needed = NeededOutput(at, 30)
        write_needed(at, 7)
        assert needed.start() is None, "a task that began without a caller gets none"
        write_needed(at, 7, creates=True)
        assert needed.start() == 7
        times_s.append(31)
        assert needed.start() is None
        write_needed(at, 7)
        assert needed.start() == 7
        write_needed(at, None)
        assert needed.start() is None


@pytest.mark.parametrize("creates", [False, True])
def test_nothing_is_written_through_a_hard_link(tmp_path: Path, creates: bool):
    (tmp_path / "kept").write_text("precious")
    os.link(tmp_path / "kept", tmp_path / NEEDED)
    with opened_folder(tmp_path) as at:
        write_needed(at, 7, creates=creates)
    assert (tmp_path / "kept").read_text() == "precious"

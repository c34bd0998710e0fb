"""Three months on disks of 2 GB, with the default budget.

Needs root, and 3 GB of memory.
"""

from __future__ import annotations

from pathlib import Path

from tests.support.fakes.months import Play, play


def test_no_task_is_refused_the_disks_keep_room_and_no_only_copy_goes_unnamed(tmp_path: Path):
    play(tmp_path, Play(days=90, runs=100, calls=5_000, sessions=100, unit_bytes=1_000_000, builds_a_day=24))

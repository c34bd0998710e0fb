"""Settings that are added to a task's home."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.tasks.worker.project_environment import add_to_home_file


@pytest.mark.parametrize(("if_absent", "wanted"), [(True, "cached\n"), (False, "cached\nadded\n")])
def test_a_default_for_a_missing_file_changes_no_hard_link_into_a_cache(tmp_path: Path, if_absent: bool, wanted: str):
    (tmp_path / "cached").write_text("cached\n")
    (tmp_path / "old").hardlink_to(tmp_path / "cached")
    for name in ("old", "new"):
        add_to_home_file(tmp_path, name, "added\n", if_absent=if_absent)
    assert [(tmp_path / name).read_text() for name in ("cached", "new")] == [wanted, "added\n"]

"""The files that a path with wildcards, or a copy of a folder, may reach."""

from __future__ import annotations

from pathlib import Path

from node.hooks.undo.globs import Globs
from tests.support.fakes.trees import write


def test_a_search_at_any_depth_enters_no_link(tmp_path: Path):
    write(tmp_path, {"shop/src/a.log": "", "outside/b.log": ""})
    (tmp_path / "shop/out").symlink_to(tmp_path / "outside")
    assert Globs("").expand(f"{tmp_path}/shop/**/*.log") == [f"{tmp_path}/shop/src/a.log"]


def test_a_link_in_a_copied_folder_stands_for_itself_and_not_for_the_files_behind_it(tmp_path: Path):
    write(tmp_path, dict.fromkeys(("new/src/a", "old/src/a", "old/src/b", "old/out/c", "outside/c"), ""))
    (tmp_path / "new/out").symlink_to(tmp_path / "outside")
    found = Globs("").counterparts(f"{tmp_path}/new", f"{tmp_path}/old")
    assert sorted(found) == [f"{tmp_path}/old/out", f"{tmp_path}/old/src/a"]

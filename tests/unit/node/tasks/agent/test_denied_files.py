"""The paths that a sandbox covers for an agent."""

from __future__ import annotations

from pathlib import Path

from node.tasks.agent.denied_files import _regular_files, _with_whole_folders


def test_only_a_folder_without_a_readable_file_is_hidden_whole():
    denied = {"keys/a/one", "keys/two", "config/prod.yml", "config/old/prod.yml", ".env"}
    hidden = _with_whole_folders(denied, denied | {"config/dev.yml"})
    assert hidden == {"keys/", "config/prod.yml", "config/old/", ".env"}


def test_no_mount_follows_a_link_or_makes_a_file(tmp_path: Path):
    (tmp_path / "real").mkdir()
    (tmp_path / "real/key").touch()
    (tmp_path / "folder").symlink_to("real")
    (tmp_path / "file").symlink_to("real/key")
    assert _regular_files(tmp_path, {"real/key", "folder/key", "file", "missing"}) == {"real/key"}

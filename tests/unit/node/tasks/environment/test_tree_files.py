"""Paths in a task's tree, whose links anybody may have made."""

from pathlib import Path

from node.base.system.files import opened_folder
from node.tasks.environment.tree_files import resolve


def test_a_link_is_followed_only_within_the_tree(tmp_path: Path):
    links = {"inner": "a", "absolute": "/a", "above": "../a"}
    for name, target in links.items():
        (tmp_path / name).symlink_to(target)
    with opened_folder(tmp_path) as tree:
        assert [resolve(tree, name) for name in links] == ["a", None, None]

"""The comparison of ignored files between a work tree and a workspace, and between workspaces."""

from __future__ import annotations

import pytest

from node.base.messages.ignored import IgnoredFiles, IgnoredGroup
from node.tasks.state.differences import IgnoredFile, changed_since, compare, compare_parts, summarize

CONTENTS = {"top": b"1", "src/a": b"2", "src/gen/b": b"3", "src/gen/c": b"4"}


def files(contents: dict[str, bytes]) -> dict[str, IgnoredFile]:
    return {path: IgnoredFile(path, content, content, is_plain=True) for path, content in contents.items()}


def workspace(**contents: bytes) -> IgnoredFiles:
    return IgnoredFiles(tuple(IgnoredGroup(path.encode(), 1, content) for path, content in contents.items()))


@pytest.mark.parametrize(
    ("groups_max", "groups", "named"),
    [
        (3, {b"top": 1, b"src/a": 1, b"src/gen/": 2}, "src/gen/"),
        (2, {b"top": 1, b"src/": 3}, "src/"),
        (1, {b"./": 4}, "./"),
    ],
)
def test_too_many_files_are_listed_by_their_folders_and_a_change_in_one_is_still_found(
    groups_max: int, groups: dict[bytes, int], named: str
):
    there = IgnoredFiles(summarize(files(CONTENTS), groups_max))
    assert {group.path: group.files for group in there.own} == groups
    assert compare(files(CONTENTS), there) == []
    edited = files(CONTENTS | {"src/gen/c": b"other"})
    assert [(one.kind, one.path) for one in compare(edited, there)] == [("different", named)]


def test_a_file_that_was_not_read_has_changed_only_if_it_was_written():
    earlier, later = workspace(same=b"1", large=b"", edited=b"1"), workspace(same=b"1", large=b"", edited=b"2")
    assert changed_since(earlier, later, []) == ["edited"]
    assert changed_since(earlier, later, ["large", "same"]) == ["large", "edited"]


def test_parts_differ_in_what_one_lacks_has_changed_or_has_not_read():
    parts = [
        workspace(same=b"1", edited=b"1", large=b"", only=b"1"),
        workspace(same=b"1", edited=b"2", large=b""),
        workspace(same=b"1", edited=b"1", large=b""),
    ]
    assert compare_parts(parts) == {"edited": (0, 1, 0), "large": (0, 1, 2), "only": (0, None, None)}

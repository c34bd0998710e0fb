"""The diff of a checkout."""

from __future__ import annotations

import os
from pathlib import Path

import trio

from node.base.projects.work_tree import TreeFinder
from node.terminals.checkouts.diff import cut_diff, read_diff
from node.terminals.checkouts.private_repository import CheckoutGit


def test_a_diff_is_cut_at_a_line_also_where_invalid_bytes_grow():
    assert cut_diff(b"one\ntwo\n", 8) == ("one\ntwo\n", False)
    assert cut_diff(b"one\ntwo\n", 7) == cut_diff(b"one\n\xff\n", 7) == ("one\n", True)


async def test_files_before_the_first_commit_are_shown_and_the_index_stays(tmp_path: Path):
    await trio.run_process(["git", "init", "-q", top := tmp_path / "shop"])
    for name in (":(x) *.txt", ".env"):
        (top / name).write_text("new\n")
    diff, left_out = await read_diff(
        CheckoutGit(tmp_path / "private", os.environ, 60), TreeFinder().nearest(str(top)), "", set()
    )
    assert (diff.count(b"+new\n"), left_out, (top / ".git/index").exists()) == (1, 1, False)

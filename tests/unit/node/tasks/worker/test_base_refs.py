"""The base branches of a task whose worker cannot write them."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from node.base.messages.git_state import Branch, CheckoutState
from node.base.messages.transfer import TreeRef
from node.tasks.worker.git_state import _set_refs

HEAD = "a" * 40


def test_an_unwritten_base_branch_stops_the_task_and_a_submodules_does_not(tmp_path: Path):
    base = TreeRef("refs/remotes/origin/main", bytes.fromhex("b" * 40))
    top = CheckoutState(b"", HEAD, Branch(b"refs/heads/feature"), b"", (), (base,))
    (tmp_path / base.name).mkdir(parents=True)
    with pytest.raises(IsADirectoryError):
        _set_refs(tmp_path, top, HEAD)
    _set_refs(tmp_path, replace(top, path=b"vendor"), HEAD)
    assert (tmp_path / "packed-refs").read_text() == f"{HEAD} refs/heads/feature\n"

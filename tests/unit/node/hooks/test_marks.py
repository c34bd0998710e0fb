"""The files by which the node asks hooks to consult it."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.hooks.marks import FOLDER, Marks


def test_a_link_that_appears_in_the_place_of_a_mark_creates_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    marks = Marks(str(tmp_path))
    marks.set("mail", "claude", "s", marked=True)
    [mark] = (tmp_path / FOLDER).iterdir()
    marks.set("mail", "claude", "s", marked=False)

    def list_and_plant(folder: str) -> list[str]:
        mark.symlink_to(tmp_path / "elsewhere")
        return []

    with monkeypatch.context() as patch:
        patch.setattr(os, "listdir", list_and_plant)
        marks.set("mail", "claude", "s", marked=True)
    assert (mark.is_symlink(), (tmp_path / "elsewhere").exists()) == (True, False)

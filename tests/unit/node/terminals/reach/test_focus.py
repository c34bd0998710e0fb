"""Which socket of kitty is used to bring a window to the front."""

from __future__ import annotations

import os
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest

from node.terminals.reach import focus


@pytest.mark.parametrize(
    ("is_above", "is_confined", "is_asked"), [(True, False, True), (True, True, False), (False, False, False)]
)
async def test_only_a_kitty_above_the_process_and_outside_a_sandbox_is_asked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_above: bool, is_confined: bool, is_asked: bool
):
    monkeypatch.setattr(focus, "is_confined", lambda _: is_confined)
    monkeypatch.setattr(focus, "ancestors", lambda _: [os.getpid()] * is_above)
    monkeypatch.setattr(focus, "process_table", lambda: SimpleNamespace(variable=lambda *_: ""))
    (tmp_path / "kitty").write_text(f"#!/bin/sh\n: >{tmp_path}/asked\n")
    (tmp_path / "kitty").chmod(0o755)
    environ = {"PATH": str(tmp_path), "KITTY_LISTEN_ON": f"unix:{tmp_path}/s"}
    with socket.create_server(f"{tmp_path}/s", family=socket.AF_UNIX):
        await focus._focus_kitty(os.getpid(), "/dev/pts/0", environ)
    assert (tmp_path / "asked").exists() == is_asked

"""Reading one picture from tmux."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from node.terminals.picture import capture
from tests.support.fakes.desk import refused


async def test_a_picture_beyond_the_limit_is_refused(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(capture, "PICTURE_BYTES_MAX", 3)
    pane = SimpleNamespace(id="%1", tmux=SimpleNamespace(words=lambda *_: ["/bin/sh", "-c", "echo a long line"]))
    with refused("limit"):
        await capture.capture_once(pane, 0)

"""The ways by which a text reaches a session."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused
from node.base.home.paths import find_home
from node.sessions.delivery.service import start_delivery


async def test_a_session_whose_process_is_not_known_is_not_woken(tmp_path: Path):
    live = SimpleNamespace(current=SimpleNamespace(agent_folders={"codex": [tmp_path]}))
    watcher = SimpleNamespace(process_of=lambda *_: None)
    hooks = SimpleNamespace(observe=lambda _: None, respond=lambda *_: None)
    delivery, outcomes = start_delivery(find_home(str(tmp_path), {}), live, watcher, hooks), []
    with pytest.raises(Refused, match="process was not found"):
        await delivery.wake(("codex", "s"), "go on", outcomes.append)
    assert outcomes == []

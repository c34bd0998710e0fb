"""The requests by which a message reaches Codex."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from mesh.base.errors import Refused
from node.base.agents.codex import interrupt, server
from node.base.agents.formats import sessions_of
from node.base.agents.parts.sessions import IdleSession

INPUT = [{"type": "text", "text": "Skip it"}]


async def test_words_go_only_into_the_turn_that_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def ask(method: str, params: dict[str, Any]) -> dict[str, Any]:
        asked[method] = params
        return {"data": turns}

    asked: dict[str, Any] = {}
    turns: list[dict[str, str]] = []
    monkeypatch.setattr(interrupt, "open_requests", lambda _: nullcontext(ask))
    working = IdleSession("s", tmp_path, "codex", True)
    with pytest.raises(Refused, match="no turn"):
        await sessions_of("codex").steer(working, "Skip it")
    assert "turn/steer" not in asked
    turns.append({"id": "latest"})
    await sessions_of("codex").steer(working, "Skip it")
    assert asked["turn/steer"] == {"threadId": "s", "expectedTurnId": "latest", "input": INPUT}


async def test_without_the_background_server_a_message_is_queued_and_not_called_delivered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "ask_new_server", ask := AsyncMock())
    assert await sessions_of("codex").wake(IdleSession("s", tmp_path, "codex", False), "Skip it") is False
    _, _, method, params, _ = ask.await_args.args
    assert (method, params["threadId"], params["input"]) == ("thread/queue/add", "s", INPUT)

"""The update of a plugin while Codex's background server, which has read the earlier one, still runs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from node.base.agents.codex import server
from node.cli.commands.init import command, trusted_plugins
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli

THREADS = {
    "session": {"ephemeral": False},
    "title": {"ephemeral": True},
    "helper": {"ephemeral": False, "parentThreadId": "session"},
}


def test_the_open_sessions_are_counted_and_the_server_reads_the_new_plugin(
    cli: Dialogue, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder := tmp_path / "user/.codex").mkdir(parents=True)
    for name, value in {"HOME": folder.parent, "PATH": folder.parent, "CODEX_HOME": folder}.items():
        monkeypatch.setenv(name, str(value))
    for name in ("_ask_rest", "_offer_model", "print_coverage"):
        monkeypatch.setattr(command, name, lambda *_, **__: None)
    assert cli.run("init", "--yes", "--agent", "codex").code == 0
    files = list(folder.rglob("hooks.json"))
    current = [file.read_text() for file in files]
    for file in files:
        file.write_text("{}")
    reloaded = []

    async def answer(_: Path, method: str, params: dict[str, Any]) -> dict[str, Any]:
        if params.get("reloadUserConfig"):
            reloaded.append([file.read_text() for file in files])
        return {"thread": THREADS[params["threadId"]]} if method == "thread/read" else {"data": list(THREADS)}

    monkeypatch.setattr(server, "ask_background_server", answer)
    monkeypatch.setattr(trusted_plugins, "would_lose_trust", lambda *_: True)

    said = cli.run("init", "--upgrade", "--replace-trusted").err

    assert "open sessions (1 now) run unguarded" in said
    assert files
    assert reloaded == [current]

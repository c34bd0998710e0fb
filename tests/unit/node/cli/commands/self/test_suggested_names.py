"""Other people choose the names that a Tab puts on the command line."""

import pytest

from node.cli.commands.self import suggestions


def test_a_name_that_a_shell_would_run_is_not_suggested(monkeypatch: pytest.MonkeyPatch) -> None:
    peers = [{"name": name, "state": "live"} for name in ("mini", "mini;id", "mini$(id)")]
    monkeypatch.setattr(suggestions, "call", lambda *_, **__: peers)
    assert suggestions.suggest(["hivemesh", "machine", "remove", "mi"], {"HOME": "/nobody"}) == [("mini", "live")]

"""A search in a fleet with a released machine."""

from __future__ import annotations

from pathlib import Path

from tests.process.nodes import open_network, until
from tests.released.installation import V0_2_0, Installation


def test_it_is_named_as_too_old_and_is_not_asked_for_an_unknown_session(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        Installation(tmp_path / "installed", V0_2_0).given_to(mini)
        network.pair(laptop.up(), mini.up())
        until("it is named", lambda: laptop.ask("session", "search", "pelicans")["too_old"] == ["mini"])
        assert laptop.ask("session", "search", "pelicans")["unheard"] == ["mini"]
        assert "mini runs a version without search" in laptop.run("session", "search", "pelicans").err
        assert "no answer" not in laptop.fault("session", "show", "3f1c9a52", code=2)["hint"]

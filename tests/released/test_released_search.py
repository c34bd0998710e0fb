"""A search in a fleet with a released machine."""

from __future__ import annotations

from pathlib import Path

from tests.fakes.transcripts import Claude
from tests.process.nodes import open_network, until
from tests.released.installation import V0_2_0, V0_5_0, Installation


def test_it_is_named_as_too_old_and_is_not_asked_for_an_unknown_session(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        Installation(tmp_path / "installed", V0_2_0).given_to(mini)
        network.pair(laptop.up(), mini.up())
        until("it is named", lambda: laptop.ask("session", "search", "pelicans")["too_old"] == ["mini"])
        assert laptop.ask("session", "search", "pelicans")["unheard"] == ["mini"]
        assert "mini runs a version without search" in laptop.run("session", "search", "pelicans").err
        assert "no answer" not in laptop.fault("session", "show", "3f1c9a52", code=2)["hint"]


def test_a_machine_without_ranking_searches_in_both_directions_and_is_named(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = nodes = network.node("laptop"), network.node("mini")
        Installation(tmp_path / "installed", V0_5_0).given_to(mini)
        for number, node in enumerate(nodes):
            made = Claude(f"s{number}")
            made.prompt("feed the pelicans")
            made.write(node.user / ".claude")
        network.pair(laptop.up(), mini.up())
        until("both find both", lambda: all(len(n.ask("session", "search", "feed")["hits"]) == 2 for n in nodes))
        assert mini.ask("session", "search", "hungry pelicans")["hits"] == []
        answer = laptop.ask("session", "search", "hungry pelicans")
        assert [hit["session"] for hit in answer["ranked"]] == ["s0"]
        assert [(gap["name"], gap["reason"]) for gap in answer["unranked"]] == [("mini", "too_old")]
        assert answer["hits"] == answer["unheard"] == answer["too_old"] == []

"""``machine trust``, and the requests that wait for one of its rights."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet
from tests.process.nodes import START_S, Node, until
from tests.process.terminals import needs_tmux
from tests.support.fakes.screens import Terminal


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("trust"), 3, options=()) as found:
        yield found


def holders(node: Node, right: str, *change: str) -> set[str]:
    node.run("machine", "trust", *change)
    return {row["name"] for row in node.ask("machine", "trust")["machines"] if row[right] == "yes"}


def test_a_right_is_given_to_all_machines_or_to_one_and_only_here(fleet: Fleet) -> None:
    laptop, mini, _ = fleet.nodes
    assert holders(laptop, "updates", "mini", "--updates", "mine") == {"mini", "tower"}
    assert holders(mini, "updates") == set()
    assert holders(laptop, "sessions", "mini", "--sessions", "yes") == {"mini"}
    assert "This binds only laptop." in laptop.run("machine", "trust").out
    assert holders(laptop, "sessions", "mini", "--sessions", "no") == set()


def test_taking_approvals_from_the_last_machine_does_not_give_them_to_all(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    assert holders(laptop, "approvals", "mini", "--approvals", "yes") == {"mini", "tower"}
    assert holders(laptop, "approvals", "mini", "--approvals", "no") == {"tower"}
    assert holders(laptop, "approvals", "tower", "--approvals", "no") == set()
    assert holders(laptop, "approvals", "mini", "--approvals", "yes") == {"mini"}


def test_a_refused_change_changes_nothing(fleet: Fleet) -> None:
    laptop, ben = fleet.nodes[0], fleet.network.node("ben").up("--runs", "off")
    fleet.network.pair(laptop, ben, "--for", "ben")
    give = "machine", "trust", "--runs", "mine"
    assert laptop.fault(*give, code=5, CLAUDECODE="1")["reason"] == "agent_caller"
    assert laptop.fault(*give, "ben", code=5)["reason"] == "role"
    assert "name" in laptop.fault(*give, "--sessions", "yes", code=2)["message"]
    assert ben.fault(*give, code=5)["reason"] == "overridden"
    assert laptop.ask("machine", "trust", CLAUDECODE="1")["settings"]["runs"] == "ask"


@pytest.mark.parametrize(
    ("right", "other", "words"),
    [
        ("--runs", "--terminals", ("run", "mini", "--no-tree", "--", "true")),
        pytest.param("--terminals", "--runs", ("terminal", "new", "mini", "--dir", "/"), marks=needs_tmux),
    ],
)
def test_a_request_names_its_right_and_goes_on_when_that_is_given(
    fleet: Fleet, right: str, other: str, words: tuple[str, ...]
) -> None:
    laptop, mini, _ = fleet.nodes
    mini.run("machine", "trust", right, "ask", other, "ask")
    with Terminal(laptop.words(*words), laptop.environ) as terminal:
        terminal.until(f"there: hivemesh machine trust {right} mine", START_S)
        mini.run("machine", "trust", other, "mine")
        assert len(mini.ask("inbox")) == 1
        mini.run("machine", "trust", right, "mine")
        assert terminal.end(START_S) == 0, terminal.text
    until("the request is withdrawn", lambda: not mini.ask("inbox"))

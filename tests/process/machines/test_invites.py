"""Tests of invites between real nodes: a kill in the middle of a join."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.process.nodes import Network, Node, open_network, until


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("pairing")) as found:
        yield found


@pytest.fixture(scope="module")
def laptop(network: Network) -> Node:
    """The machine that founded the mesh the others join."""
    return network.node("laptop").up()


@pytest.fixture(scope="module")
def spare(network: Network) -> Node:
    """A machine alone in its own mesh, for joins that must fail."""
    return network.node("spare").up()


JOINER_DIES = [
    ("before it decided", ("node.machines.membership.feature:decide_move", "before", 1), False),
    ("with new keys and the old database", ("pathlib:Path.rename", "after", 5), True),
]


@pytest.mark.parametrize(("when", "crash", "moves"), [pytest.param(*row, id=row[0]) for row in JOINER_DIES])
def test_a_joiner_killed_in_the_middle(
    network: Network, laptop: Node, when: str, crash: tuple[str, str, int], moves: bool
) -> None:
    """Its home is in the old mesh or in the new one, never between; the use is spent, and the certificate exists."""
    joiner = network.node(f"j{JOINER_DIES.index((when, crash, moves))}").up(crash=crash)
    link = laptop.ask("invite")["link"]
    old = joiner.ask("machine", "key", "show")
    members = laptop.ask("status")["mesh"]["members"]
    joiner.run("join", link, code=None)
    assert joiner.end(None) == -9
    joiner.up()
    now = joiner.ask("machine", "key", "show")
    assert (now != old) is moves
    assert laptop.ask("status")["mesh"]["members"] == members + 1
    if moves:
        until("linked", lambda: laptop.sees(joiner) and joiner.sees(laptop))
    else:
        assert joiner.fault("join", link, code=5)["reason"] == "used"
        joiner.ask("join", laptop.ask("invite")["link"])
    until(
        "nothing of the move is left", lambda: not {"moving", "moved"} & {path.name for path in joiner.home.iterdir()}
    )
    joiner.end()


ISSUER_DIES = [
    ("before the use is spent", ("mesh.replica.store:spend_invite", "before", 1), False),
    ("when the use is spent and nobody told", ("mesh.replica.replica:Replica.publish_signed", "before", 1), True),
]


@pytest.mark.parametrize(("when", "crash", "spent"), [pytest.param(*row, id=row[0]) for row in ISSUER_DIES])
def test_an_issuer_killed_in_the_middle(
    network: Network, spare: Node, when: str, crash: tuple[str, str, int], spent: bool
) -> None:
    """Either the use is spent and a certificate exists, or neither; the joiner is where it was, and can try again."""
    issuer = network.node(f"i{ISSUER_DIES.index((when, crash, spent))}").up(crash=crash)
    link, address = issuer.ask("invite")["link"], issuer.ask("status")["listen"][0]
    before = spare.ask("machine", "key", "show")
    failed = spare.fault("join", link, code=4)
    assert failed["kind"] == "join_unfinished"
    assert "not used" not in failed["hint"]
    assert issuer.end(None) == -9
    assert spare.ask("machine", "key", "show") == before
    issuer.up(listen=address)
    assert issuer.ask("status")["mesh"]["members"] == 1 + spent
    if spent:
        assert spare.fault("join", link, code=5)["reason"] == "used"
    issuer.end()

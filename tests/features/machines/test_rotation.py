"""Key rotation, and who may approve a new key."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, until


@pytest.fixture
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("rotation")) as found:
        yield found


def key(node: Node) -> str:
    return str(node.ask("machine", "key", "show")["fingerprint"])


def linked(one: Node, other: Node) -> None:
    until(f"{one.name} and {other.name} are linked", lambda: one.sees(other) and other.sees(one))
    assert [peer["name"] for peer in one.peers()] == [other.name], "one machine is one machine"


def test_a_founder_that_is_alone_rotates_by_itself(network: Network) -> None:
    """Alone at once; as root, admin and owner as before."""
    boss = network.node("boss").up()
    first = key(boss)
    alone = boss.ask("machine", "key", "rotate", "--yes")
    assert (alone["old_fingerprint"], alone["fingerprint"], alone["let_in_by"], alone["acknowledged_by"]) == (
        first,
        key(boss),
        "root",
        None,
    )
    assert boss.ask("machine", "key", "show")["holds_owner_key"]
    assert boss.fault("machine", "key", "rotate", "--yes", code=5)["reason"] == "too_soon"


def test_who_may_let_in_and_that_somebody_must_ask(network: Network) -> None:
    boss, mini = network.mesh("boss", "mini")
    assert mini.fault("machine", "key", "approve", "boss", code=5)["reason"] == "role"
    assert boss.fault("machine", "key", "approve", "mini", code=5)["reason"] == "nothing_asked"
    boss.end()
    assert mini.fault("machine", "key", "rotate", "--yes", "--timeout", "1s", code=4)["kind"] == "unreachable"


def test_an_admins_key_is_let_in_with_the_words_on_paper(network: Network) -> None:
    """The root's key is nowhere: its words sign the new certificate, on the machine that asks."""
    boss = network.node("boss").up()
    old, said = key(boss), str(network.folder / "word")
    words = " ".join(boss.ask("machine", "key", "root", "export", "--yes")["words"])
    network.secrets.add(words)
    refused = boss.fault("machine", "key", "rotate", "--yes", "--timeout", "1s", code=5)
    assert "machine key root sign rotation boss" in refused["hint"]
    boss.run("machine", "key", "root", "sign", "rotation", "boss", "--out", said, stdin=words + "\n")
    boss.ask("machine", "key", "root", "apply", said)
    assert boss.ask("machine", "key", "rotate", "--yes")["fingerprint"] != old

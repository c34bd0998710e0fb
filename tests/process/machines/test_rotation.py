"""Real nodes that get new keys: with an admin's yes, killed on the way, refused to agents."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.machines.test_rotation import key, linked
from tests.process.nodes import Network, Node, open_network, until


@pytest.fixture
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("rotation")) as found:
        yield found


def killed(boss: Node, mini: Node, place: str, moment: str) -> str:
    """Kill a machine at one call on its way to a new key, and start it again; gives the key it has then."""
    mini.end()
    listen = mini.facts["listen"][0]
    mini.up("--runs", "mine", listen=listen, crash=(place, moment, 1))
    until("they are linked", lambda: boss.sees(mini))
    mini.run("machine", "key", "rotate", "--yes", "--timeout", "1s", code=None)
    mini.end(None)
    mini.up("--runs", "mine", listen=listen)
    linked(boss, mini)
    return key(mini)


def test_a_machine_killed_on_the_way_is_reached_with_one_of_its_two_keys(network: Network) -> None:
    """Killed before the write that decides and after it; the old key before, the new one behind."""
    boss, mini = network.mesh("boss", "mini")
    old, rotate = key(mini), ("machine", "key", "rotate", "--yes", "--timeout", "1s")
    assert mini.fault("machine", "key", "rotate", code=5)["reason"] == "needs_yes"
    assert "agent's session" in mini.run("machine", "key", "rotate", "--yes", code=5, CLAUDECODE="1").err
    assert mini.fault(*rotate, code=5)["reason"] == "not_let_in"
    assert any("new key is not approved yet" in line for line in mini.ask("status")["warnings"])
    assert (key(mini), (mini.home / "identity" / "next.key").exists()) == (old, True)
    assert "agent's session" in boss.run("machine", "key", "approve", "mini", "--yes", code=5, CLAUDECODE="1").err
    assert boss.ask("machine", "key", "approve", "mini", "--yes")["old_fingerprint"] == old
    until(
        "it knows that it is let in",
        lambda: any("new key is approved but not in use" in line for line in mini.ask("status")["warnings"]),
    )
    assert boss.fault("machine", "key", "approve", "boss", "--yes", code=5)["reason"] == "self"
    assert killed(boss, mini, "mesh.replica.store:close_invites", "after") == old, "it was not committed"
    assert (
        killed(boss, mini, "mesh.replica.replica:Replica.publish_signed", "before")
        == boss.peer(mini)["fingerprint"]
        != old
    )
    assert not (mini.home / "identity" / "next.key").exists()
    assert mini.fault(*rotate, code=5)["reason"] == "too_soon"

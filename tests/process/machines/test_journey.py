"""A machine joins a mesh with an invite."""

from __future__ import annotations

from tests.process.machines.test_invites import laptop, network
from tests.process.nodes import Network, Node, until

__all__ = ["laptop", "network"]  # fixtures


def test_one_more_machine_of_mine(network: Network, laptop: Node) -> None:
    """Whoever uses a link first gets neither the role admin nor the owner's key, even with `--role
    admin`.
    """
    mini = network.node("mini").up()
    before = mini.ask("machine", "key", "show")
    invite = laptop.ask("invite", "--trust", "--role", "admin")
    joined = mini.ask("join", "-", stdin=f'  "{invite["link"][:50]}\n{invite["link"][50:]}"\n')
    identity = laptop.ask("machine", "key", "show")
    expected = {"mesh": identity["mesh"], "node": mini.id, "name": "mini", "via": "laptop", "owner": identity["owner"]}
    assert {field: joined[field] for field in expected} == expected
    assert set(joined["roles"]) == {"member", "worker", "relay"}
    assert before["node"] != mini.id, "a move makes a fresh key, so that nothing signed for one mesh counts in another"
    assert mini.ask("machine", "key", "show")["holds_owner_key"] is False
    until("linked", lambda: laptop.sees(mini) and mini.sees(laptop))
    assert laptop.peer(mini)["mine"] is True
    assert mini.fault("invite", code=5)["reason"] == "role"
    assert mini.fault("join", laptop.ask("invite", "--trust")["link"], code=5)["reason"] == "member"

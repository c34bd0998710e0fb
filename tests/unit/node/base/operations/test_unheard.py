"""The machines that a list names as missing."""

from node.base.operations.unheard import away_names


def test_a_relay_that_is_down_leaves_nothing_missing() -> None:
    roles = {"mini": ["member", "relay"], "box": ["worker"], "vps": ["relay"]}
    peers = [{"name": name, "mine": True, "state": "stale", "roles": its} for name, its in roles.items()]
    assert away_names(peers) == ["box", "mini"]

"""Real nodes that get new keys: with an admin's yes, with nobody there, killed on the way, refused to agents."""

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


def test_a_machine_killed_early_on_the_way_keeps_its_old_key_and_goes_on(network: Network) -> None:
    """With the new key asked for, and with it signed for; the same new key is asked for each time."""
    boss, mini = network.mesh("boss", "mini")
    old = key(mini)
    assert killed(boss, mini, "mesh.replica.rotate_key:KeyRotation.certificate_of", "before") == old
    assert len(list((mini.home / "identity").glob("next.key"))) == 1
    boss.ask("machine", "key", "approve", "mini", "--yes")
    boss.end()
    boss.up("--runs", "mine", listen=boss.facts["listen"][0])  # Else it turns away who dials so often.
    assert killed(boss, mini, "mesh.replica.rotate_key:end", "after") == old
    new = mini.ask("machine", "key", "rotate", "--yes")["fingerprint"]
    linked(boss, mini)
    assert (key(mini), boss.peer(mini)["fingerprint"]) == (new, new)


def test_the_members_of_a_founder_with_a_new_key_stay_also_if_they_were_away(network: Network) -> None:
    boss, mini, third = network.mesh("boss", "mini", "third")
    old = key(boss)
    third.end()
    found = boss.ask("machine", "key", "rotate", "--yes")
    assert (found["old_fingerprint"], found["acknowledged_by"]) == (old, "mini")
    third.up("--runs", "mine")
    for node in (mini, third):
        until("it is back", lambda node=node: boss.sees(node) and node.sees(boss))
        # A member that was away learns of the old key's end only over the link to the new one.
        until(
            "only the new key is listed",
            lambda node=node: (
                [peer["fingerprint"] for peer in node.peers() if peer["name"] == "boss"] == [found["fingerprint"]]
            ),
        )
        assert node.ask("status")["warnings"] == []
    until("the two see each other", lambda: mini.sees(third))
    guest = network.node("guest").up()
    network.pair(boss, guest)
    boss.ask("machine", "remove", "mini", "--yes")
    until("mini is out", lambda: third.peer(mini)["state"] == "expelled")


def test_rotating_one_copy_of_a_home_puts_the_other_one_out(network: Network) -> None:
    """The person chooses which copy rotates; the warning ends, and the other copy knows why it is out."""
    import shutil

    boss, mini = network.mesh("boss", "mini")
    mini.end()
    shutil.copytree(mini.home, network.folder / "copy", symlinks=True, ignore=shutil.ignore_patterns("run"))
    mini.up("--runs", "mine")
    linked(boss, mini)
    copy = network.node("copy")
    copy.up("--runs", "mine")

    def warned(node: Node, word: str) -> bool:
        return any(word in line for line in node.ask("status")["warnings"])

    until(
        "boss and the copy warn", lambda: warned(boss, "duplicate identity") and warned(copy, "duplicate identity"), 50
    )
    asks = mini.begin("--json", "machine", "key", "rotate", "--yes", "--timeout", "60s")
    until("it asks", lambda: warned(boss, "requests to replace its key"))
    boss.ask("machine", "key", "approve", "mini", "--yes")
    mini.finish(asks)
    until("they are linked", lambda: boss.sees(mini))
    until("the copy knows", lambda: warned(copy, "a copy of this machine replaced it"), 50)
    assert not warned(boss, "duplicate identity")
    assert copy.fault("machine", "key", "rotate", "--yes", code=5)["reason"] == "expelled"

"""A second machine that can do all that the founder can, with real nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from node.base.home.paths import find_home
from node.cli.client import call
from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, until


@pytest.fixture
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("promotion")) as found:
        yield found


def issued_by(boss: Node, asked: Node) -> list[str]:
    """Name the machines that would go with one that is expelled."""
    plan = call(find_home(str(asked.home), {}), "machine.remove.plan", {"node": boss.name, "keep": []})
    assert isinstance(plan, dict)
    return [row["name"] for row in plan["issued"]]


def risks(node: Node) -> dict[str, tuple[str, str]]:
    """Return what `doctor` says about the loss and the theft of a machine: the state, and the command that
    it advises.
    """
    return {
        one["check"]: (one["state"], one["mend"].partition(" machine key ")[2])
        for one in node.ask("doctor")
        if one["check"] in ("admins", "root")
    }


def test_the_fleet_outlives_its_founder(network: Network) -> None:
    """The founder is promoted away, loses the root's key to paper, and is then stolen on the first day."""
    boss, mini, third = network.mesh("boss", "mini", "third")
    refused = mini.fault("invite", code=5)
    assert (refused["reason"], "there: hivemesh machine key promote mini" in refused["hint"]) == ("role", True)
    assert risks(boss)["root"] == ("warn", "root export")
    assert risks(boss)["admins"] in (("warn", "promote mini"), ("warn", "promote third"))
    assert boss.fault("machine", "key", "promote", "mini", code=5)["reason"] == "needs_yes"
    assert "agent's session" in boss.run("machine", "key", "promote", "mini", "--yes", code=5, CLAUDECODE="1").err
    assert mini.fault("machine", "key", "promote", "third", "--yes", code=5)["reason"] == "no_root_key"
    found = boss.ask("machine", "key", "promote", "mini", "--yes")
    assert (found["name"], found["owner_key"], "admin" in found["roles"]) == ("mini", True, True)
    until(
        "it is an admin with the owner's key",
        lambda: (
            mini.ask("machine", "key", "show")["holds_owner_key"]
            and "admin" in mini.ask("machine", "key", "show")["roles"]
        ),
    )
    root_key = (boss.home / "identity" / "root.key").read_bytes()
    assert all(path.read_bytes() != root_key for path in (mini.home / "identity").glob("*.key"))
    assert mini.fault("machine", "key", "promote", "third", "--yes", code=5)["reason"] == "no_root_key"
    again = boss.run("machine", "key", "promote", "mini")
    assert again.out == "mini is already promoted: it can invite, approve, expel and renew\n"
    boss.ask("machine", "key", "root", "export", "--yes")
    assert risks(boss) == {"admins": ("ok", "")}
    until("it vouches for the others", lambda: issued_by(boss, mini) == [])
    mini.ask("machine", "remove", "boss", "--yes")
    until("the founder is out", lambda: third.peer("boss")["state"] == "expelled")
    boss.end()
    guest = network.node("guest").up("--runs", "mine")
    network.pair(mini, guest)
    until("all see each other", lambda: third.sees(mini, guest) and guest.sees(mini, third))
    assert all(peer["mine"] for peer in third.peers() if peer["name"] != "boss")
    assert guest.run("run", "third", "--no-tree", "--", "echo", "ran").out == "ran\n"

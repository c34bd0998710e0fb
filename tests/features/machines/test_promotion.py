"""A second machine that can do all that the founder can, with real nodes."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import pytest

from mesh.base.readonly_db import read_once
from mesh.records.kinds import CERTIFICATE
from mesh.replica.store import records_of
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
    plan = call(find_home(str(asked.home), {}), "expel.plan", {"node": boss.name, "keep": []})
    assert isinstance(plan, dict)
    return [row["name"] for row in plan["issued"]]


def count_issuers(node: Node) -> int:
    """Count the keys that issued the certificates which a machine has stored."""
    stored = read_once(find_home(str(node.home), {}).mesh_db, partial(records_of, kind=CERTIFICATE, now_ms=0))
    return len({record.author for record, _ in stored})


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


def test_a_removed_admin_takes_along_only_what_no_other_admin_has_let_in(network: Network) -> None:
    boss, mini, nas, third = network.mesh("boss", "mini", "nas", "third")
    boss.ask("machine", "key", "promote", "nas", "--yes")
    until("nas has certified the others", lambda: count_issuers(boss) == 3)
    until("nas is an admin", lambda: "admin" in nas.ask("machine", "key", "show")["roles"])
    guest = network.node("guest").up()
    network.pair(boss, guest)
    until("mini knows it", lambda: mini.sees(guest))
    boss.ask("machine", "key", "promote", "mini", "--yes")
    until("mini has certified it", lambda: issued_by(boss, nas) == [] and count_issuers(nas) == 4)
    assert issued_by(mini, boss) == issued_by(mini, nas) == []
    assert nas.fault("machine", "remove", "mini", "boss", "--yes", code=5)["message"].startswith("guest would be")

    assert boss.ask("machine", "remove", "mini", "--yes")["issued"] == []
    until("the others know it", lambda: all(one.peer("mini")["state"] == "expelled" for one in (third, guest)))
    until("they stay", lambda: boss.sees(third, guest))


def test_a_machine_that_missed_a_promotion_learns_it_from_one_that_is_no_admin(network: Network) -> None:
    boss, mini, third, away = network.mesh("boss", "mini", "third", "away")
    away.end()
    boss.ask("machine", "key", "promote", "mini", "--yes")
    until("third has certificates from the root, boss and mini", lambda: count_issuers(third) == 3)
    boss.end()
    mini.end()
    away.up()
    until("they link", lambda: away.sees(third) and "admin" in away.peer("mini")["roles"])


def test_another_persons_machine_gets_the_role_and_no_key(network: Network) -> None:
    boss = network.node("boss").up("--runs", "mine")
    bens = network.node("bens").up("--runs", "mine")
    assert risks(boss) == {"admins": ("ok", "promote MACHINE"), "root": ("ok", "root export")}, (
        "alone, nothing is wrong yet"
    )
    twice = boss.run("-q", "invite", "--for", boss.ask("machine", "key", "show")["owner"])
    assert (twice.out[:4], "a second person" in twice.err, "leave out --for" in twice.err) == ("hmi_", True, True)
    assert "warning" not in boss.run("invite", "--for", "ben").err
    network.pair(boss, bens, "--for", "ben")
    assert "a second person" in boss.run("invite", "--for", "Ben").err
    own_key = (bens.home / "identity" / "owner.key").read_bytes()
    assert boss.ask("machine", "key", "promote", "bens", "--yes")["owner_key"] is False
    until("it is an admin", lambda: "admin" in bens.ask("machine", "key", "show")["roles"])
    assert (bens.home / "identity" / "owner.key").read_bytes() == own_key
    tablet = network.node("tablet").up("--runs", "mine")
    network.pair(bens, tablet)
    until("it is ben's", lambda: [peer["owner"] for peer in boss.peers() if peer["name"] == "tablet"] == ["ben"])
    assert not tablet.peer("boss")["mine"]
    assert tablet.peer("bens")["mine"]

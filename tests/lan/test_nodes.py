"""Whole nodes on a LAN of their own: pairing by an invite without addresses, and finding each other again by mDNS."""

from __future__ import annotations

from pathlib import Path

from tests.lan.machines import Machine, join, linked, open_lan, pair_by_digits
from tests.process.nodes import until
from tests.support.fakes.screens import choose, digits_of, wrong_digits


def test_pairing_by_multicast_and_a_run_across(tmp_path: Path) -> None:
    """The issuer is found without an address; afterwards a command runs there and its exit code comes back."""
    with open_lan(tmp_path, "ana", "mini") as (_, (ana, mini)):
        join(ana.up(), mini.up("--runs", "mine"))
        found = mini.ask("machine", "discover", "--timeout", "3s")
        assert [entry["known"] for entry in found] == ["ana"]
        assert found[0]["addresses"] == ["10.99.0.1"]
        assert [entry["known"] for entry in ana.ask("claudectl", "relay", "discover")] == ["mini"]
        assert ana.run("run", "mini", "--no-tree", "--", "sh", "-c", "echo across; exit 7", code=7).out == "across\n"


def test_machines_that_get_other_addresses_are_linked_again_and_listed_there(tmp_path: Path) -> None:
    """First one goes from cable to Wi-Fi while it runs. Then both move, so that no known address leads anywhere."""
    with open_lan(tmp_path, "ana", "mini") as (lab, (ana, mini)):
        join(ana.up(), mini.up())
        until("ana lists where mini is", lambda: _hosts(ana, mini) == ["10.99.0.2"])
        lab.readdress("mini", "10.99.0.72/24")
        until("linked at the new address", lambda: linked(ana, mini) and _hosts(ana, mini) == ["10.99.0.72"], 30)
        assert [peer["name"] for peer in ana.ask("machine", "list")] == ["mini"]

        mini.end()
        until("ana sees that mini left", lambda: not ana.sees(mini))
        lab.readdress("ana", "10.99.0.181/24")
        lab.readdress("mini", "10.99.0.182/24")
        mini.up()
        until("linked after both moved", lambda: linked(ana, mini))


def _hosts(one: Machine, other: Machine) -> list[str]:
    """Where one says that the other can be dialled, by IPv4."""
    return [a.rpartition(":")[0] for a in one.peer(other.name).get("addresses", ()) if not a.startswith("[")]


def test_eight_characters_pair_two_machines_of_one_lan(tmp_path: Path) -> None:
    """The code names no address: the joiner asks who announces itself here."""
    with open_lan(tmp_path, "studio", "mini") as (_, (studio, mini)):
        studio.up()
        mini.up()
        until("discovery is on", lambda: studio.ask("status")["discovery"]["on"])
        code = studio.ask("invite", "--code")["code"]
        assert len(code.replace("-", "")) == 8
        assert mini.ask("join", code)["via"] == "studio"
        until("they are linked", lambda: linked(studio, mini))


def test_digits_pair_two_machines_and_a_stranger_with_a_known_name_gets_nowhere(tmp_path: Path) -> None:
    """The stranger is listed like any other, marked where the name is a member's."""
    with open_lan(tmp_path, "studio", "mini", "rogue") as (_, (studio, mini, rogue)):
        studio.up()
        rogue.up("--name", "mini")
        with studio.screen() as here, rogue.screen() as stranger:
            choose(stranger, "studio")
            choose(here, "mini")
            shown = digits_of(here, stranger)
            stranger.say(shown[0])
            # What its person reads off the right machine's screen, which shows no such number.
            here.say(wrong_digits(*shown))
            assert [screen.end()[1]["error"]["reason"] for screen in (here, stranger)] == ["wrong_digits"] * 2
        assert studio.ask("machine", "list") == []
        pair_by_digits(studio, mini.up())
        with studio.screen() as here, rogue.screen() as stranger:
            assert "in your mesh" in here.until("found", name="mini")["warning"]

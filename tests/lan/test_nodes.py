"""Whole nodes on a LAN of their own: pairing by an invite without addresses, and finding each other again by mDNS."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.fakes.screens import choose, digits_of, wrong_digits
from tests.lan.lab import open_lab
from tests.lan.machines import Machine, linked, pair, pair_by_digits, until


def test_pairing_by_multicast_and_a_run_across(tmp_path: Path) -> None:
    """The issuer is found without an address; afterwards a command runs there and its exit code comes back."""
    with open_lab("ana", "mini") as lab:
        ana, mini = Machine(lab, "ana", tmp_path), Machine(lab, "mini", tmp_path)
        pair(ana, mini)
        found = mini.ask("machine", "discover", "--timeout", "3s")
        assert [entry["known"] for entry in found] == ["ana"]
        assert found[0]["addresses"] == ["10.99.0.1"]
        assert [entry["known"] for entry in ana.ask("claudectl", "relay", "discover")] == ["mini"]
        mini.ask("config", "set", "runs", "mine")
        code, out, err = ana.command("run", "mini", "--no-tree", "--", "sh", "-c", "echo across; exit 7")
        assert (code, out) == (7, "across\n"), err
        for machine in (ana, mini):
            machine.ask("down")


def test_a_machine_restarted_on_another_address_is_linked_again(tmp_path: Path) -> None:
    """First one of them moves; then both move at once, so that no remembered address can lead anywhere."""
    with open_lab("ana", "mini") as lab:
        ana, mini = Machine(lab, "ana", tmp_path), Machine(lab, "mini", tmp_path)
        pair(ana, mini)
        mini.ask("down")
        until("ana sees that mini left", lambda: not linked(ana, mini))
        lab.readdress("mini", "10.99.0.72/24")
        mini.up()
        until("linked after one moved", lambda: linked(ana, mini) and linked(mini, ana))
        mini.ask("down")
        until("ana sees that mini left again", lambda: not linked(ana, mini))
        lab.readdress("ana", "10.99.0.181/24")
        lab.readdress("mini", "10.99.0.182/24")
        mini.up()
        until("linked after both moved", lambda: linked(ana, mini) and linked(mini, ana))
        for machine in (ana, mini):
            machine.ask("down")


def test_a_running_machine_that_gets_another_address_is_linked_again_and_listed_there(tmp_path: Path) -> None:
    """Cable to Wi-Fi under running nodes: no restart, the same one machine, at the new address only, in 30
    s.
    """
    with open_lab("ana", "mini") as lab:
        ana, mini = Machine(lab, "ana", tmp_path), Machine(lab, "mini", tmp_path)
        pair(ana, mini)
        until("ana lists where mini is", lambda: _hosts(ana, mini) == ["10.99.0.2"])
        lab.readdress("mini", "10.99.0.72/24")
        until(
            "linked at the new address",
            lambda: linked(ana, mini) and linked(mini, ana) and _hosts(ana, mini) == ["10.99.0.72"],
            30,
        )
        assert [peer["name"] for peer in ana.ask("machine", "list")] == ["mini"]
        for machine in (ana, mini):
            machine.ask("down")


def _hosts(one: Machine, other: Machine) -> list[str]:
    """Where one says that the other can be dialled, by IPv4."""
    return [a.rpartition(":")[0] for a in one.peer(other.name).get("addresses", ()) if not a.startswith("[")]


def test_a_node_without_multicast_works_by_address(tmp_path: Path) -> None:
    """UDP 5353 is held; ``status`` says that discovery is off and why, and pairing by address works."""
    with open_lab("ana", "mini") as lab:
        squatter = lab.start(
            "ana",
            sys.executable,
            "-c",
            "import signal,socket\n"
            "s=socket.socket(socket.AF_INET,socket.SOCK_DGRAM)\n"
            "s.bind(('',5353))\n"
            "print('held',flush=True)\n"
            "signal.pause()\n",
        )
        assert squatter.stdout is not None
        assert squatter.stdout.readline() == "held\n"
        ana, mini = Machine(lab, "ana", tmp_path), Machine(lab, "mini", tmp_path)
        ana.up()
        until("the reason is told", lambda: "5353" in str(ana.ask("status")["discovery"]["reason"]), 60)
        assert ana.ask("status")["discovery"]["on"] is False
        mini.up()
        joined = mini.ask("join", ana.ask("invite", "--trust")["link"])
        assert joined["via"] == "ana"
        until("linked by address", lambda: linked(ana, mini) and linked(mini, ana), 20)
        for machine in (ana, mini):
            machine.ask("down")


def test_eight_characters_pair_two_machines_of_one_lan(tmp_path: Path) -> None:
    """The code names no address: the joiner asks who announces itself here."""
    with open_lab("studio", "mini") as lab:
        studio, mini = Machine(lab, "studio", tmp_path), Machine(lab, "mini", tmp_path)
        studio.up()
        mini.up()
        until("discovery is on", lambda: studio.ask("status")["discovery"]["on"])
        code = studio.ask("invite", "--code")["code"]
        assert len(code.replace("-", "")) == 8
        assert mini.ask("join", code, timeout_s=120)["via"] == "studio"
        until("they are linked", lambda: linked(studio, mini) and linked(mini, studio))


def test_a_stranger_with_a_known_name_gets_nowhere_without_the_other_screen(tmp_path: Path) -> None:
    """It is listed like any other, marked where the name is a member's."""
    with open_lab("studio", "mini", "rogue") as lab:
        studio, mini, rogue = (Machine(lab, host, tmp_path) for host in ("studio", "mini", "rogue"))
        studio.up()
        mini.up()
        rogue.ask("up", "-d", "--name", "mini", "--api", "off")
        with studio.screen() as here, rogue.screen() as stranger:
            choose(stranger, "studio")
            choose(here, "mini")
            shown = digits_of(here, stranger)
            stranger.say(shown[0])
            # What its person reads off the right machine's screen, which shows no such number.
            here.say(wrong_digits(*shown))
            assert [screen.end()[1]["error"]["reason"] for screen in (here, stranger)] == ["wrong_digits"] * 2
        assert studio.ask("machine", "list") == []
        pair_by_digits(studio, mini)
        with studio.screen() as here, rogue.screen() as stranger:
            assert "in your mesh" in here.until("found", name="mini")["warning"]


def test_digits_pair_two_machines_of_one_lan(tmp_path: Path) -> None:
    with open_lab("studio", "mini") as lab:
        studio, mini = Machine(lab, "studio", tmp_path), Machine(lab, "mini", tmp_path)
        studio.up()
        mini.up()
        pair_by_digits(studio, mini)

"""Tests of joining with codes and phrases between real nodes, and of the messages on both sides if that fails."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.fakes.screens import Terminal
from tests.features.machines.test_codes import another, two
from tests.process.nodes import PROGRAM, open_network, until
from tests.process.troubles import set_clock


def test_a_typo_costs_nothing_and_three_wrong_codes_burn_it(tmp_path: Path):
    """Both screens say so, and nobody became a member."""
    with open_network(tmp_path) as network:
        studio, mini = two(network)
        code = studio.ask("invite", "--code")["code"]
        typo = code[:-1] + ("A" if code[-1] != "A" else "B")
        fault = mini.fault("join", typo, code=5)
        assert "typo" in fault["message"]
        assert "no attempt was used" in fault["hint"]
        assert studio.ask("status")["warnings"] == []
        messages = [mini.fault("join", another(code), code=5)["message"] for _ in range(3)]
        assert ["burned" in message for message in messages] == [False, False, True]
        assert any("burned after three wrong attempts" in warning for warning in studio.ask("status")["warnings"])
        studio.end()
        studio.up(listen=studio.facts["listen"][0])
        assert "no" in mini.fault("join", code, code=5)["message"]
        assert studio.peers() == []


@pytest.mark.parametrize("said", ["y", "n"])
def test_with_approve_a_person_on_the_issuer_s_screen_decides(tmp_path: Path, said: str):
    with open_network(tmp_path) as network:
        studio, mini = two(network)
        with Terminal(studio.words("invite", "--code", "--approve"), studio.environ) as screen:
            screen.until("Whose machine is it?")
            screen.say("\n")
            screen.until("c to choose]")
            screen.say("\n")
            screen.until("without this command nobody can join")
            code = screen.text.partition("c to choose]")[2].split()[0]
            joining = mini.begin("--json", "join", code)
            screen.until("asks to join. Let it in? [y/N] ")
            assert "mini at 127.0.0.1:" in screen.text
            screen.say(f"{said}\n")
            assert screen.end() == (0 if said == "y" else 1), screen.text
            ran = mini.finish(joining, code=0 if said == "y" else 5)
            assert "shown there as mini with the key" in ran.err
            assert ("mini joined" if said == "y" else "no machine was let in") in screen.text
        assert len(studio.peers()) == (said == "y")


def test_a_machine_whose_while_is_over_is_told_so_and_comes_back_by_a_new_invite(tmp_path: Path):
    with open_network(tmp_path) as network:
        studio, mini = network.node("studio"), network.node("mini")
        for node in (studio, mini):
            set_clock(node, 0)
            node.up().program = PROGRAM  # Only the nodes need the clock, and so commands are forked.
        mini.ask("join", studio.ask("invite", "--trust", "--ephemeral", "1m")["link"])
        before = mini.id
        until("both see the link", lambda: studio.sees(mini) and mini.sees(studio))
        for node in (studio, mini):
            set_clock(node, 61)
            node.program = PROGRAM
        until("it is over", lambda: studio.peers() == [])
        until(
            "it says so",
            lambda: any("temporary membership ended at" in line for line in mini.ask("status")["warnings"]),
        )
        link = studio.ask("invite")["link"]
        assert mini.fault("join", link, code=5)["reason"] == "in_a_mesh"
        assert mini.ask("join", "--leave-current", link)["name"] == "mini"
        assert mini.id != before
        until("they are linked again", lambda: studio.sees(mini) and mini.sees(studio))
        assert [peer["state"] for peer in studio.peers()] == ["live"]

"""Tests of joining with codes and phrases between real nodes, and of the messages on both sides if that fails."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.join.short_code import address_payload, read_code_untrusted, write_code
from tests.fakes.screens import Terminal
from tests.process.nodes import Network, Node, open_network, until


def another(code: str) -> str:
    """A well-formed code for the same machine with another password."""
    found = read_code_untrusted(code)
    assert found.address is not None
    host, _, port = found.address.rpartition(":")
    return write_code(address_payload(host, int(port), int.from_bytes(found.password, "big") ^ 1), long=True)


def two(network: Network) -> tuple[Node, Node]:
    nodes = [network.node("studio"), network.node("mini")]
    for node in nodes:
        node.up(wait=False)
    for node in nodes:
        node.facts = node.first_line()
    return nodes[0], nodes[1]


@pytest.mark.parametrize("form", ["code", "words"])
def test_a_machine_joins_by_a_code_or_a_phrase(tmp_path: Path, form: str):
    with open_network(tmp_path) as network:
        studio, mini = two(network)
        made = studio.ask("invite", f"--{form}")
        assert [made[name] is not None for name in ("code", "words", "code_expires_at")] == [form == "code", form == "words", True]
        # A phrase is typed as it was printed: words with spaces between them, not in quotes.
        ran = mini.run("--json", "join", "-", stdin=made[form].lower()) if form == "code" else mini.run("--json", "join", *made[form].split())
        assert '"via": "studio"' in ran.out.replace('":"', '": "')
        assert studio.facts["fingerprint"] in ran.err, "the person sees who invites before anything is settled"
        until("both see each other", lambda: studio.sees(mini) and mini.sees(studio))
        third = network.node("late").up()
        assert "code is open" in third.fault("join", made[form], code=5)["message"]


@pytest.mark.soak
def test_a_typo_costs_nothing_and_three_wrong_codes_burn_it(tmp_path: Path):
    """O-P3, O-P5: both screens say so, and nobody became a member."""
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


def test_a_right_code_works_after_a_wrong_one_and_says_when_it_cannot(tmp_path: Path):
    with open_network(tmp_path) as network:
        studio, mini = two(network)
        code = studio.ask("invite", "--code", "--for", "ben", "--role", "viewer")["code"]
        assert "wrong" in mini.fault("join", another(code), code=5)["message"]
        joined = mini.ask("join", code)
        assert (joined["owner"], joined["roles"]) == ("ben", ["viewer"])


@pytest.mark.soak
@pytest.mark.parametrize("said", ["y", "n"])
def test_with_approve_a_person_on_the_issuer_s_screen_decides(tmp_path: Path, said: str):
    with open_network(tmp_path) as network:
        studio, mini = two(network)
        with Terminal(studio.words("invite", "--code", "--approve"), studio.environ) as screen:
            screen.until("without this command nobody can join")
            code = screen.text.splitlines()[0].strip()
            joining = mini.begin("--json", "join", code)
            screen.until("asks to join. Let it in? [y/N] ")
            assert "mini at 127.0.0.1:" in screen.text
            screen.say(f"{said}\n")
            assert screen.end() == (0 if said == "y" else 1), screen.text
            ran = mini.finish(joining, code=0 if said == "y" else 5)
            assert "shown there as mini with the key" in ran.err
            assert ("mini joined" if said == "y" else "no machine was let in") in screen.text
        assert len(studio.peers()) == (said == "y")


@pytest.mark.soak
def test_a_machine_whose_while_is_over_is_told_so_and_comes_back_by_a_new_invite(tmp_path: Path):
    with open_network(tmp_path) as network:
        studio, mini = two(network)
        mini.ask("join", studio.ask("invite", "--ephemeral", "1m")["link"])
        before = mini.id
        until("both see the link", lambda: studio.sees(mini) and mini.sees(studio))
        until("it is over", lambda: studio.peers() == [], 90)
        until("it says so", lambda: any("temporary membership ended at" in line for line in mini.ask("status")["warnings"]))
        link = studio.ask("invite")["link"]
        assert mini.fault("join", link, code=5)["reason"] == "in_a_mesh"
        assert mini.ask("join", "--leave-current", link)["name"] == "mini"
        assert mini.id != before
        until("they are linked again", lambda: studio.sees(mini) and mini.sees(studio))
        assert [peer["state"] for peer in studio.peers()] == ["live"]


def test_what_does_not_go_together_is_said(tmp_path: Path):
    with open_network(tmp_path) as network:
        studio = network.node("studio").up()
        assert "one machine" in studio.fault("invite", "--code", "--uses", "2", code=2)["message"]
        assert studio.run("invite", "--code", "--words", code=2).err
        assert studio.fault("invite", "--code", "--approve", code=5)["reason"] == "needs_terminal"
        assert "mesh promote NODE" in studio.run("invite", "--code", "--role", "admin").err
        assert studio.run("invite", "--qr").out.startswith("hmi_")

"""Tests of `pair` between real nodes on loopback: correct and wrong digits, and interrupted pairings."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.process.nodes import Network, Node, open_network, repository, until
from tests.support.fakes.commands import interrupt
from tests.support.fakes.screens import Screen, Terminal, choose, digits_of, wrong_digits


@contextmanager
def two(folder: Path) -> Iterator[tuple[Node, Node]]:
    """Two machines that announce themselves, under names that no other run of these tests has."""
    with open_network(folder) as network:
        nodes = [network.node(f"{name}-{os.getpid()}") for name in ("studio", "mini")]
        for node in nodes:
            node.up(discovery=True, wait=False)
        for node in nodes:
            node.facts = node.first_line()
        until("discovery is judged", lambda: nodes[0].ask("status")["discovery"]["reason"] != "starting")
        judged = nodes[0].ask("status")["discovery"]
        if not judged["on"]:
            pytest.skip(f"no multicast on loopback here: {judged['reason']}")
        yield nodes[0], nodes[1]


@contextmanager
def screens(network: Network, *nodes: Node) -> Iterator[list[Screen]]:
    with ExitStack() as stack:
        yield [stack.enter_context(Screen(node.words("--json", "machine", "pair"), node.environ)) for node in nodes]
    for node in nodes:
        assert node.process is not None
        assert node.process.poll() is None, "the node goes on"


def knock(node: Node) -> bytes:
    """Ask for ``/join`` as an invited machine does; the first line of the answer."""
    host, _, port = node.facts["listen"][0].rpartition(":")
    request = (
        f"GET /join HTTP/1.1\r\nHost: {host}:{port}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        "Sec-WebSocket-Version: 13\r\n"
        "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: hivemesh.v1\r\n\r\n"
    )
    with socket.create_connection((host, int(port)), timeout=10) as line:
        line.sendall(request.encode())
        return line.recv(4096).partition(b"\r\n")[0]


def test_two_machines_pair_by_their_digits_after_wrong_ones_changed_nothing(tmp_path: Path):
    """Both screens say what happened; the door is open only while a machine that was chosen is
    awaited.
    """
    with two(tmp_path) as (studio, mini):
        network = studio.network
        assert "terminal" in studio.run("machine", "pair", code=5).err
        assert studio.fault("machine", "pair", code=5, HIVEMESH_TASK="t")["reason"] == "agent_caller"
        with screens(network, studio, mini) as (here, there):
            choose(here, mini.name)
            choose(there, studio.name)
            digits_of(here, there)
            interrupt(here.process)
            assert here.process.wait(10) == 130
            code, found = there.end()
            assert (code, found["error"]["kind"]) == (4, "unreachable")
            assert "nothing changed" in found["error"]["message"]
        with screens(network, studio, mini) as (here, there):
            here.until("looking")
            assert "another `pair`" in studio.fault("machine", "pair", code=5)["message"]
            choose(here, mini.name)
            choose(there, studio.name)
            shown = digits_of(here, there)
            assert [b"404" in knock(node) for node in (studio, mini)] == [True, True], "whoever was awaited is here"
            here.say(shown[0])
            assert here.until("again")["reason"] == "own"
            there.say(wrong_digits(*shown))
            ends = [here.end(), there.end()]
            assert [code for code, _ in ends] == [5, 5]
            assert [end["error"]["reason"] for _, end in ends] == ["wrong_digits"] * 2
            assert "on the other machine" in ends[0][1]["error"]["message"]
        assert [node.peers() for node in (studio, mini)] == [[], []]
        with screens(network, studio, mini) as (here, there):
            choose(here, mini.name)
            choose(there, studio.name)
            shown = digits_of(here, there)
            roles = [screen.seen[-1]["role"] for screen in (here, there)]
            assert sorted(roles) == ["issuer", "joiner"]
            assert here.seen[-1]["fingerprint"] == there.seen[-1]["fingerprint"]
            here.say(shown[1])
            there.say(f"{shown[0][:3]} {shown[0][3:]}")
            (code, found), (code_there, found_there) = here.end(), there.end()
            assert (code, code_there) == (0, 0)
            issuer, joiner = (studio, mini) if roles[0] == "issuer" else (mini, studio)
            assert {found["name"], found_there["name"]} == {joiner.name}
            assert {found["via"], found_there["via"]} == {issuer.name}
            assert found["roles"] == found_there["roles"] == ["member", "relay", "worker"]
            assert found["node"] == found_there["node"] == joiner.id
        until("they are linked", lambda: studio.sees(mini) and mini.sees(studio))
        assert issuer.ask("invite", "list") == [], "the invite is closed after its one use"
        assert joiner.fault("machine", "pair", code=5)["reason"] == "role", "no admin machine: it can let nobody in"


def test_a_removed_machine_says_so_and_leaves_only_for_a_person_and_with_its_work(tmp_path: Path):
    with two(tmp_path) as (studio, mini):
        studio.network.pair(studio, mini)
        studio.run("config", "set", "runs", "mine")
        until("they are linked", lambda: studio.sees(mini) and mini.sees(studio))
        shop = repository(mini)
        mini.run("run", studio.name, "--", "sh", "-c", "echo only > copy.txt", cwd=shop)
        (task,) = mini.ask("task", "list")
        studio.ask("machine", "remove", mini.name, "--yes")
        until("it knows", lambda: "was expelled" in mini.run("machine", "list").err)
        mini.run("lesson", "add", "Keep money in whole cents.")
        old = mini.id
        assert "was removed" in mini.fault("machine", "pair", code=5)["message"]
        assert "was removed" in mini.fault("join", studio.ask("invite", "--trust")["link"], code=5)["message"]
        for words in (("machine", "pair", "--yes"), ("machine", "pair")):
            with Terminal(mini.words(*words), mini.environ) as screen:
                screen.say("\n")
                assert screen.end() == 5
                assert "machine leave" in screen.text
        assert mini.id == old
        with Terminal(mini.words("machine", "pair"), mini.environ) as screen:
            screen.until("[y/N] ")
            screen.say("y\n")
            screen.until("On the other machine")
        assert mini.peers() == []
        until("the lesson is there", lambda: "whole cents" in mini.run("lesson", "list").out)
        mini.run("apply", task["task"], cwd=shop)
        assert (shop / "copy.txt").read_text() == "only\n"

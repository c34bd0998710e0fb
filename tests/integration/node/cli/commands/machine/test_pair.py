"""Tests of `pair` on a terminal and with `--json`: the list of machines, the digits and typing errors."""

from __future__ import annotations

import json
import os

import pytest
import trio

from mesh.base.errors import Refused, Unreachable
from node.base.home.paths import find_home
from node.cli.commands.machine.pair import ALONE_S, pair_with_rights
from node.cli.console import Console
from tests.support.fakes.commands import PROGRAM, call_here, call_process, environ_of, interrupt
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.screens import Terminal

DIGITS = {
    "kind": "digits",
    "digits": "123456",
    "name": "studio",
    "role": "joiner",
    "via": "studio",
    "owner": "ana",
    "roles": ["member"],
    "fingerprint": "aaaa-bbbb",
    "mesh": "m",
    "seconds": 90,
}
JOINED = {
    "role": "joiner",
    "mesh": "m",
    "node": "n",
    "name": "mini",
    "via": "studio",
    "owner": "ana",
    "roles": ["member"],
}


def found(number: int, name: str, warning: str | None = None) -> dict[str, object]:
    return {"kind": "found", "number": number, "name": name, "addresses": [f"10.0.0.{number}:9847"], "warning": warning}


def terminal(home: object) -> Terminal:
    return Terminal([*PROGRAM, "machine", "pair"], environ_of(home))  # type: ignore[arg-type]


async def right_in_the_end(call) -> object:
    await call.event({"kind": "looking", "name": "mini", "seconds": 120})
    await call.event(found(1, "studio"))
    assert await call.signals.receive() == "choose 1"
    await call.event({"kind": "waiting", "name": "studio"})
    await call.event(DIGITS)
    assert await call.signals.receive() == "digits 123456"
    await call.event({"kind": "again", "reason": "own"})
    assert await call.signals.receive() == "digits 654 321"
    await call.event({"kind": "right", "name": "studio"})
    return JOINED


def test_a_script_on_a_terminal_gets_the_same_dialogue(tmp_path):
    with (
        FakeDaemon(find_home(str(tmp_path), {}), {"machine.pair": right_in_the_end}),
        Terminal([*PROGRAM, "machine", "pair", "--yes"], environ_of(tmp_path)) as screen,
    ):
        screen.until("digits that studio shows: ")
        assert "  1  studio   10.0.0.1:9847" in screen.text
        assert "Is studio yours? By typing its digits, you give it and all your other" in screen.text
        assert "123 456" in screen.text
        screen.say("123456\n")
        screen.until("these are the digits of this machine")
        screen.until("digits that the other machine shows: ")
        screen.say("654 321\n")
        screen.until("now type the digits of this machine on studio")
        assert screen.end() == 0
        assert "joined as mini, a machine of ana: member; invited by studio" in screen.text


@pytest.mark.parametrize("warning", [None, "it has the same name as this machine"])
def test_a_person_is_not_asked_about_the_only_machine_unless_it_has_a_warning(tmp_path, warning):
    async def pair(call) -> object:
        await call.event(found(1, "studio", warning))
        with trio.move_on_after(2 * ALONE_S):
            raise Unreachable(f"got {await call.signals.receive()}")
        raise Unreachable("got nothing")

    with (
        FakeDaemon(find_home(str(tmp_path), {}), {"machine.pair": pair, "status": {"sandbox": "none"}}),
        terminal(tmp_path) as screen,
    ):
        assert screen.end() == 4
    assert ("got nothing" if warning else "got choose 1") in screen.text
    assert ("which machine" in screen.text) == bool(warning)


def test_two_machines_are_chosen_by_number_and_a_borrowed_name_is_marked(tmp_path):
    async def pair(call) -> object:
        await call.event(found(1, "studio"))
        await call.event(found(2, "stud\x1bio", "it is called like this machine"))
        assert await call.signals.receive() == "choose 9"
        await call.event({"kind": "again", "reason": "number"})
        assert await call.signals.receive() == "choose 2"
        raise Unreachable("stud did not begin within two minutes", hint="run `hivemesh machine pair` on both machines")

    with (
        FakeDaemon(find_home(str(tmp_path), {}), {"machine.pair": pair, "status": {"sandbox": "none"}}),
        terminal(tmp_path) as screen,
    ):
        screen.until("Its number: ")
        assert "stud\\x1bio" in screen.text
        assert "warning: it is called like this machine" in screen.text
        screen.say("\n9\n")
        screen.until("this number is not in the list")
        screen.say("2\n")
        assert screen.end() == 4
        assert "hivemesh: stud did not begin" in screen.text
        assert "Traceback" not in screen.text


def test_ctrl_c_and_the_end_of_what_is_typed_give_it_up(tmp_path):
    async def pair(call) -> object:
        await call.event(found(1, "studio", "it has the same name as this machine"))
        word = await call.signals.receive()
        raise Refused(f"given up: {word}", reason="given_up")

    with (
        FakeDaemon(find_home(str(tmp_path), {}), {"machine.pair": pair, "status": {"sandbox": "none"}}) as daemon,
        terminal(tmp_path) as screen,
    ):
        screen.until("Enter for 1")
        interrupt(screen.process)
        assert screen.end() == 130
        assert "stopped" in screen.text
        ran = call_process(tmp_path, "--json", "machine", "pair", stdin="")
        assert ran.code == 5
        assert json.loads(ran.out.splitlines()[-1])["error"]["message"] == "given up: end"
    assert daemon.cancelled == ["machine.pair"]


@pytest.mark.parametrize("role", ["issuer", "joiner"])
def test_a_script_gets_objects_and_answers_on_stdin(tmp_path, role):
    async def pair(call) -> object:
        await call.event(found(1, "studio"))
        assert await call.signals.receive() == "choose 1"
        await call.event(DIGITS)
        assert await call.signals.receive() == "digits 654321"
        return JOINED | {"role": role}

    with FakeDaemon(find_home(str(tmp_path), {}), {"machine.pair": pair}):
        ran = call_process(tmp_path, "--json", "machine", "pair", stdin="1\n654321\n")
    assert ran.code == 0, ran
    assert [json.loads(line).get("kind") for line in ran.out.splitlines()] == ["found", "digits", None]
    assert ("config set runs" in ran.err) is (role == "joiner")


def test_without_a_terminal_it_is_refused_and_nothing_is_started(tmp_path):
    ran = call_here(tmp_path / "h", "machine", "pair")
    assert ran.code == 5
    assert "hivemesh invite" in ran.err
    assert not (tmp_path / "h").exists()


def test_the_full_screen_gets_the_hint_of_a_failure(tmp_path, monkeypatch):
    async def pair(call) -> object:
        raise Refused("3 pairings failed", reason="limit", hint="wait 10 minutes")

    script = {"machine.pair": pair, "status": {"sandbox": "none"}}
    with FakeDaemon(find_home(str(tmp_path), {}), script), open(os.devnull) as nothing:
        monkeypatch.setattr("sys.stdin", nothing)
        assert pair_with_rights(Console(str(tmp_path), {}), "") == "Not paired: 3 pairings failed; wait 10 minutes"

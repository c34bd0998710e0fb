"""Tests of `invite` and `join`: links can be pasted in any form, and no output contains them."""

from __future__ import annotations

import pytest

from mesh.base.crypto import SigningKey
from mesh.records.invite import InviteBody, write_link
from mesh.records.kinds import Role
from node.base.home.paths import find_home
from tests.support.fakes.answers import STATUS
from tests.support.fakes.commands import PROGRAM, call_here, call_process, environ_of
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.screens import Terminal

JOINED = {"mesh": "m", "node": "n", "name": "mini", "via": "laptop", "owner": "ana", "roles": ["member"]}


def make_link(*, mine: bool = True, life_s: int | None = None) -> str:
    key = SigningKey(bytes(range(32)))
    body = InviteBody(
        1,
        b"m" * 16,
        key.public,
        b"i" * 16,
        b"s" * 16,
        int(Role.MEMBER | Role.WORKER),
        1,
        2_000_000_000,
        mine,
        "ana",
        ("10.0.0.1:9847",),
        life_s,
    )
    return write_link(key, body)


LINK = make_link()


@pytest.fixture
def daemon(tmp_path):
    with a_daemon(tmp_path, "none") as found:
        yield found


def a_daemon(folder, sandbox):
    script = {
        "join": JOINED,
        "status": {**STATUS, "sandbox": sandbox},
        "config.set": {"key": "runs", "value": "mine", "applied": True},
    }
    return FakeDaemon(find_home(str(folder), {}), script)


@pytest.mark.parametrize(
    "pasted",
    [
        LINK,
        f" {LINK}\n",
        f'"{LINK}"',
        f"{LINK[:40]}\n  {LINK[40:90]}\r\n{LINK[90:]}",
        f"\u00a0{LINK}\u00a0",
        f"“{LINK}”",
        LINK.replace("-", "\u2013"),
        f"<{LINK}>.",
    ],
    ids=["plain", "space", "quotes", "three lines", "nbsp", "smart quotes", "smart dashes", "in a sentence"],
)
def test_a_link_can_be_pasted_any_way(tmp_path, daemon, pasted):
    """As a word, from stdin, and from the environment."""
    for ran in (
        call_here(tmp_path, "join", pasted),
        call_here(tmp_path, "join", "-", stdin=pasted),
        call_here(tmp_path, "join", environ={"HIVEMESH_INVITE": pasted}),
    ):
        assert ran.code == 0, ran
        assert "joined as mini" in ran.out
    assert [verb for verb, _ in daemon.asked if verb != "status"] == ["join"] * 3


@pytest.mark.parametrize(
    "pasted",
    [
        "",
        " ",
        "nonsense",
        LINK[:-3],
        LINK[:50] + "A" + LINK[51:],
        "a" * 1_000_000,
        "hmi_",
        LINK + LINK,
        f"{LINK[:50]}!!ä{LINK[50:]}",
    ],
    ids=["empty", "blank", "nonsense", "cut", "changed", "1 MB", "prefix", "twice", "stray"],
)
def test_anything_else_is_one_line_and_the_code_is_not_shown(tmp_path, pasted):
    """No traceback, not echoed, nothing started, exit not 0."""
    for plain in (True, False):
        ran = call_here(tmp_path / "h", *([] if plain else ["--json"]), "join", "-", stdin=pasted)
        assert ran.code in (2, 5)
        assert "Traceback" not in ran.err
        assert len(pasted) < 10 or pasted[5:40] not in ran.out + ran.err
    assert not (tmp_path / "h").exists()


def test_a_link_with_line_breaks_can_be_pasted_into_a_terminal(tmp_path, daemon):
    """What is left of it must not reach the shell."""
    (tmp_path / "config.toml").write_text("runs = 'ask'\n")
    with Terminal([*PROGRAM, "join", "-"], environ_of(tmp_path)) as screen:
        screen.until("paste the invite")
        screen.say(f"{LINK[:60]}\n{LINK[60:120]}\n{LINK[120:]}\n")
        screen.until("joined as mini")
        assert LINK[60:120] not in screen.text
    assert [args["invite"].replace("\n", "") for verb, args in daemon.asked if verb == "join"] == [LINK]


def test_a_link_never_comes_back_in_what_the_command_says(tmp_path, daemon):
    ran = call_process(tmp_path, "join", LINK)
    assert LINK[4:30] not in ran.out + ran.err


def test_joining_as_one_s_own_machine_says_how_its_runs_are_allowed(tmp_path, daemon):
    """Without a terminal nothing is asked and nothing is changed."""
    ran = call_here(tmp_path, "join", LINK)
    assert "hivemesh config set runs mine" in ran.err
    assert "This machine has no sandbox: their tasks can do everything that you can." in ran.err
    assert [verb for verb, _ in daemon.asked] == ["join", "status"], "nothing is changed"
    assert "config set" not in call_here(tmp_path, "join", make_link(mine=False)).err
    (tmp_path / "config.toml").write_text("runs = 'ask'\n")
    assert "config set" not in call_here(tmp_path, "join", LINK).err, "it was settled once"


def test_a_node_started_with_runs_needs_no_advice_on_it(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"join": JOINED, "status": {**STATUS, "runs": "mine"}}):
        ran = call_here(tmp_path, "join", LINK)
    assert ran.code == 0
    assert "approval" not in ran.err
    assert "config set" not in ran.err


def test_a_machine_that_is_let_in_for_a_while_is_told_so_before_it_joins(tmp_path, daemon):
    assert "as member, worker, for 2h only, in the mesh of" in call_here(tmp_path, "join", make_link(life_s=7200)).err


def test_with_yes_one_s_own_machines_still_wait_without_a_terminal(tmp_path, daemon):
    call_here(tmp_path, "--yes", "join", LINK)
    assert [verb for verb, _ in daemon.asked] == ["join", "status"], "nothing is changed"


def test_notes_of_the_node_go_to_stderr(tmp_path):
    async def join(call):
        await call.event({"kind": "note", "text": "looking on the LAN\x1b"})
        return JOINED

    with FakeDaemon(find_home(str(tmp_path), {}), {"join": join}):
        ran = call_here(tmp_path, "join", "--leave-current", "--json", LINK)
    assert "looking on the LAN\\x1b" in ran.err
    assert ran.out.count("\n") == 1


def test_an_invite_is_one_line_on_stdout_and_its_hint_keeps_it_out_of_the_process_list(tmp_path):
    answer = {"id": "i", "link": LINK, "expires_at": "t", "uses": 1, "roles": ["member"], "owner": "ana"}
    with FakeDaemon(find_home(str(tmp_path), {}), {"invite": answer}):
        ran = call_here(tmp_path, "invite")
        stated = call_here("/elsewhere", "--home", str(tmp_path), "invite")
    assert ran.out == LINK + "\n"
    assert "there: hivemesh join -" in ran.err
    assert "1 use, until" in ran.err
    assert stated.err == ran.err, "the other machine has a home of its own"
    with FakeDaemon(find_home(str(tmp_path), {}), {"invite": answer | {"code": "7K-Q4T9F-M", "code_expires_at": "t"}}):
        coded = call_here("/elsewhere", "--home", str(tmp_path), "invite", "--code", "--ephemeral", "1h")
    assert "there: hivemesh join 7K-Q4T9F-M" in coded.err
    assert "as member, for 1h only; 1 use, until t" in coded.err, "until is of the invite"


@pytest.mark.parametrize(("typed", "in_time"), [("y", True), ("\n", True), ("y", False)])
def test_with_approve_the_machine_that_waits_is_shown_and_a_yes_is_needed(tmp_path, typed, in_time):
    answers = []

    async def state(call):
        over = {"tries_left": 3, "asks": None, "joined": [], "state": "used", "uses_left": 0}
        if not answers:
            return over | {"uses_left": 1, "asks": {"name": "mi\x1bni", "address": "10.0.0.5:1", "fingerprint": "aaaa"}}
        return over | {"joined": ["mini"] if answers[0] and in_time else []}

    async def answer(call):
        assert call.args["fingerprint"] == "aaaa"
        answers.append(call.args["allow"])
        return {"counted": in_time}

    made = {
        "id": "i",
        "link": LINK,
        "code": "7K-Q4T9F-M",
        "words": None,
        "code_expires_at": "t",
        "expires_at": "t",
        "uses": 1,
        "roles": ["member"],
        "owner": "ana",
    }
    with FakeDaemon(
        find_home(str(tmp_path), {}), {"invite": made, "invite.state": state, "invite.answer": answer}
    ) as daemon:
        with Terminal([*PROGRAM, "invite", "--trust", "--code", "--approve"], environ_of(tmp_path)) as screen:
            screen.until("mi\\x1bni at 10.0.0.5:1, with the key aaaa, asks to join. Let it in? [y/N] ")
            screen.say(typed.strip() + "\n")
            let_in = typed == "y" and in_time
            assert screen.end() == (0 if let_in else 1)
            assert ("mini joined" if let_in else "no machine was let in") in screen.text
            assert ("is no longer waiting" in screen.text) is not in_time
        assert daemon.asked[0][1]["approve"] is True
    assert answers == [typed == "y"]


def test_approve_is_for_a_terminal(tmp_path):
    ran = call_here(tmp_path, "invite", "--code", "--approve")
    assert ran.code == 5
    assert "terminal" in ran.err


def test_the_inviter_says_that_its_code_is_spent_before_a_machine_has_joined(tmp_path):
    made = {"id": "i", "code": "7K-Q4T9F-M", "code_expires_at": "t", "uses": 1, "roles": ["member"], "owner": "ana"}
    state = {"tries_left": 3, "asks": None, "joined": [], "state": "used", "uses_left": 1}
    with (
        FakeDaemon(find_home(str(tmp_path), {}), {"invite": made, "invite.state": state}),
        Terminal([*PROGRAM, "invite", "--trust", "--code"], environ_of(tmp_path)) as screen,
    ):
        screen.until("is spent")
        state["joined"] = ["mini"]
        assert screen.end() == 0
        assert screen.text.count("is spent") == 1

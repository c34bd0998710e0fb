"""Tests of what commands print for a given answer of the node: notes, and the next command to type."""

from __future__ import annotations

from datetime import datetime

import pytest
import trio

from node.base.home.paths import find_home
from node.cli.client import ANSWER_S
from node.cli.commands import status
from node.inbox.items.offers import with_offers
from tests.support.fakes.answers import INVITE, MANY, TASK, WAITING
from tests.support.fakes.commands import PROGRAM, call_here, environ_of
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.screens import Terminal

ISSUED = [
    {"node": name, "name": name, "label": name, "kept": name == "old", "first_seen": None}
    for name in ("tower", "old", "attic")
]
CASES = [
    (
        "inbox",
        {"inbox.hooks": [{"label": "a", "hooks": True}, {"label": "b", "hooks": False}]},
        "1 of 2 machines have hooks; none on b",
    ),
    (
        "machine remove boss",
        {"machine.remove.plan": {**MANY["machine.remove.plan"], "name": "boss", "issued": ISSUED}},
        "hivemesh machine remove boss --keep tower --keep old --keep attic\n",
    ),
    (
        "inbox answer wait neither",
        {"inbox": [with_offers({**WAITING, "kind": "question"})]},
        'answered "neither": run a command',
    ),
    ("say k7 add a line", {}, 'hivemesh say k7 "add ..."'),
    (
        "wait a",
        {"wait": {**TASK, "agent": "claude", "session": "s", "cost_usd": 0.25}},
        '$0.25\n  hivemesh say aaaabbbbcccc "TEXT"\n',
    ),
    (
        "task show a",
        {"task": {**TASK, "state": "running", "asks": "wait-1"}},
        "hivemesh allow wait-1, or hivemesh deny wait-1",
    ),
    ("task show a", {"task": {**TASK, "continues": "ddddeeeeffff"}}, "ddddeeeeffff"),
    (
        "apply a",
        {"apply": {**MANY["apply"], "not_deleted": ["q/c"]}},
        "not deleted here: q/c\na branch has these deletions too: hivemesh apply aaaabbbbcccc --branch",
    ),
    (
        "apply a",
        {"apply": {**MANY["apply"], "deleted": ["notes"], "now_ignored": [".env"]}},
        "  D notes\nnot deleted, because git now ignores them: .env\n",
    ),
    (
        "apply a",
        {"apply": {**MANY["apply"], "deleted": ["notes"], "set_aside": {"id": "u2345672", "files": ["notes"]}}},
        "saved: notes; to bring it back: hivemesh undo u2345672\n",
    ),
    (
        "apply a --branch b",
        {"apply": {"branch": "b", "command": "git", "runs_later": ["CLAUDE.md"]}},
        "run them later without asking: CLAUDE.md",
    ),
    ("invite", {}, f"until {datetime.fromisoformat(INVITE['expires_at']).astimezone():%Y-%m-%d %H:%M %Z}\n"),
]


@pytest.mark.parametrize(("command", "answers", "printed"), CASES, ids=[case[0] for case in CASES])
def test_a_command_prints_what_the_user_needs_next(tmp_path, command, answers, printed):
    with FakeDaemon(find_home(str(tmp_path), {}), MANY | answers):
        ran = call_here(tmp_path, *command.split())
    assert printed in ran.out + ran.err


def test_down_does_not_advise_to_start_a_stopped_node(tmp_path):
    ran = call_here(tmp_path, "down")
    assert (ran.code, "nothing to stop" in ran.err, "up -d" in ran.err) == (3, True, False)


def test_status_has_its_own_time_limit(tmp_path, monkeypatch):
    async def late(call):
        await trio.sleep(ANSWER_S / 2)

    monkeypatch.setattr(status, "STATUS_S", 0.05)
    with FakeDaemon(find_home(str(tmp_path), {}), {"status": late}):
        assert "the node does not answer" in call_here(tmp_path, "status").err


def test_a_prompt_from_a_terminal_is_asked_for_and_sent_with_its_rules(tmp_path):
    with (
        FakeDaemon(find_home(str(tmp_path), {}), MANY) as daemon,
        Terminal([*PROGRAM, "say", "a", "-", "--allow", "Bash"], environ_of(tmp_path)) as screen,
    ):
        screen.until("Ctrl-D")
        screen.say("go on\n\x04")
        assert screen.end() == 0
    assert [(args["text"], args["allow"]) for verb, args in daemon.asked if verb == "say"] == [("go on", ["Bash"])]

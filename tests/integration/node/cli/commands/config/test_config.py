"""Tests of `config`, with and without a running node."""

from __future__ import annotations

import json
import os
import time

import pytest

from node.base.config.settings import SETTINGS
from node.base.home.paths import find_home
from tests.support.fakes.answers import MANY
from tests.support.fakes.commands import PROGRAM, call_here, environ_of
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.screens import Terminal

TOKEN = "sk-ant-oat01-" + "SECRET_-" * 12


def test_show_lists_every_setting_with_its_default_and_whether_it_is_set(tmp_path):
    (tmp_path / "config.toml").write_text("[tasks]\nslots = 3\nslot = 1\n")
    ran = call_here(tmp_path, "config", "list", "--json")
    found = {row["key"]: row for row in json.loads(ran.out)}
    assert list(found) == [setting.key for setting in SETTINGS]
    assert (found["tasks.slots"]["value"], found["tasks.slots"]["default"], found["tasks.slots"]["set"]) == (3, 2, True)
    assert found["runs"]["set"] is False
    assert "tasks.slot" in ran.err


def test_show_shows_everything_when_a_value_is_bad_and_marks_it(tmp_path):
    (tmp_path / "config.toml").write_text("runs = 'all'\n[tasks]\nslots = 0\nkeep_d = 3\n")
    ran = call_here(tmp_path, "config", "list", "--json")
    found = {row["key"]: row for row in json.loads(ran.out)}
    assert (ran.code, list(found)) == (0, [setting.key for setting in SETTINGS])
    assert (found["runs"]["value"], found["runs"]["set"], found["runs"]["bad"]) == (
        None,
        True,
        "runs cannot be 'all': it must be one of mine, ask, off",
    )
    assert (found["tasks.slots"]["value"], found["tasks.slots"]["bad"] is None) == (2, False)
    assert (found["tasks.keep_d"]["value"], found["tasks.keep_d"]["bad"]) == (3, None)
    assert found["api.listen"]["value"] == "127.0.0.1:0", "as with a file that is good"
    assert "hivemesh config set runs VALUE" in ran.err
    plain = call_here(tmp_path, "config", "list").out.splitlines()
    assert [line.split()[:3] for line in plain if "BAD" in line] == [["runs", "-", "BAD"], ["tasks.slots", "2", "BAD"]]
    assert len(plain) == len(SETTINGS) + 1


def test_a_home_that_cannot_be_written_is_one_line(tmp_path, monkeypatch):
    def read_only(*args, **more):
        raise OSError(30, "Read-only file system")

    (tmp_path / "config.toml").write_text("runs = 'ask'\n")
    monkeypatch.setattr(os, "replace", read_only)
    monkeypatch.setattr(os, "unlink", read_only)
    ran = call_here(tmp_path, "config", "set", "runs", "mine")
    assert ran.code == 1
    assert ran.err.splitlines()[0] == f"hivemesh: {tmp_path}/config.toml cannot be written: Read-only file system"


def test_without_a_node_the_file_changes_and_holds_at_the_next_start(tmp_path):
    ran = call_here(tmp_path, "config", "set", "discovery", "off")
    assert (ran.code, ran.out, ran.err) == (0, "discovery = false\n", "applies at the next start of the node\n")
    assert call_here(tmp_path, "config", "get", "discovery").out == "false\n"
    assert json.loads(call_here(tmp_path, "config", "get", "listen", "--json").out) == {
        "key": "listen",
        "value": [":9847"],
    }
    assert json.loads(call_here(tmp_path, "config", "set", "runs", "mine", "--json").out) == {
        "key": "runs",
        "value": "mine",
        "applied": False,
    }


def test_with_a_node_the_node_changes_it(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), MANY) as daemon:
        ran = call_here(tmp_path, "config", "set", "runs", "mine")
        assert (ran.code, ran.err) == (0, "applied\n")
        assert call_here(tmp_path, "config", "set", "nonsense", "1").code == 2
        assert call_here(tmp_path, "config", "add", "policy", "allow owner=ben").code == 0
    asked = [("runs", "mine", "set"), ("policy", "allow owner=ben", "add")]
    assert daemon.asked == [("config.set", {"key": key, "value": value, "how": how}) for key, value, how in asked]
    assert not (tmp_path / "config.toml").exists()


def test_a_token_of_claude_code_is_stored_for_its_user_alone_and_never_shown(tmp_path):
    file = tmp_path / "h/claude.token"
    for wrong in ("", "sk-ant-api03-SECRET", f"export X={TOKEN}"):
        ran = call_here(tmp_path / "h", "config", "claude-token", stdin=wrong)
        assert (ran.code, "SECRET" in ran.out + ran.err, (tmp_path / "h").exists()) == (2, False, False)
    ran = call_here(tmp_path / "h", "--json", "config", "claude-token", stdin=f"{TOKEN}\n")
    assert (ran.out, ran.err, file.read_text(), file.stat().st_mode & 0o777) == (
        '{"stored":true}\n',
        "",
        f"{TOKEN}\n",
        0o600,
    )
    for _ in range(2):
        assert call_here(tmp_path / "h", "--json", "config", "claude-token", "--remove").out == '{"stored":false}\n'
    assert not file.exists()


@pytest.mark.parametrize(
    "pieces", [[f"{TOKEN}\r"], [f"{TOKEN[:80]}\r {TOKEN[80:]}\r"], [f"{TOKEN[:80]}\r {TOKEN[80:]}", "\r"]]
)
def test_a_token_that_was_copied_as_two_lines_is_read_whole_and_hidden(tmp_path, pieces):
    with Terminal([*PROGRAM, "config", "claude-token"], environ_of(tmp_path / "h")) as screen:
        screen.until("then Enter: ")
        for piece in pieces:
            screen.say(piece)
            time.sleep(0.5)  # Longer than the pause that ends a paste.
        assert (screen.end(), "SECRET" in screen.text) == (0, False)
    assert (tmp_path / "h/claude.token").read_text() == f"{TOKEN}\n"

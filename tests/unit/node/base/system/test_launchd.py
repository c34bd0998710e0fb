"""The launchd agent: a property list that Python's own reader accepts."""

from __future__ import annotations

import plistlib

import pytest

from node.base.system import launchd
from node.base.system.launchd import parse_agent, render_agent
from node.base.system.user_service import Answer
from tests.support.fakes.mac import NO_SCREEN


def test_an_agent_is_a_property_list_with_the_words_as_they_are():
    command, environ = ["/opt/a b/50%/$HOME/<hivemesh> & co", "up"], {"PATH": "/opt/a b:/usr/bin"}
    content = render_agent("comment", "hivemesh", command, environ)
    found = plistlib.loads(content)
    assert (found["Label"], found["ProgramArguments"], found["EnvironmentVariables"]) == ("hivemesh", command, environ)
    assert found["AbandonProcessGroup"], "tasks survive a restart"
    assert found["KeepAlive"] == {"SuccessfulExit": False}, "`hivemesh down` is not undone"
    assert parse_agent(content) == (command, environ)


def test_a_damaged_list_starts_nothing():
    for content in (
        b"",
        b"<plist",
        b"<plist><dict/></plist>",
        plistlib.dumps({"ProgramArguments": 3, "EnvironmentVariables": 4}),
    ):
        assert parse_agent(content) == ([], {})


RUNNING = (
    "gui/501/hivemesh = {\n\tactive count = 1\n\ttype = LaunchAgent\n\tstate = running\n\n\truns = 1\n\tpid = 1478\n"
    "\timmediate reason = speculative\n\tlast exit code = (never exited)\n}"
)
CRASHING = (
    "gui/501/hivemesh = {\n\tactive count = 0\n\ttype = LaunchAgent\n\tstate = spawn scheduled\n\n\truns = 17169\n"
    "\tlast exit code = 1\n}"
)
"""Outputs of ``launchctl print`` that the project y3owk1n/mimi recorded, with our label and without the lines with its
paths.
"""
INNER = CRASHING.replace("\truns", "\tspawn = {\n\t\tpid = 99\n\t}\n\truns")
"""Constructed: a process id in an inner block."""


@pytest.mark.parametrize(
    ("answer", "pid"),
    [
        (Answer(True, RUNNING), 1478),
        (Answer(True, CRASHING), None),
        (Answer(True, INNER), None),
        (Answer(False, "Could not find service"), None),
    ],
)
def test_the_process_of_an_agent_is_read_from_what_launchctl_prints(tmp_path, monkeypatch, answer, pid):
    monkeypatch.setattr(launchd, "call_manager", lambda *_: answer)
    assert launchd.LaunchdService("hivemesh", {"HOME": str(tmp_path)}).state().pid == pid


def test_a_mac_at_whose_screen_nobody_is_logged_in_says_so_before_anything_is_changed(tmp_path, monkeypatch):
    (program := tmp_path / "launchctl").write_text(f"#!/bin/sh\necho '{NO_SCREEN}' >&2; exit 125\n")
    program.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))
    found = launchd.LaunchdService("hivemesh", {"HOME": str(tmp_path)}).available()
    assert (found.works, "not logged in at this Mac's screen" in found.text, NO_SCREEN in found.text) == (
        False,
        True,
        True,
    )

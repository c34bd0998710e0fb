"""Tests of starting and stopping the node in the foreground and background, with their errors."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator

import pytest

from node.base.home.lock import lock_holder
from node.base.home.paths import find_home
from node.cli.client import call
from tests.process.nodes import until
from tests.support.fakes.commands import PROGRAM, PYTHONPATH, ROOT, Ran, call_here

SMALL = [sys.executable, "-m", "tests.support.fakes.smallnode"]


def environ_of(home, **more: str) -> dict[str, str]:
    return {**os.environ, "HIVEMESH_HOME": str(home), "PYTHONPATH": PYTHONPATH, **more}


def small(home, *words: str, **more: str) -> Ran:
    program = SMALL if "up" in words else PROGRAM  # Other commands need not load the node.
    done = subprocess.run(
        [*program, *words],
        env=environ_of(home, **more),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=20,
        check=False,
        cwd=ROOT,
    )
    return Ran(done.returncode, done.stdout, done.stderr)


@pytest.fixture
def home(tmp_path) -> Iterator:
    folder = tmp_path / "h"
    yield folder
    pid = lock_holder(find_home(str(folder), {}))
    if pid:
        os.kill(pid, signal.SIGKILL)


def test_the_background_is_left_alone_and_ready_when_the_command_returns(home):
    """The command waits until the node answers, and prints who it is; the node keeps none of its files."""
    reading, writing = os.pipe()
    try:
        done = subprocess.run(
            [*SMALL, "up", "-d", "--name", "mini"],
            env=environ_of(home),
            stdin=reading,
            capture_output=True,
            text=True,
            timeout=20,
            check=False,
            pass_fds=[writing],
            cwd=ROOT,
        )
    finally:
        os.close(writing)
        os.close(reading)
    assert done.returncode == 0
    assert done.stdout.splitlines()[0] == "mini  aaaa-bbbb"
    assert done.stderr.splitlines() == ["warning: its own"]
    found = call(find_home(str(home), {}), "status")
    assert found["umask"] == 0o077
    assert found["cwd"] == "/"
    assert found["sid"] != os.getsid(0)
    assert os.readlink(f"/proc/{found['pid']}/fd/0") == "/dev/null"
    assert os.readlink(f"/proc/{found['pid']}/fd/1") == "/dev/null"
    targets = [os.readlink(f"/proc/{found['pid']}/fd/{fd}") for fd in os.listdir(f"/proc/{found['pid']}/fd")]
    assert not [target for target in targets if target.startswith("pipe:")], "the caller's pipes"
    assert lock_holder(find_home(str(home), {})) == found["pid"]


@pytest.mark.parametrize("where", [">&-", ">/dev/full"])
def test_a_node_in_the_foreground_runs_on_where_nobody_reads_it(home, where):
    process = subprocess.Popen(
        ["sh", "-c", f"exec {shlex.join([*SMALL, 'up'])} {where}"],
        env=environ_of(home),
        stdin=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        cwd=ROOT,
    )
    assert process.stderr is not None
    assert any("the node keeps running" in line for line in process.stderr)
    assert call_here(home, "status", "--json").code == 0
    process.send_signal(signal.SIGTERM)
    _, err = process.communicate(timeout=10)
    assert process.returncode == 0, err


def test_a_node_in_the_background_comes_up_though_its_command_was_killed(home):
    with subprocess.Popen(
        [*SMALL, "up", "-d"], env=environ_of(home), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, cwd=ROOT
    ) as command:
        until("the node has its home", lambda: lock_holder(find_home(str(home), {})))
        command.kill()
    until("the node answers", lambda: call_here(home, "status", "--json").code == 0)
    assert call_here(home, "down").code == 0


def test_down_waits_until_the_home_is_free(home):
    assert small(home, "up", "-d").code == 0
    pid = lock_holder(find_home(str(home), {}))
    ran = small(home, "down", "--json")
    assert (ran.code, json.loads(ran.out)) == (0, {"stopped": True, "pid": pid})
    assert lock_holder(find_home(str(home), {})) is None
    assert call_here(home, "down").code == 3


def test_as_json_a_start_is_one_document(home):
    ran = small(home, "up", "-d", "--json")
    found = json.loads(ran.out)
    assert (found["fingerprint"], found["warnings"]) == ("aaaa-bbbb", ["its own"])
    assert ran.err == ""


def test_the_foreground_says_the_same_and_ends_by_a_signal(home):
    process = subprocess.Popen(
        [*SMALL, "up", "--name", "mini"],
        env=environ_of(home),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        cwd=ROOT,
    )
    assert process.stdout.readline() == "mini  aaaa-bbbb\n"
    assert call_here(home, "status", "--json").code == 0
    process.send_signal(signal.SIGTERM)
    process.communicate(timeout=10)
    assert process.returncode == 0
    lines = [json.loads(line) for line in (home / "log/node.log").read_text().splitlines()]
    assert [line["text"] for line in lines if line["room"] == "node.cli.shared.node.daemonize"] == [
        f"starting, pid {process.pid}",
        "stopped",
    ]


@pytest.mark.parametrize("words", [["up"], ["up", "-d"]])
def test_a_start_that_is_refused_says_why_in_one_line(home, words):
    ran = small(home, *words, SMALLNODE="refused")
    assert ran.code == 5
    assert ran.out == "", "nothing reads as if it had started"
    assert ran.err.splitlines() == ["hivemesh: port 9847 is in use by sshd (pid 1)", "  choose another"]
    ran = small(home, *words, "--json", SMALLNODE="refused")
    assert json.loads(ran.out)["error"]["kind"] == "refused"
    assert lock_holder(find_home(str(home), {})) is None


@pytest.mark.parametrize("fault", ["broken", "silent"])
def test_a_start_that_breaks_in_the_background_names_the_log(home, fault):
    ran = small(home, "up", "-d", SMALLNODE=fault)
    assert ran.code == 1
    assert ran.err.splitlines() == [
        "hivemesh: the node stopped before it was ready",
        f"  its log is {home}/log/node.log",
    ]
    if fault == "broken":
        assert "ZeroDivisionError" in (home / "log/stderr.log").read_text()


def test_a_home_that_cannot_be_written_is_one_line(tmp_path):
    (tmp_path / "file").write_text("")
    for words in (["up"], ["up", "-d"]):
        ran = small(tmp_path / "file" / "h", *words)
        assert ran.code == 1
        assert "Traceback" not in ran.err
        assert "cannot be used" in ran.err


@pytest.mark.parametrize("name", ["x" * 150, "한" * 60], ids=["150", "hangul"])
def test_node_and_command_talk_however_long_the_path(tmp_path, name):
    """Start, status, down."""
    home = tmp_path / name
    assert small(home, "up", "-d").code == 0
    assert call_here(home, "status", "--json").code == 0
    assert call_here(home, "down").code == 0

"""Tests of `doctor`, also without a running node; the commands that it recommends work."""

from __future__ import annotations

import json
import os
import pty
import socket
import subprocess
import sys
import threading

import pytest

from mesh.base.errors import OurFault
from node.base.config.settings import load_settings
from node.base.home.lock import make_home
from node.base.home.paths import find_home
from node.cli.commands.doctor import command as doctor
from node.cli.commands.doctor import machine_checks, node_checks
from tests.support.fakes.answers import EMPTY, HOSTILE, MANY
from tests.support.fakes.commands import PROGRAM, call_here, environ_of
from tests.support.fakes.daemon import FakeDaemon


@pytest.fixture
def home(tmp_path):
    found = find_home(str(tmp_path / "h"), {})
    make_home(found)
    return found


def checks_of(ran) -> dict[str, dict[str, str]]:
    return {check["check"]: check for check in json.loads(ran.out)}


def test_with_the_node_down_everything_local_is_checked(tmp_path):
    environ = {"CLAUDE_CONFIG_DIR": str(tmp_path), "CODEX_HOME": str(tmp_path / "none")}
    ran = call_here(tmp_path / "h", "doctor", "--json", environ=environ)
    found = checks_of(ran)
    assert set(found) - {"agent"} == {
        "databases",
        "window",
        "python",
        "git",
        "tmux",
        "home",
        "disk",
        "clock",
        "config",
        "kept",
        "claude",
        "codex",
        "plugin",
        "node",
        "port",
        "sandbox",
        "service",
    }
    assert (found["node"]["state"], found["node"]["mend"]) == ("warn", "hivemesh up -d")
    assert (found["claude"]["state"], found["codex"]["state"]) == ("ok", "warn")
    assert not (tmp_path / "h").exists(), "looking makes nothing"
    plain = call_here(tmp_path / "h", "doctor", environ=environ)
    assert plain.out.splitlines()[0].split() == ["CHECK", "STATE", "FOUND"]
    stated = call_here("/elsewhere", "--home", str(tmp_path / "h"), "doctor", environ=environ)
    lines = stated.out.splitlines()
    at = next(at for at, line in enumerate(lines) if line.startswith("node "))
    assert lines[at + 2] == f"    to fix: hivemesh --home {tmp_path}/h up -d"


def test_the_deletion_of_old_conversations_is_named_until_a_period_is_set(tmp_path):
    (tmp_path / "projects").mkdir()
    environ = {"CLAUDE_CONFIG_DIR": str(tmp_path)}
    said = call_here(tmp_path / "h", "doctor", environ=environ).out
    assert "after 30 days" in said
    assert "cleanupPeriodDays" in said
    assert not (tmp_path / "settings.json").exists()
    (tmp_path / "settings.json").write_text('{"cleanupPeriodDays": 365}')
    assert "retention" not in checks_of(call_here(tmp_path / "h", "doctor", "--json", environ=environ))


def test_on_a_narrow_terminal_no_advice_is_cut(tmp_path):
    environ = {**environ_of(tmp_path / "h"), "COLUMNS": "80", "CODEX_HOME": str(tmp_path / ("x" * 100))}
    ours, theirs = pty.openpty()
    process = subprocess.Popen([*PROGRAM, "doctor"], env=environ, stdin=theirs, stdout=theirs, stderr=theirs)
    os.close(theirs)
    drawn = b""
    while b" up -d" not in drawn:
        drawn += os.read(ours, 1000)
    process.wait(10)
    os.close(ours)
    assert b"    to fix: if it is elsewhere: hivemesh config set sessions.codex_dir DIR\r\n" in drawn


def test_a_running_node_adds_its_own_checks(home):
    with FakeDaemon(home, MANY):
        ran = call_here(home.data_dir, "doctor", "--json")
        assert checks_of(ran)["sandbox"]["found"] == HOSTILE
        assert checks_of(ran)["node"]["state"] == "ok"
        assert "\x1b" not in call_here(home.data_dir, "doctor").out
    with FakeDaemon(home, EMPTY):
        assert checks_of(call_here(home.data_dir, "doctor", "--json"))["node"]["state"] == "ok"


def test_a_node_that_fails_is_a_failed_check_and_exit_1(home):
    with FakeDaemon(home, {**MANY, "doctor": OurFault("broken inside")}):
        ran = call_here(home.data_dir, "doctor", "--json")
    assert ran.code == 1
    assert "broken inside" in checks_of(ran)["node"]["found"]


def test_a_bad_settings_file_is_a_check_and_not_an_error(home):
    home.config_file.write_text("runs = 'all'\n")
    ran = call_here(home.data_dir, "doctor", "--json")
    assert ran.code == 1
    assert checks_of(ran)["config"]["state"] == "fail"
    home.config_file.write_text("rnus = 'mine'\n")
    assert checks_of(call_here(home.data_dir, "doctor", "--json"))["config"]["state"] == "warn"


def test_open_keys_are_found_and_the_recommended_command_mends_them(home):
    home.identity_dir.mkdir(mode=0o700)
    key = home.identity_dir / "node.key"
    key.write_text("x")
    key.chmod(0o644)
    check = machine_checks.check_home(home)
    assert (check.state, str(key) in check.found) == ("fail", True)
    assert os.system(check.mend) == 0
    assert machine_checks.check_home(home).state == "ok"


def test_a_taken_port_names_its_holder(home):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        settings = load_settings(home, {}, {"listen": f"127.0.0.1:{taken.getsockname()[1]}"})
        (check,) = node_checks.check_ports(home, settings)
    assert check.state == "fail"
    assert f"pid {os.getpid()}" in check.found
    assert node_checks.check_ports(home, load_settings(home, {}, {"listen": "127.0.0.1:0"}))[0].state == "ok"


def test_a_clock_that_went_back_is_seen(home):
    assert machine_checks.check_clock(home).state == "ok"
    late = home.mesh_db
    late.write_text("")
    os.utime(late, (4_000_000_000, 4_000_000_000))
    assert machine_checks.check_clock(home).state == "warn"


@pytest.mark.parametrize(
    ("script", "state"),
    [
        ("echo git version 2.47.1", "ok"),
        ("echo git version 2.38.0", "ok"),
        ("echo git version 2.34.1", "warn"),
        ("echo git version 2.11.0", "fail"),
        ("exit 1", "fail"),
        (None, "fail"),
    ],
)
def test_git_is_found_and_old_enough(tmp_path, monkeypatch, script, state):
    if script is not None:
        (tmp_path / "git").write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "git").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    check = machine_checks.check_git()
    assert check.state == state
    assert bool(check.mend) == (state != "ok")


def test_a_check_that_breaks_or_hangs_is_a_row():
    never = threading.Event()
    assert doctor.guarded("x", never.wait, 0.01)[0].trouble == "stuck"
    never.set()
    assert "ZeroDivisionError" in doctor.guarded("x", lambda: 1 / 0, 60)[0].found
    assert doctor.guarded("x", lambda: os.stat("/no/such"), 60)[0][1:3] == (
        "fail",
        "/no/such: No such file or directory",
    )


def test_checks_that_pass_are_one_row_unless_all_are_asked_for(tmp_path):
    def shown(*options: str) -> list[str]:
        return [
            line.split()[0]
            for line in call_here(
                tmp_path / "h", "doctor", *options, environ={"HOME": str(tmp_path), "PATH": "/usr/bin:/bin"}
            ).out.splitlines()
        ]

    assert ("python" in shown(), "python" in shown("-v")) == (False, True)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux's sandbox needs these calls")
def test_python_is_ok_only_if_it_can_make_the_calls_that_tasks_need(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    assert machine_checks.check_python().state == "ok", "conda-forge's build, which makes them by ctypes"
    monkeypatch.setitem(sys.modules, "ctypes", None)
    check = machine_checks.check_python()
    assert (check.state, "memfd_create" in check.found, "another Python" in check.mend) == ("warn", True, True)


def test_the_time_of_a_file_behind_a_link_says_nothing_about_the_clock(home, tmp_path_factory):
    (late := tmp_path_factory.mktemp("outside") / "late").touch()
    os.utime(late, (4_000_000_000, 4_000_000_000))
    home.mesh_db.symlink_to(late)
    assert machine_checks.check_clock(home).state == "ok"

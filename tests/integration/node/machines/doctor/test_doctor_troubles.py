"""Troubles of a machine without a node: each is made to happen, and the check of ``doctor`` names it with advice."""

from __future__ import annotations

import ctypes
import errno
import json
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import Unreachable
from node.base.agents.registry import get_agent
from node.base.config.settings import load_settings
from node.base.home.lock import make_home
from node.base.home.paths import Home, find_home
from node.base.operations.checks import Check
from node.cli.commands.doctor import agent_checks, machine_checks, node_checks
from node.cli.commands.self import service
from node.machines.diagnosis import judge_sandbox
from node.tasks.launcher import probe
from tests.support.fakes.answers import EMPTY
from tests.support.fakes.daemon import FakeDaemon
from tests.unit.node.machines.backup.homes import founded

UP = "hivemesh up -d"
SERVICE = {"installed": True, "manager": "systemd", "file": "unit", "enabled": True, "linger": True, "missing": []}


@pytest.fixture
def home(tmp_path: Path) -> Home:
    found = find_home(str(tmp_path / "home"), {})
    make_home(found)
    return found


@pytest.fixture
def environ(tmp_path: Path) -> dict[str, str]:
    """The variables of a user who has no programs but those of :func:`program`."""
    (tmp_path / "bin").mkdir()
    return {"HOME": str(tmp_path), "PATH": str(tmp_path / "bin")}


@pytest.fixture
def sleeper() -> Iterator[int]:
    """The id of a process that answers nobody."""
    with subprocess.Popen(["sleep", "600"]) as process:
        yield process.pid
        process.kill()


def program(environ: dict[str, str], name: str, script: str) -> Path:
    path = Path(environ["PATH"], name)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    return path


def named(checks: Check | list[Check], trouble: str, *words: str) -> Check:
    """Return the one check that names a trouble with some words."""
    listed = checks if isinstance(checks, list) else [checks]
    [check] = [one for one in listed if one.trouble == trouble and all(word in one.found for word in words)]
    assert check.state != "ok"
    return check


def after_run(home: Home, *lines: str, error: str = "", stacks: str = "") -> Check:
    """Check a node that has left some lines in its log, and maybe its stacks."""
    home.log_file.parent.mkdir(exist_ok=True)
    rows = [json.dumps({"text": text, "error": error}) for text in ("starting, pid 7", *lines)]
    home.log_file.write_text("\n".join(rows) + "\n")
    home.log_file.with_name("stacks.log").write_text(f"starting, pid 7\n{stacks}")
    return node_checks._stopped(home)


def test_the_end_of_the_last_run_is_told_from_what_it_left(home: Home) -> None:
    stopped = after_run(home, "stopped")
    assert named(stopped, "stopped").mend == UP

    failed = after_run(home, "to fix: use another port", "stopped: the port is in use")
    assert named(failed, "start", "the port is in use").mend == f"use another port; then: {UP}"

    raised = after_run(home, "the node failed", error="Traceback\n  | ZeroDivisionError: division by zero\n  +---")
    assert "self debug" in named(raised, "crashed", "ZeroDivisionError", "node.log").mend

    faulted = after_run(home, stacks="Fatal Python error: Segmentation fault\n\nThread 1")
    assert UP in named(faulted, "crashed", "Segmentation fault", "stacks.log").mend

    ended = after_run(home, stacks="Thread 1")
    assert UP in named(ended, "killed", "SIGUSR1", "stacks.log").mend


def test_a_silent_node_is_woken_if_it_is_suspended_and_else_ended(
    home: Home, sleeper: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    def silent(*_: object, **__: object) -> None:
        raise Unreachable("the node does not answer")

    monkeypatch.setattr(node_checks, "lock_holder", lambda _: sleeper)
    monkeypatch.setattr(node_checks, "call", silent)
    blocked = node_checks.check_node(home, {}, None)
    assert f"kill -USR1 {sleeper};" in named(blocked, "hung").mend

    os.kill(sleeper, signal.SIGSTOP)
    os.waitpid(sleeper, os.WUNTRACED)
    suspended = node_checks.check_node(home, {}, None)
    assert named(suspended, "hung", "suspended").mend == f"kill -CONT {sleeper}"


def test_a_running_node_is_compared_with_this_command(home: Home, environ: dict[str, str]) -> None:
    program(environ, "claude", "true")
    status = EMPTY["status"] | {"node": EMPTY["status"]["node"] | {"version": "0.1.0", "uptime_s": 5}, "agents": {}}
    with FakeDaemon(home, EMPTY | {"status": status}):
        after_run(home, "the node failed", "starting, pid 8", error="ZeroDivisionError")
        checks = node_checks.check_node(home, environ, None)
    assert named(checks, "outdated", "the node runs 0.1.0").mend == f"hivemesh down && {UP}"
    assert f"hivemesh down && {UP}" in named(checks, "agent", "the node cannot start Claude Code").mend
    assert "the run before it failed: ZeroDivisionError" in checks[0].found


def test_taken_ports_are_named_with_their_settings(home: Home) -> None:
    with closing(socket.create_server(("127.0.0.1", 0))) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        home.config_file.write_text(f'listen = ["{address}"]\n[api]\nlisten = "{address}"\n')
        checks = node_checks.check_ports(home, load_settings(home, {}))
    assert "config set listen :PORT" in named(checks, "port", f"pid {os.getpid()}").mend
    assert "config set api.listen 127.0.0.1:PORT" in named(checks, "http", f"pid {os.getpid()}").mend


def test_wrong_settings_and_rules(home: Home) -> None:
    def check(text: str) -> Check:
        home.config_file.write_text(text)
        return node_checks.check_settings(home, {}, lambda _: None)

    value, key, syntax, rule = map(check, ("runs = 'all'", "rnus = 1", "runs =", "rules = ['dney command=x']"))
    assert "config set runs VALUE" in named(value, "setting", "runs").mend
    assert named(key, "setting", "rnus").state == "warn"
    assert named(syntax, "setting", "config.toml").state == "fail"
    assert "hivemesh rule check" in named(rule, "rules").mend


def test_a_damaged_database_is_named(home: Home) -> None:
    founded(home)
    Path(home.data_dir, "mesh.db").write_bytes(b"garbage" * 999)
    checks = node_checks.check_databases(home)
    assert "hivemesh self restore FILE" in named(checks, "database", "mesh.db is damaged").mend


def test_missing_programs_are_named(environ: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", environ["PATH"])
    monkeypatch.setattr(machine_checks, "find_tmux", lambda _: None)  # It also looks where installers put it.
    checks = [machine_checks.check_git(), machine_checks.check_tmux(environ)]
    assert "install" in named(checks, "git", "not found").mend
    assert "install" in named(checks, "tmux", "not found").mend


def test_a_bubblewrap_that_may_not_run_is_named_with_what_becomes_of_tasks(
    environ: dict[str, str], tmp_path: Path
) -> None:
    """As on Ubuntu 24.04."""
    program(environ, "bwrap", "echo 'bwrap: loopback: Failed RTM_NEWADDR: Operation not permitted' >&2; exit 1")
    found = trio.run(probe.probe_sandbox, environ, tmp_path, os.uname().machine, ())
    usual, required = (judge_sandbox(found, setting, "ask", "") for setting in ("auto", "require"))
    assert "sudo apparmor_parser" in named(usual, "sandbox", "tasks are not isolated").mend
    named(required, "sandbox", "tasks are refused")
    for setting, runs in (("off", "ask"), ("auto", "off")):
        assert "tasks are" not in judge_sandbox(found, setting, runs, "").found


@pytest.mark.parametrize(("number", "limit"), [(errno.ENOSPC, "watches"), (errno.EMFILE, "instances")])
def test_the_limit_of_inotify(number: int, limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> int:
        ctypes.set_errno(number)
        return -1

    monkeypatch.setattr("sys.platform", "linux")
    monkeypatch.setattr(ctypes, "CDLL", lambda *_, **__: SimpleNamespace(inotify_init1=refuse))
    checks = machine_checks.check_watches()
    assert f"sudo sysctl fs.inotify.max_user_{limit}=" in named(checks, "inotify").mend


def test_an_agent_that_is_missing_old_or_elsewhere(
    home: Home, environ: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def find(name: str, _: object) -> str | None:
        """Leave out the places of installers, where this machine may have an agent."""
        return shutil.which(name, path=environ["PATH"])

    monkeypatch.setattr("node.tasks.agent.setup.find_executable", find)
    monkeypatch.setenv("HOME", environ["HOME"])
    (tmp_path / ".claude/projects").mkdir(parents=True)
    settings = load_settings(home, environ)
    missing = agent_checks.check_agents(settings, environ)
    assert "@anthropic-ai/claude-code" in named(missing, "agent", "Claude Code has sessions here").mend

    program(environ, "claude", "echo '2.1.200 (Claude Code)'")
    old = agent_checks.check_agents(settings, environ)
    assert named(old, "old agent", "2.1.200").mend == "claude update"
    program(environ, "claude", f"echo {get_agent('claude').tested[0]}")
    assert [check.state for check in agent_checks.check_agents(settings, environ)] == ["ok"]

    home.config_file.write_text(f'[sessions]\nclaude_dir = "{tmp_path}/moved"\n')
    moved = agent_checks.check_folders(load_settings(home, environ), environ)
    assert "config set sessions.claude_dir DIR" in named(moved, "folder", "moved").mend


def test_a_service_that_ends_at_logout_is_disabled_or_has_a_stale_path() -> None:
    changes = ({"linger": False}, {"enabled": False}, {"missing": ["cargo"]})
    checks = [service.judge(SERVICE | change) for change in changes]
    assert named(checks, "logout").mend == "loginctl enable-linger"
    assert "self service install" in named(checks, "service", "does not start it").mend
    assert "self service install" in named(checks, "service", "does not find cargo").mend

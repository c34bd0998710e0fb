"""`service`, and how `up`, `down`, `join` and `doctor` deal with it; the service managers are stand-ins."""

from __future__ import annotations

import json
import os
import plistlib
import pwd
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from node.base.home.lock import lock_holder
from node.base.home.paths import find_home
from node.base.system import launchd
from node.base.system.launchd import LaunchdService
from node.base.system.systemd import parse_unit
from node.cli.commands.self import service
from tests.integration.node.cli.commands.test_invite_and_join import JOINED, make_link
from tests.support.fakes.commands import PROGRAM, PYTHONPATH, Ran, call_here
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.screens import Terminal
from tests.support.fakes.service_managers import ServiceManagers
from tests.unit.node.base.system.test_user_service import listing
from tests.unit.node.machines.membership.test_invites import CODE

UNIT = ".config/systemd/user/hivemesh.service"


class Machine:
    """A user's home folder, in which ``hivemesh`` runs without ``--home``, and the service managers."""

    def __init__(self, folder: Path, **managers: Any) -> None:
        self.managers = ServiceManagers(folder / "managers", **managers)
        self.user = folder / "user"
        (self.user / ".config/hivemesh").mkdir(parents=True)
        (self.user / ".config/hivemesh/config.toml").write_text('discovery = false\nlisten = "127.0.0.1:0"\n')
        self.environ = {"HOME": str(self.user), "PATH": self.managers.path, "PYTHONPATH": PYTHONPATH, "LANG": "C.UTF-8"}
        self.home = find_home(None, self.environ)

    def ask(self, *words: str, code: int = 0) -> Any:
        done = subprocess.run(
            [*PROGRAM, "--json", *words],
            env=self.environ,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        assert done.returncode == code, done
        assert "Traceback" not in done.stderr
        return json.loads(done.stdout)

    def ask_here(self, *words: str) -> Any:
        """Run a command that starts no node, without the cost of an interpreter."""
        ran = call_here("", "--json", *words, environ=self.environ)
        assert ran.code == 0, ran
        return json.loads(ran.out)

    def terminal(self, *words: str) -> Terminal:
        return Terminal([*PROGRAM, *words], self.environ)


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Callable[..., Machine]]:
    made: list[Machine] = []

    def make(**managers: Any) -> Machine:
        made.append(Machine(tmp_path, **managers))
        return made[-1]

    yield make
    for one in made:
        one.environ.pop("CLAUDECODE", None)
        if lock_holder(one.home) is not None:
            one.ask_here("down")
        one.managers.close()


def test_the_password_of_a_proxy_is_kept_where_only_the_user_reads_it(tmp_path, quick):
    managers, user = ServiceManagers(tmp_path / "managers"), tmp_path / "user"
    environ = {"HOME": str(user), "PATH": managers.path, "XDG_CONFIG_HOME": ""}
    environ |= {"HTTPS_PROXY": "http://ana:sesame@127.0.0.1:1", "SSL_CERT_FILE": "/etc/own-ca.pem"}
    assert call_here(user / "h", "self", "service", "install", environ=environ).code == 0
    (file,) = [path for path in user.rglob("*") if path.is_file() and b"sesame" in path.read_bytes()]
    assert (file.name, file.stat().st_mode & 0o777) == ("proxy.env", 0o600)
    (unit,) = (user / ".config/systemd/user").iterdir()
    assert "SSL_CERT_FILE=/etc/own-ca.pem" in unit.read_text()
    assert call_here(user / "h", "self", "service", "remove", environ=environ).code == 0
    assert not file.exists()


def test_a_no_is_kept_and_a_foreground_node_asks_too(machine):
    here = machine()
    with here.terminal("up") as screen:
        screen.until("[Y/n] ")
        screen.say("n\n")
        screen.until("reachable at")
        here.ask_here("down")
        assert screen.end() == 0
    assert not (here.user / UNIT).exists()


@pytest.fixture
def quick(monkeypatch):
    """The service managers start nothing."""
    monkeypatch.setattr(service, "SPAWN_S", 0)
    monkeypatch.setattr(service, "installed_command", lambda: ["/bin/false"])


def test_the_unit_has_the_home_and_the_path_and_leaves_no_trace(tmp_path, quick):
    managers = ServiceManagers(tmp_path / "managers")
    home = tmp_path / "50% of $HOME"
    home.mkdir()
    user = tmp_path / "user"
    user.mkdir()
    before = listing(user), listing(home)
    environ = {"HOME": str(user), "PATH": managers.path, "XDG_CONFIG_HOME": "", "GITHUB_TOKEN": "ghp_secret"}
    ran = call_here(home, "self", "service", "install", environ=environ)
    assert ran.code == 0
    assert "did not start" in ran.err
    units = list((user / ".config/systemd/user").iterdir())
    assert [unit.name.startswith("hivemesh-") for unit in units] == [True], "each home has its own"
    command, kept = parse_unit(units[0].read_bytes())
    assert command == ["/bin/false", "--home", str(home), "up"]
    assert str(managers.folder) in kept["PATH"]
    assert b"secret" not in units[0].read_bytes()
    assert call_here(home, "self", "service", "remove", environ=environ).code == 0
    assert (listing(user), listing(home)) == before
    assert call_here(home, "self", "service", "remove", environ=environ).code == 0


def test_an_agent_of_launchd_is_loaded_and_leaves_no_trace(tmp_path, quick, monkeypatch):
    managers = ServiceManagers(tmp_path / "managers")
    user = tmp_path / "user"
    (user / "Library").mkdir(parents=True)
    before = listing(user)
    monkeypatch.setattr(service, "find_service", lambda home, environ: LaunchdService("hivemesh", environ))
    environ = {"HOME": str(user), "PATH": managers.path}
    assert call_here(tmp_path / "h", "self", "service", "install", environ=environ).code == 0
    file = user / "Library/LaunchAgents/hivemesh.plist"
    assert plistlib.loads(file.read_bytes())["ProgramArguments"] == ["/bin/false", "--home", str(tmp_path / "h"), "up"]
    domain = f"gui/{os.getuid()}"
    assert managers.calls() == [f"launchctl bootout {domain}/hivemesh", f"launchctl bootstrap {domain} {file}"]
    assert call_here(tmp_path / "h", "self", "service", "remove", environ=environ).code == 0
    assert managers.calls() == [f"launchctl bootout {domain}/hivemesh"]
    assert listing(user) == before


@pytest.mark.parametrize(("linger", "state"), [("yes", "ok"), ("no", "warn"), ("", "ok")])
def test_doctor_and_install_tell_of_logout(tmp_path, quick, linger, state):
    managers = ServiceManagers(tmp_path / "managers", linger=linger)
    environ = {"HOME": str(tmp_path), "PATH": managers.path, "XDG_CONFIG_HOME": ""}
    ran = call_here(tmp_path / "h", "self", "service", "install", environ=environ)
    assert ("loginctl enable-linger" in ran.err) is (linger == "no")
    assert not any("loginctl" in call for call in managers.calls()), "without a terminal it is only said"
    checks = {
        check["check"]: check
        for check in json.loads(call_here(tmp_path / "h", "--json", "doctor", environ=environ).out)
    }
    assert (checks["service"]["state"], bool(checks["service"]["mend"])) == (state, linger == "no")
    assert managers.calls() == [], "looking changes nothing"
    assert call_here(tmp_path / "h", "--yes", "self", "service", "install", environ=environ).code == 0
    assert ("loginctl enable-linger" in managers.calls()) is (linger == "no")


def test_without_a_service_manager_nothing_is_written(tmp_path):
    managers = ServiceManagers(tmp_path / "managers", works=False)
    environ = {"HOME": str(tmp_path / "user"), "PATH": managers.path, "XDG_CONFIG_HOME": ""}
    ran = call_here(tmp_path / "h", "--json", "self", "service", "install", environ=environ)
    assert ran.code == 1
    assert "No medium found" in json.loads(ran.out)["error"]["message"]
    assert not (tmp_path / "user").exists()
    found = json.loads(call_here(tmp_path / "h", "--json", "self", "service", "status", environ=environ).out)
    assert (found["installed"], found["pid"], found["linger"]) == (False, None, None)


def test_a_tool_that_only_the_terminal_finds_is_named(tmp_path, quick):
    """A version manager has moved it since, or its folder is new on PATH."""
    managers = ServiceManagers(tmp_path / "managers")
    environ = {"HOME": str(tmp_path), "PATH": managers.path, "XDG_CONFIG_HOME": ""}
    call_here(tmp_path / "h", "self", "service", "install", environ=environ)
    tools = tmp_path / "new"
    tools.mkdir()
    (tools / "codex").symlink_to(sys.executable)
    environ["PATH"] = f"{managers.folder}:{tools}:/usr/bin:/bin"
    found = json.loads(call_here(tmp_path / "h", "--json", "self", "service", "status", environ=environ).out)
    assert "codex" in found["missing"]
    assert "codex" in call_here(tmp_path / "h", "self", "service", "status", environ=environ).out
    call_here(tmp_path / "h", "self", "service", "install", environ=environ)
    assert (
        json.loads(call_here(tmp_path / "h", "--json", "self", "service", "status", environ=environ).out)["missing"]
        == []
    )


def test_join_on_a_terminal_offers_it_too(machine):
    here = machine()
    script = {"join.open": {"link": make_link(mine=False), "address": "127.0.0.1:1"}, "join": JOINED}
    with FakeDaemon(here.home, script), here.terminal("join", CODE) as screen:
        screen.until("Join it? [Y/n] ")
        screen.say("\n")
        screen.until("at every login? [Y/n] ")
        screen.say("n\n")
        assert screen.end() == 0
        assert screen.text.count("looking for") == 1


def test_an_agent_neither_installs_nor_removes_the_service(machine):
    here = machine()
    here.home.identity_dir.mkdir(parents=True)
    here.environ["CLAUDECODE"] = "1"
    for word in ("install", "remove"):
        assert here.ask("self", "service", word, code=5)["error"]["reason"] == "agent_caller"
    assert here.ask("config", "claude-token", "--remove", code=5)["error"]["reason"] == "agent_caller"
    assert here.managers.calls() == []


class Mac:
    """A Mac whose folder of daemons is a temporary one; its ``sudo`` runs a command as this user while the file
    ``allowed`` exists.
    """

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch, **managers: Any) -> None:
        self.managers = ServiceManagers(folder / "managers", **managers)
        self.user, self.daemons, self.allowed, self.home = (
            folder / name for name in ("user", "daemons", "allowed", "h")
        )
        self.daemons.mkdir()
        self.allowed.touch()
        (sudo := self.managers.folder / "sudo").write_text(
            f'#!/bin/sh\n[ -e {self.allowed} ] || {{ echo "sudo: a password is required" >&2; exit 1; }}\n'
            f'shift; [ "$1" != launchctl ] || printf "sudo " >> {self.managers.folder}/calls; exec "$@"\n'
        )
        sudo.chmod(0o700)
        monkeypatch.setattr(service, "DARWIN", True)
        monkeypatch.setattr(launchd, "DAEMONS", self.daemons)
        monkeypatch.delenv("SUDO_USER", raising=False)

    def run(self, *words: str, **environ: str) -> Ran:
        return call_here(self.home, *words, environ={"HOME": str(self.user), "PATH": self.managers.path, **environ})


def test_a_daemon_of_launchd_runs_as_the_user_and_replaces_the_agent(tmp_path, quick, monkeypatch):
    mac = Mac(tmp_path, monkeypatch)
    assert "self service install --system" in mac.run("self", "service", "install").err
    mac.managers.calls()
    found = json.loads(mac.run("--json", "self", "service", "install", "--system", GITHUB_TOKEN="secret").out)
    (file,) = mac.daemons.iterdir()
    assert (found["file"], found["linger"], file.stat().st_mode & 0o777, list(tmp_path.glob("user/**/*.plist"))) == (
        str(file),
        True,
        0o644,
        [],
    )
    job = plistlib.loads(file.read_bytes())
    assert (job["UserName"], job["EnvironmentVariables"]["HOME"], b"secret" in file.read_bytes()) == (
        pwd.getpwuid(os.getuid()).pw_name,
        str(mac.user),
        False,
    )
    assert mac.managers.calls()[1:] == [
        f"sudo launchctl bootout system/{job['Label']}",
        f"sudo launchctl bootstrap system {file}",
    ]
    ran = mac.run("self", "service", "install")
    assert (ran.out.splitlines()[0], "--system" in ran.err) == ("the node starts at boot", False), "it stays a daemon"
    mac.allowed.unlink()
    assert (mac.run("self", "service", "status").code, mac.run("self", "service", "remove").code, file.exists()) == (
        0,
        1,
        True,
    )
    monkeypatch.setattr(
        service,
        "run_in_background",
        lambda *_: {"name": "mini", "fingerprint": "", "listen": [], "advertise": [], "warnings": []},
    )
    assert "needs sudo, so the node runs in the background" in mac.run("up", "-d").err
    mac.allowed.touch()
    ran = mac.run("self", "service", "remove")
    assert (ran.code, "loginctl" in ran.err, file.exists()) == (0, False, False)


def test_a_daemon_is_offered_without_a_login_and_refused_where_it_cannot_be(tmp_path, quick, monkeypatch):
    mac = Mac(tmp_path, monkeypatch, works=False)
    assert "self service install --system" in mac.run("self", "service", "install").err
    mac.allowed.unlink()
    ran = mac.run("self", "service", "install", "--system")
    assert (ran.code, "a password is required" in ran.err) == (1, True)
    monkeypatch.setattr(os, "getuid", lambda: 0)
    assert mac.run("self", "service", "install", "--system", SUDO_USER="ana").code == 2
    monkeypatch.setattr(service, "DARWIN", False)
    assert mac.run("self", "service", "install", "--system").code == 2
    assert list(mac.daemons.iterdir()) == []


@pytest.mark.parametrize(
    ("kind", "why_not"),
    [("direct", ""), ("circuit", ""), ("direct", "Claude Code on this machine: nobody is logged in")],
)
def test_install_names_the_links_and_logins_that_the_service_lacks(tmp_path, quick, monkeypatch, kind, why_not):
    mac = Mac(tmp_path, monkeypatch)
    status = {
        "links": [{"node": "a", "name": "tower", "kind": "direct"}],
        "agents": {"claude": "", "codex": "nobody is logged in"},
    }

    def restart(*_: object) -> None:
        nonlocal status
        status = {
            "links": [{"node": "a", "name": "tower", "kind": kind}],
            "agents": status["agents"] | {"claude": why_not},
        }

    for name, value in {
        "LINKS_S": 0,
        "lock_holder": lambda _: 4711,
        "stop_node": lambda _: None,
        "_run_anyhow": restart,
        "call": lambda *_: status,
    }.items():
        monkeypatch.setattr(service, name, value)
    said = mac.run("self", "service", "install").err
    assert ("no direct link to tower" in said, "Local Network" in said) == (kind == "circuit", kind == "circuit")
    assert said.count("nobody is logged in") == bool(why_not)

"""Troubles of one machine: each is made to happen, ``doctor`` names it, and its advice ends it."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext
from pathlib import Path

import pytest

from node.base.agents.registry import get_agent
from node.cli.commands.doctor.troubles import TROUBLES
from tests.fakes.agents import needs, open_agents
from tests.fakes.ports import free_port
from tests.fakes.service_managers import ServiceManagers
from tests.process.base.test_disk import on_disk, private_disk
from tests.process.nodes import ROOT, Node, repository, until
from tests.process.troubles import (
    SYSTEM_PATH,
    follow,
    gone,
    impatient,
    named,
    open_clinic,
    patient,
    pid_of,
    program,
    rows,
    start,
    up,
    without,
)

UP = "hivemesh up -d"
DOCTOR, NODE_CHECKS = "node.cli.commands.doctor.command", "node.cli.commands.doctor.node_checks"
as_root = pytest.mark.skipif(os.getuid() != 0, reason="needs root")


@pytest.fixture
def mini(tmp_path: Path) -> Iterator[Node]:
    with open_clinic(tmp_path) as network:
        yield patient(network)


def end(node: Node, number: int) -> None:
    os.kill(pid_of(node), number)
    until("the node has ended", lambda: not pid_of(node))


def spoil(path: Path) -> None:
    """Overwrite all pages of a database but the first, also those that were still in its write-ahead log."""
    subprocess.run(
        [
            sys.executable,
            "-c",
            "import apsw, sys; apsw.Connection(sys.argv[1]).execute('PRAGMA busy_timeout=30000; "
            "PRAGMA wal_checkpoint(TRUNCATE)').fetchall()",
            path,
        ],
        check=True,
    )
    with path.open("r+b") as file:
        file.seek(4096)
        file.write(b"\xff" * (path.stat().st_size - 4096))


def test_the_manual_names_every_trouble():
    page = (ROOT / "docs/guides/troubleshooting.md").read_text()
    paragraph = page.partition("one of these names:\n\n")[2].partition("\n\n")[0]
    assert re.findall("`([^`]+)`", paragraph) == list(TROUBLES)


def test_every_trouble_is_made_to_happen_and_no_other_is_named():
    tests = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_doctor*.py"))
    assert set(re.findall(r'named\(\s*\w+,\s+"([a-z ]+)"', tests)) == set(TROUBLES)


def test_a_healthy_machine_is_calm_and_a_killed_node_is_explained(mini: Node):
    start(mini)
    ran = mini.run("doctor")
    troubles = [line for line in ran.out.splitlines() if re.search(r"  (warn|fail)  ", line)]
    assert [
        line for line in troubles if line.split()[0] not in ("tmux", "sandbox", "disk", "inotify", "agent", "work")
    ] == [], "only what the machine of the tests lacks"
    assert len(ran.out.splitlines()) <= 8 + 3 * len(troubles)
    assert ran.err == ("" if troubles else "nothing is wrong\n")
    end(mini, signal.SIGKILL)
    follow(named(mini, "killed", str(mini.home / "log/node.log")), UP, mini)
    gone(mini, "killed", "stopped")


def test_a_node_that_was_stopped_or_suspended(mini: Node):
    mini.run("config", "set", "log.level", "error")
    follow(named(mini, "stopped"), UP, mini)
    os.kill(pid := pid_of(mini), signal.SIGSTOP)
    with impatient(mini, NODE_CHECKS, STATUS_S=1):
        row = named(mini, "hung", "suspended")
    follow(row, f"kill -CONT {pid}", mini)
    gone(mini, "hung")
    mini.run("down")
    follow(named(mini, "stopped"), UP, mini)


def test_a_loop_that_is_blocked_leaves_its_stack(mini: Node):
    script, blocked = mini.user / "blocks.py", mini.user / "blocked"
    script.write_text(
        "import os, sys, time\nfrom node.machines.handlers import MachineHandlers\nfrom node.cli.entry import main\n"
        f"async def waits_for_ever(self, call): os.mkdir({str(blocked)!r}); time.sleep(3600)\n"
        "MachineHandlers.mesh_show = waits_for_ever\nsys.exit(main())\n"
    )
    mini.up(through=(str(script),))
    mini.begin("machine", "key", "list")
    until("the node hangs", blocked.exists)
    with impatient(mini, NODE_CHECKS, STATUS_S=1):
        row = named(mini, "hung")
    follow(row, f"kill -USR1 {pid_of(mini)}", mini)
    assert mini.end(None) == -signal.SIGUSR1
    stacks = mini.home / "log/stacks.log"
    assert "waits_for_ever" in stacks.read_text()
    follow(named(mini, "killed", "SIGUSR1", str(stacks)), UP, mini)
    gone(mini, "hung", "killed")


def test_a_crash_is_named_with_its_log_also_after_a_restart(mini: Node):
    mini.prefix = ["prlimit", "--core=0"]
    start(mini)
    end(mini, signal.SIGSEGV)
    follow(named(mini, "crashed", "Segmentation fault", "stacks.log"), UP, mini)
    assert "the run before it crashed: Segmentation fault" in mini.run("doctor").out
    mini.run("down")
    script = mini.user / "divides.py"
    script.write_text(
        "import sys, node.machines.mesh as part\nfrom node.cli.entry import main\n"
        "async def run(*_): 1 / 0\npart.run_member_news = run\nsys.exit(main())\n"
    )
    subprocess.run(
        [sys.executable, script, "--home", mini.home, "up"],
        env=mini.environ,
        capture_output=True,
        timeout=120,
        check=False,
    )
    row = named(mini, "crashed", "ZeroDivisionError", "node.log")
    log = mini.home / "log/node.log"
    assert "Traceback" in log.read_text()
    log.unlink()
    follow(row, UP, mini)
    gone(mini, "crashed")


def test_a_taken_port_and_the_start_that_failed(mini: Node):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        mini.run("config", "set", "listen", f"127.0.0.1:{taken.getsockname()[1]}")
        mini.run("up", "-d", code=1)
        holder = f"pid {os.getpid()}"
        failed = named(mini, "start", "is in use", holder)
        port = {":PORT": f"127.0.0.1:{free_port()}"}
        follow(named(mini, "port", holder), "hivemesh config set listen :PORT", mini, **port)
        follow(failed, UP, mini)
        gone(mini, "port", "start")


def test_a_taken_port_of_the_http_interface_before_and_after_the_start(mini: Node):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        mini.run("config", "set", "api.listen", f"127.0.0.1:{taken.getsockname()[1]}")
        holder, advice = f"pid {os.getpid()}", "hivemesh config set api.listen 127.0.0.1:PORT"
        named(mini, "http", holder)
        mini.run("up", "-d")
        row = named(mini, "http", holder)
        follow(row, advice, mini, PORT=free_port())
        follow(row, "hivemesh down && hivemesh up -d", mini)
        gone(mini, "http")


def test_wrong_settings_and_rules(mini: Node):
    up(mini)
    settings = mini.home / "config.toml"
    good = settings.read_text()
    settings.write_text(good.replace('"mine"', '"all"'))
    follow(named(mini, "setting", "runs"), "hivemesh config set runs VALUE", mini, VALUE="ask")
    gone(mini, "setting")
    for text in ("rnus = 1", "runs ="):
        settings.write_text(f"{good}{text}\n")
        assert named(mini, "setting", "config.toml")["mend"]
        assert [row["state"] for row in rows(mini) if row["check"] == "node"] == ["ok"], (
            "the node is checked nevertheless"
        )
    settings.write_text(f"{good}rules = ['dney command=x']\n")
    assert "hivemesh rule check" in named(mini, "rules")["mend"]
    follow(
        {"mend": mini.run("rule", "check", code=1).err.replace(f" --home {mini.home}", "")},
        "hivemesh rule remove 1",
        mini,
    )
    gone(mini, "rules", "setting")


def test_doctor_names_a_forgotten_hold(mini: Node):
    up(mini)
    for scope in ((), ("--here",), ("--project", "shop")):
        mini.run("fleet", "hold", *scope)
        follow(named(mini, "hold"), "hivemesh fleet release", mini)
        gone(mini, "hold")


@as_root
def test_keys_that_others_can_read_or_own(tmp_path: Path):
    (folder := tmp_path / "with space").mkdir()
    with open_clinic(folder) as network:
        up(mini := patient(network))
        (key := mini.home / "identity/node.key").chmod(0o644)
        follow(row := named(mini, "keys", str(key)), row["mend"], mini)
        os.chown(key, 65534, -1)
        follow(row := named(mini, "owner", str(key)), row["mend"].partition(": ")[2], mini)
        gone(mini, "keys", "owner")


def test_a_damaged_database_without_a_backup(mini: Node):
    up(mini)
    mini.end()
    spoil(mini.home / "hive.db")
    row = named(mini, "database", "hive.db is damaged")
    follow(row, row["mend"].rpartition(": ")[2], mini)
    if not pid_of(mini):
        up(mini)
    follow(named(mini, "lost", "hive.db was damaged"), "hivemesh doctor --accept-loss", mini)
    gone(mini, "database", "lost")


def test_a_mesh_db_that_breaks_under_the_node_ends_it_with_a_message_that_doctor_repeats(mini: Node):
    mini.up()
    mini.run("self", "backup", str(backup := mini.user / "backup"), HIVEMESH_PASSPHRASE="correct horse battery")
    spoil(mini.home / "mesh.db")
    for _ in range(20):
        if mini.process.poll() is None:
            ran = mini.run("fleet", "hold", code=None)
            assert "error in the node" not in ran.err
            mini.run("config", "set", "name", "maxi", code=None)
    assert (mini.first_line()["error"]["message"], mini.end(None)) == (f"{mini.home}/mesh.db is damaged", 1)
    failed = named(mini, "start", "mesh.db is damaged")
    mini.environ["HIVEMESH_PASSPHRASE"] = "correct horse battery"
    follow(named(mini, "database", "mesh.db is damaged"), "hivemesh self restore FILE", mini, FILE=f"{backup} --yes")
    if not pid_of(mini):
        follow(failed, UP, mini)
    gone(mini, "database", "start")


def test_doctor_names_a_restored_database(mini: Node):
    up(mini)
    mini.end()
    old = (mini.home / "hive.db").read_bytes()
    up(mini)
    mini.end()
    (mini.home / "hive.db").write_bytes(old)
    up(mini)
    follow(named(mini, "restored", "hive.db"), "hivemesh doctor --accept-restore", mini)
    gone(mini, "restored")


def test_a_disk_that_is_nearly_full(mini: Node):
    shutil.rmtree(mini.home)
    with private_disk(mini):
        on_disk(mini, "mount", "-o", "remount,size=110m", str(mini.home))
        on_disk(mini, "fallocate", "-l", "20m", str(mini.home / "ballast"))
        assert named(mini, "disk", "MB free")["state"] == "fail"
        on_disk(mini, "rm", str(mini.home / "ballast"))
        assert named(mini, "disk", "MB free")["state"] == "warn"
        on_disk(mini, "mount", "-o", "remount,ro,size=2g", str(mini.home))
        named(mini, "disk", "read-only")
        on_disk(mini, "mount", "-o", "remount,rw", str(mini.home))
        assert [row for row in rows(mini) if row["trouble"] == "disk"] == []


@needs("git", "tmux", "bwrap")
def test_doctor_names_missing_programs(mini: Node):
    without(mini, "git", "tmux", "bwrap")
    found = [named(mini, "git", "not found"), named(mini, "tmux", "not found"), named(mini, "sandbox", "not installed")]
    up(mini)
    named(mini, "sandbox", "not installed")
    for row, name in zip(found, ("git", "tmux", "bwrap"), strict=True):
        assert "install" in row["mend"]
        (mini.user / "bin" / name).symlink_to(shutil.which(name))
    gone(mini, "git", "tmux", "sandbox")


def test_a_bubblewrap_that_may_not_run_is_named_by_up_status_and_doctor(mini: Node):
    """As on Ubuntu 24.04."""
    stand_in = program(mini, "bwrap", "echo 'bwrap: loopback: Failed RTM_NEWADDR: Operation not permitted' >&2; exit 1")
    assert "sudo apparmor_parser" in named(mini, "sandbox", "tasks are not isolated")["mend"]
    for words in (("up", "-d"), ("status",)):
        said = mini.run(*words).err
        assert (said.count("warning: tasks are not isolated"), "sudo apt install apparmor-profiles" in said) == (
            1,
            True,
        )
    assert [row["trouble"] for row in rows(mini) if "not isolated" in row["found"]] == ["sandbox"]
    for key, value, words in (
        ("runs", "off", []),
        ("runs", "ask", ["not isolated"]),
        ("tasks.sandbox", "off", []),
        ("tasks.sandbox", "require", ["refused"]),
    ):
        mini.run("config", "set", key, value)
        for said in (mini.run("status").err, " ".join(row["found"] for row in rows(mini))):
            assert re.findall("tasks are (not isolated|refused)", said) == words
    stand_in.unlink()
    if not [row for row in rows(mini) if row["trouble"] == "sandbox"]:
        assert "tasks are" not in mini.run("status").err, "`doctor` has made the node look again"


def test_a_stored_token_logs_claude_code_in_without_a_restart(mini: Node):
    token, seen = "sk-ant-oat01-" + "SECRET" * 16, mini.user / "seen"
    program(mini, "claude", f'[ "$1" = --version ] || echo "$CLAUDE_CODE_OAUTH_TOKEN" | tee {seen} >&2')
    mini.run("config", "set", "tasks.sandbox", "off")
    up(laptop := patient(mini.network, "laptop"), mini)
    mini.network.pair(laptop, mini)
    until("both are linked", lambda: laptop.sees(mini))
    named(mini, "login", "Claude Code")
    mini.run("config", "claude-token", stdin=token)
    assert mini.ask("status")["agents"]["claude"] == ""
    ran = laptop.run("delegate", "mini", "hello", cwd=repository(laptop), code=None)
    assert seen.exists(), ran
    assert (seen.read_text(), "SECRET" in ran.out + ran.err) == (f"{token}\n", False)
    mini.run("down")
    assert [
        path.name
        for path in mini.home.rglob("*")
        if path.is_file() and path.suffix in (".log", ".db", ".token") and b"SECRET" in path.read_bytes()
    ] == ["claude.token"]


@contextmanager
def namespace(node: Node, option: str, script: str) -> Iterator[None]:
    """Let a machine's commands run in a new user or mount namespace, which a script has prepared."""
    words = [
        "unshare",
        *(["-Ur"] if option == "user" else ["-m"]),
        "sh",
        "-c",
        f"{script} && echo ready && exec sleep 600",
    ]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as holder:
        try:
            if (said := holder.stdout.readline()) != "ready\n":
                pytest.skip(f"no such namespace can be made here: {said.strip()}")
            node.prefix = ["nsenter", f"--target={holder.pid}", f"--{option}", "--preserve-credentials", "--"]
            yield
        finally:
            holder.kill()


@pytest.mark.parametrize("limit", ["watches", "instances"])
def test_the_limit_of_inotify(mini: Node, limit: str):
    """The limit is that of a user namespace, whose name for it differs; the system's own stays as it is."""
    with namespace(mini, "user", f"echo 0 >/proc/sys/user/max_inotify_{limit}"):
        row = named(mini, "inotify", name := f"fs.inotify.max_user_{limit}")
        wanted = re.search(rf"sudo sysctl {name}=(\d+)", row["mend"])[1]
        on_disk(mini, "sh", "-c", f"echo {wanted} >/proc/sys/user/max_inotify_{limit}")
        gone(mini, "inotify")


def test_doctor_ends_also_if_the_disk_of_the_home_hangs(mini: Node):
    """Nobody serves the file system that is mounted over the home."""
    with namespace(
        mini,
        "mount",
        f"exec 3<>/dev/fuse && mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 hung {mini.home}",
    ):
        with impatient(mini, DOCTOR, FILES_S=4):
            assert named(mini, "stuck")["check"] == "home"
        on_disk(mini, "umount", "-c", "-l", "-i", str(mini.home))
        gone(mini, "stuck")


@pytest.mark.parametrize("kind", ["garbage", "pipe", "loop"])
def test_doctor_answers_whatever_the_files_of_the_home_are(mini: Node, kind: str):
    (mini.user / ".claude").mkdir()
    up(mini)
    mini.run("init", "--yes", "--no-service", "--agent", "claude")
    mini.end()
    settings = mini.home / "config.toml"
    files = [
        path
        for folder in (mini.home, mini.user / ".claude")
        for path in folder.rglob("*")
        if path.is_file() and path != settings
    ]
    for some in (files, [settings]):
        for path in some:
            path.unlink()
            {
                "garbage": lambda path: path.write_bytes(b"\xff{[" * 2000),
                "pipe": os.mkfifo,
                "loop": lambda path: path.symlink_to(path),
            }[kind](path)
        # Checks that open a pipe wait until their time is over.
        with impatient(mini, DOCTOR, FILES_S=1.5, PROGRAMS_S=3) if kind == "pipe" else nullcontext():
            found = rows(mini)
        assert any(row["state"] == "fail" for row in found)
        assert [row for row in found if "this check failed" in row["found"]] == []
    shutil.rmtree(mini.home)


def test_an_agent_that_is_missing_hidden_old_or_logged_out(mini: Node):
    """The agent and npm are scripts here; ``test_hooks_that_codex_does_not_trust`` has the real ones."""
    (mini.user / ".claude/projects").mkdir(parents=True)
    start(mini)
    (hidden := mini.user / "new").mkdir()
    oldest = get_agent("claude").tested[0]
    claude = program(mini, "claude", f'[ "$1" = update ] && echo {oldest} >~/version; cat ~/version').rename(
        mini.user / "package"
    )
    (mini.user / "version").write_text("2.1.200 (Claude Code)")
    program(mini, "npm", f"cp {claude} {hidden}/claude")
    follow(named(mini, "agent", "Claude Code has sessions here"), "npm install -g @anthropic-ai/claude-code", mini)
    mini.environ["PATH"] += f":{hidden}"
    follow(named(mini, "agent", "the node cannot start Claude Code"), f"hivemesh down && {UP}", mini)
    follow(named(mini, "old agent", "2.1.200"), "claude update", mini)
    assert "start its node with" in (mend := named(mini, "login", "Claude Code")["mend"])
    assert "ANTHROPIC_API_KEY" in mend
    mini.run("down")
    mini.run("up", "-d", ANTHROPIC_API_KEY="key-of-the-test")
    gone(mini, "agent", "old agent", "login")
    mini.run("config", "set", "sessions.claude_dir", str(mini.user / "moved"))
    follow(
        named(mini, "folder", "moved"), "hivemesh config set sessions.claude_dir DIR", mini, DIR=mini.user / ".claude"
    )
    gone(mini, "folder")


@needs("claude", "codex")
def test_hooks_that_codex_does_not_trust(mini: Node):
    with open_agents(mini) as agents:
        up(mini)
        mini.run("init", "--yes", "--no-service")
        assert "Trust all and continue" in named(mini, "trust", "codex: ", "not trusted")["mend"]
        agents.trust_hooks()
        (settings := mini.user / ".claude/settings.json").write_text(json.dumps({"disableAllHooks": True}))
        assert "disableAllHooks" in named(mini, "trust", "claude: ", str(settings))["mend"]
        settings.write_text("{}")
        assert "send a prompt" in named(mini, "unheard", "claude: ")["mend"]
        for agent in ("claude", "codex"):
            assert agents.headless(agent, mini.user, "SAY hello").code == 0
        gone(mini, "trust", "unheard", "plugin", "agent", "old agent")


def test_a_damaged_plugin_and_damaged_compiled_rules(mini: Node):
    (mini.user / ".claude").mkdir()
    mini.run("init", "--yes", "--no-service", "--agent", "claude")
    for path in (mini.user / ".claude/skills/hivemesh/hooks/hooks.json", mini.home / "gate/rules.json"):
        path.write_text("{")
        follow(named(mini, "plugin", path.parent.name), "hivemesh init --upgrade", mini)
        gone(mini, "plugin")


def test_a_service_that_ends_at_logout_or_has_a_stale_path(mini: Node):
    with closing(ServiceManagers(mini.user / "managers", linger="no")) as managers:
        mini.environ["PATH"] = f"{managers.folder}:{SYSTEM_PATH}"
        mini.run("self", "service", "install")
        follow(named(mini, "logout"), "loginctl enable-linger", mini)
        gone(mini, "logout", "service")
        program(mini, "cargo", "true")
        program(mini, "uv", "true")
        mini.environ["PATH"] += f":{mini.user}/bin"
        follow(named(mini, "service", "does not find"), "hivemesh self service install", mini)
        (managers.folder / "enabled").unlink()
        follow(named(mini, "service", "does not start it"), "hivemesh self service install", mini)
        gone(mini, "service", "stopped")

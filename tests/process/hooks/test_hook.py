"""The hook as agents start it (``node.hooks.start``, ``node.hooks.program``), beside a node in every state, with bad
input.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from node.base.home.paths import control_address, find_home
from node.base.system.processes import LINUX
from node.hooks.command import SCRIPT, hook_argv, hooks_config
from node.hooks.last_event import last_heard
from node.hooks.protocol import PROBE_SESSION, hooks_address
from node.hooks.rules_file import write_rules_file
from tests.process.nodes import ROOT, open_network, until

RULES = ['deny command="make deploy"', 'ask command="make release"', 'allow command="make test"']
VERDICTS = {"make deploy": "deny", "make release": "ask", "make test": "allow", "git push --force": "ask", "ls": None}
ENV = {"PATH": "/usr/bin:/bin"}


@pytest.fixture
def home(tmp_path):
    home = find_home(str(tmp_path / "it's a home"), {})
    write_rules_file(
        home, SimpleNamespace(rules_in_force=RULES, danger="ask", tools="on", undo_space={}, dialog_wait_s=2)
    )
    return home


def call(command: object, **more: object) -> bytes:
    return json.dumps(
        {"session_id": "s", "cwd": "/usr", "tool_name": "Bash", "tool_input": {"command": command}} | more
    ).encode()


def verdict(words: list[str], data: bytes, cwd: Path | None = None, **env: str) -> str | None:
    done = subprocess.run(words, input=data, env=ENV | env, cwd=cwd, capture_output=True, timeout=60, check=True)
    assert done.stderr == b""
    if not done.stdout:
        return None
    reply = json.loads(done.stdout)["hookSpecificOutput"]
    return reply.get("permissionDecision") or reply["decision"]["behavior"]


def installed(home, event: str = "PreToolUse", agent: str = "claude") -> list[str]:
    return ["/bin/sh", "-c", hooks_config(home, agent)["hooks"][event][0]["hooks"][0]["command"]]


def test_verdicts_do_not_depend_on_the_node(tmp_path):
    def check() -> None:
        assert {command: verdict(installed(home), call(command)) for command in VERDICTS} == VERDICTS
        assert verdict(installed(home, agent="codex"), call("make release")) == "deny"
        assert verdict(installed(home, "Stop"), call("")) is None
        assert verdict(installed(home, "PermissionRequest", "codex"), call("ls")) is None

    def decided() -> list[str]:
        return [
            row["verdict"]
            for row in node.lines("self", "events")
            if row["event"] == "gate.decided" and not row.get("prompt")
        ]

    with open_network(tmp_path) as network:
        node = network.node("a")
        node.settings = f"rules = {json.dumps(RULES)}\n"
        home = find_home(str(node.up().home), {})
        address = hooks_address(control_address(home))
        assert os.stat(address).st_mode & 0o777 == 0o600
        check()
        until("the decisions are in the journal", lambda: decided() == ["deny", "ask", "allow", "ask", "ask"])
        for danger in ("deny", "ask"):
            node.run("config", "set", "danger", danger)
            assert verdict(installed(home), call("git push --force")) == danger
        node.process.send_signal(signal.SIGSTOP)
        with ExitStack() as stack:
            stack.callback(node.kill)
            check()
            assert verdict(installed(home, "PermissionRequest"), call("ls")) is None
            with suppress(BlockingIOError):
                while True:  # Until the socket's queue is full.
                    with socket.socket(socket.AF_UNIX) as other:
                        other.setblocking(False)
                        other.connect(address)
            check()
        check()  # The socket is stale.
        os.unlink(address)
        check()  # Down, or an older node, which has no such socket.
        node.up()
        assert decided()[-15:] == ["deny", "ask", "allow", "ask", "ask"] * 3, "decisions that the node missed"
        node.kill()
        for damage in ('{"rules', "[]", "{}"):
            Path(home.gate_dir, "rules.json").write_text(damage)
            assert verdict(installed(home), call("make test")) == "ask"
        shutil.rmtree(home.gate_dir)
        assert verdict(installed(home), call("ls")) == "ask"


def test_a_home_that_never_had_rules_has_the_default_ones(tmp_path):
    words = installed(home := find_home(str(tmp_path / "new"), {}))
    assert (verdict(words, call("ls")), verdict(words, call("git push --force"))) == (None, "ask")
    os.mkdir(home.data_dir)
    home.config_file.write_text(f"rules = {json.dumps(RULES)}")
    assert verdict(words, call("ls")) == "ask"


def test_bad_input_is_never_a_silent_pass(home):
    before, after = installed(home), installed(home, "PostToolUse")
    for data in (
        b"",
        b"[]",
        b'{"a":' * 100_000,
        call("ls")[:-1],
        call("ls", tool_name=5),
        call("ls", padding="x" * (17 << 20)),
    ):
        assert (verdict(before, data), verdict(after, data)) == ("ask", None), data[:30]
    assert verdict(installed(home, agent="codex"), b"{") == "deny"
    for size in (1 << 20, 10 << 20):
        assert verdict(before, call(f"echo {'x' * size}; make deploy")) in ("ask", "deny")
        assert verdict(before, call("make deploy", padding="x" * size)) == "deny"
    for field in ("session_id", "cwd", "tool_use_id"):
        assert verdict(before, call("make deploy \ud800", **{field: "/\ud800\0"})) == "deny", field
    for tool_input in (None, "make deploy", {"command": ["make", "deploy"]}):
        assert verdict(before, call("", tool_input=tool_input)) in ("ask", "deny"), tool_input
    assert verdict(hook_argv(home, "claude", "Unknown"), call("make deploy")) is None


def test_input_that_is_never_closed(home):
    for event, data, wanted in (
        ("PreToolUse", call("make deploy"), b'"deny"'),
        ("PreToolUse", b"{", b'"ask"'),
        ("Stop", b"", b""),
    ):
        read, write = os.pipe()
        with open(read, "rb") as source, open(write, "wb", buffering=0) as sink:
            sink.write(data)
            out = subprocess.check_output(installed(home, event), stdin=source, env=ENV, timeout=60)
        assert wanted in out if wanted else out == b""


def test_hooks_of_a_removed_installation_only_warn(home):
    for event, groups in hooks_config(home, "claude")["hooks"].items():
        for handler in groups[0]["hooks"]:
            done = subprocess.run(
                handler["command"].replace(SCRIPT, f"{SCRIPT}.gone"), shell=True, capture_output=True, check=True
            )
            warns = event == "SessionStart" and "asyncRewake" not in handler
            assert b"undo are off" in done.stdout if warns else done.stdout == b""


def test_an_error_in_the_gate_asks(home, tmp_path):
    for name in ("hooks", "base"):
        shutil.copytree(ROOT / "node" / name, tmp_path / "node" / name, ignore=shutil.ignore_patterns("gate"))
    for agent, wanted in (("claude", "ask"), ("codex", "deny")):
        words = [
            word.replace(SCRIPT, f"{tmp_path}/node/hooks/start.py") for word in hook_argv(home, agent, "PreToolUse")
        ]
        assert verdict(words, call("ls")) == wanted


def test_the_hook_loads_nothing_slow_and_nothing_of_the_project(home, tmp_path):
    python, *words = hook_argv(home, "claude", "PreToolUse")
    listed = subprocess.run(
        [python, "-X", "importtime", *words], input=call("make deploy"), env=ENV, capture_output=True, check=True
    )
    modules = {line.split()[-1].partition(".")[0] for line in listed.stderr.decode().splitlines()[1:]}
    assert not modules & {"json", "re", "enum", "typing", "dataclasses", "pathlib", "socket", "subprocess"}
    for name in (*(f"{module}.py" for module in (*modules, "sitecustomize")), "python", "python3", "hivemesh", "git"):
        (tmp_path / name).write_text(f"#!{sys.executable} -I\nopen({str(tmp_path / 'ran')!r}, 'w')\n")
        (tmp_path / name).chmod(0o755)
    for git in (
        ["init", "-q"],
        ["-c", "user.name=a", "-c", "user.email=a@example.invalid", "commit", "-qm", "a", "--allow-empty"],
    ):
        subprocess.run(["git", *git], cwd=tmp_path, env=ENV, check=True)
    env = {"PYTHONPATH": f".:{tmp_path}", "PATH": f".:{tmp_path}:{ENV['PATH']}"}
    assert verdict(installed(home), call("make deploy", cwd=str(tmp_path)), tmp_path, **env) == "deny"
    assert not (tmp_path / "ran").exists()


def test_the_command_recognises_the_agent_and_notes_what_it_heard(home):
    program, own = [sys.executable, str(ROOT / "node/__main__.py")], ["--home", home.data_dir]
    assert verdict([*program, *own, "hook", "PreToolUse"], call("make release", session_id=PROBE_SESSION)) == "ask"
    assert last_heard(home) == {}
    assert (
        verdict([*program, "hook", "PreToolUse", *own], call("make release"), CLAUDE_CODE_ENTRYPOINT="sdk-cli")
        == "deny"
    )
    assert (
        verdict([*program, "hook", "PreToolUse"], call("make release", turn_id="t"), HIVEMESH_HOME=home.data_dir)
        == "deny"
    )
    assert (
        verdict([*program, "-q", "hook", "--agent", "codex", "PermissionRequest", *own], call("make test")) == "allow"
    )
    assert {agent: heard["event"] for agent, heard in last_heard(home).items()} == {
        "claude": "PreToolUse",
        "codex": "PermissionRequest",
    }


@pytest.mark.skipif(not LINUX, reason="needs /proc")
def test_a_gate_that_hangs_asks_and_one_that_computes_decides(home):
    def after(delay: str, stuck_s: float) -> str | None:
        code = f"""if True:
            import signal, sys, time
            from node.hooks.gate import check
            from node.hooks import program, watchdog
            def slow(*words, real=check.check_call, **options):
                signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # as in a call of a network file system
                {delay}
                return real(*words, **options)
            check.check_call, watchdog.STUCK_S = slow, {stuck_s}
            program.Hook(sys.argv[1:]).run()"""  # noqa: E501
        return verdict(
            [sys.executable, "-S", "-c", code, "PreToolUse", "--home", home.data_dir], call("make test"), ROOT
        )

    assert after("time.sleep(3600)", 3600) == after("while True: pass", 0.1) == "ask"
    assert after("while time.thread_time() < 0.4: pass", 3600) == "allow"

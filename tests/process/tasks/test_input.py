"""Tests of ``run -i``: standard input reaches the command once and completely, whatever restarts meanwhile."""

from __future__ import annotations

import hashlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.cli.commands.run.send_input import KEPT_BYTES_MAX
from tests.process.nodes import Network, Node, open_network, until
from tests.support.fakes.commands import interrupt


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("input")) as network:
        network.mesh("laptop", "mini")
        yield network


@pytest.fixture
def laptop(fleet: Network) -> Node:
    return fleet.nodes[0]


@pytest.fixture
def mini(fleet: Network) -> Node:
    return fleet.nodes[1]


def test_input_reaches_the_command_only_with_i(laptop: Node) -> None:
    assert laptop.run("run", "-i", "mini", "--", "cat", stdin="hello\n").out == "hello\n"
    assert laptop.run("run", "mini", "-i", "--", "wc", "-c", stdin="").out.strip() == "0"
    assert laptop.run("run", "any", "-i", "--", "cat", stdin="x").out == "x"
    lines = laptop.run("--json", "run", "-i", "mini", "--", "cat", stdin="hello\n").out.splitlines()
    assert '"data":"hello\\n"' in lines[0]


def test_everything_arrives_once_though_both_nodes_are_killed_meanwhile(
    laptop: Node, mini: Node, tmp_path: Path
) -> None:
    part = KEPT_BYTES_MAX + 1_000_000
    content = os.urandom(4 * part)
    (tmp_path / "dump").write_bytes(content)
    script = (
        f"head -c {part} | sha256sum; touch {tmp_path}/one; until [ -e {tmp_path}/go ]; do sleep 0.05; done; "
        f"head -c {part} | sha256sum; touch {tmp_path}/two; until [ -e {tmp_path}/on ]; do sleep 0.05; done; "
        "sha256sum"
    )
    with open(tmp_path / "dump", "rb") as dump:
        words = laptop.words("run", "-i", "mini", "--", "sh", "-c", script)
        command = subprocess.Popen(
            words, env=laptop.environ, cwd=laptop.user, stdin=dump, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
    until("the first part is there", (tmp_path / "one").exists)
    mini.kill()
    mini.up("--runs", "mine", listen=mini.facts["listen"][0])
    (tmp_path / "go").touch()
    until("the second part is there", (tmp_path / "two").exists)
    (tmp_path / "on").touch()
    laptop.kill()
    laptop.up("--runs", "mine", listen=laptop.facts["listen"][0])
    out, err = command.communicate(timeout=120)
    assert command.returncode == 0, err
    expected = [
        hashlib.sha256(piece).hexdigest() for piece in (content[:part], content[part : 2 * part], content[2 * part :])
    ]
    assert [line.split()[0] for line in out.decode().splitlines()] == expected


def test_a_command_that_ends_first_ends_the_run(laptop: Node) -> None:
    command = laptop.begin("run", "-i", "mini", "--", "head", "-c", "3")
    assert command.stdin is not None
    command.stdin.write(b"x" * 10)
    command.stdin.flush()
    assert command.wait(60) == 0, "the input is still open"
    with subprocess.Popen(["yes"], stdout=subprocess.PIPE) as endless:
        words = laptop.words("run", "-i", "mini", "--", "sh", "-c", "exec <&-; echo done")
        assert (
            subprocess.run(
                words,
                env=laptop.environ,
                cwd=laptop.user,
                stdin=endless.stdout,
                capture_output=True,
                timeout=60,
                check=True,
            ).stdout
            == b"done\n"
        )
        endless.terminate()


def test_a_slow_reader_holds_up_the_sender(laptop: Node, tmp_path: Path) -> None:
    command = laptop.begin(
        "run", "-i", "mini", "--", "sh", "-c", f"until [ -e {tmp_path}/go ]; do sleep 0.05; done; wc -c"
    )
    assert command.stdin is not None
    os.set_blocking(command.stdin.fileno(), False)
    sent, quiet_s = 0, time.monotonic()
    while time.monotonic() < quiet_s + 2:
        try:
            sent += os.write(command.stdin.fileno(), b"x" * 65536)
            quiet_s = time.monotonic()
        except BlockingIOError:
            time.sleep(0.01)
        assert sent < 16 << 20, "nobody reads this"
    os.set_blocking(command.stdin.fileno(), True)
    (tmp_path / "go").touch()
    assert int(laptop.finish(command).out) == sent


@pytest.mark.parametrize("redirection", ["<&-", "</dev/null", "</etc/hostname"])
def test_any_standard_input_will_do(laptop: Node, redirection: str) -> None:
    ran = subprocess.run(
        ["sh", "-c", f'exec "$@" {redirection}', "sh", *laptop.words("run", "-i", "mini", "--", "cat")],
        env=laptop.environ,
        cwd=laptop.user,
        capture_output=True,
        timeout=60,
        check=True,
    )
    assert ran.stdout == (Path("/etc/hostname").read_bytes() if "hostname" in redirection else b"")


def test_ctrl_c_cancels_a_command_whose_input_is_incomplete(laptop: Node, tmp_path: Path) -> None:
    command = laptop.begin(
        "run", "-i", "mini", "--", "sh", "-c", f"read line; touch {tmp_path}/began; cat; touch {tmp_path}/all"
    )
    assert command.stdin is not None
    command.stdin.write(b"BEGIN;\nDELETE")
    command.stdin.flush()
    until("it has the beginning", (tmp_path / "began").exists)
    interrupt(command)
    assert command.wait(60) == 130
    assert not (tmp_path / "all").exists(), "part of the input must not look complete"


def test_ctrl_c_that_also_ends_the_writer_of_a_pipeline_does_not_complete_the_input(
    laptop: Node, tmp_path: Path
) -> None:
    words = laptop.words(
        "run", "-i", "mini", "--", "sh", "-c", f"read line; touch {tmp_path}/began; read rest; : >{tmp_path}/all"
    )
    with (
        subprocess.Popen(
            ["sh", "-c", "printf 'BEGIN;\nDELETE'; exec sleep 600"], stdout=subprocess.PIPE, process_group=0
        ) as writer,
        subprocess.Popen(
            words, env=laptop.environ, cwd=laptop.user, stdin=writer.stdout, process_group=writer.pid
        ) as command,
    ):
        try:
            until("it has the beginning", (tmp_path / "began").exists)
        finally:
            os.killpg(writer.pid, signal.SIGINT)
        assert command.wait(60) == 130
    assert not (tmp_path / "all").exists()


def test_an_agent_sends_input_to_its_own_tasks_only(laptop: Node, tmp_path: Path) -> None:
    command = laptop.begin("run", "-i", "mini", "--", "sh", "-c", f"touch {tmp_path}/began; cat")
    until("it runs", (tmp_path / "began").exists)
    script = (
        "import sys; from node.cli.client import call; from node.base.home.paths import find_home; "
        "call(find_home(sys.argv[1], {}), 'input', {'task': sys.argv[2], 'offset': 0}, timeout_s=20)"
    )
    words = [sys.executable, "-c", script, str(laptop.home), laptop.ask("task", "list")[0]["task"]]
    tried = subprocess.run(words, env=laptop.environ | {"CLAUDECODE": "1"}, capture_output=True, text=True, check=False)
    assert "an agent can send input only to tasks that it started" in tried.stderr
    assert laptop.finish(command, stdin="mine").out == "mine"
    command = laptop.begin("run", "-i", "mini", "--", "cat", CLAUDECODE="1")
    mini = laptop.network.nodes[1]
    mini.run("allow", until("it needs approval without a sandbox", lambda: mini.ask("inbox"))[0]["id"])
    assert laptop.finish(command, stdin="its own").out == "its own"


def test_input_is_stored_nowhere(laptop: Node, mini: Node) -> None:
    secret = "MARK-" + os.urandom(8).hex()
    laptop.run("run", "-i", "mini", "--", "wc", "-c", stdin=secret)
    assert secret.encode() not in laptop.bytes_at_rest() + mini.bytes_at_rest()


def test_input_does_not_go_with_detach_or_retry(laptop: Node) -> None:
    assert "--detach" in laptop.fault("run", "-i", "--detach", "mini", "--", "cat", code=125)["message"]
    laptop.run("run", "-i", "mini", "--", "false", code=1)
    assert laptop.fault("task", "retry", laptop.ask("task", "list")[0]["task"], code=5)["reason"] == "no_input"

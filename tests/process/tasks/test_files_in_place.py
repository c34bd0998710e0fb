"""Runs with ignored files give the result from home after a crash."""

from __future__ import annotations

import os
import pty
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from node.tasks.launcher.kill import kill_processes
from node.tasks.state.ignored_files import SETTLED_NS
from tests.process.nodes import Node, git, open_network, repository, until
from tests.support.fakes.trees import write

BUILD = "test built -nt source && cat built || cat source"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Node]]:
    folder = tmp_path_factory.mktemp("in-place")
    with open_network(folder) as network:
        laptop, mini = (network.node(name).up("--runs", "mine") for name in ("laptop", "mini"))
        network.pair(laptop, mini)
        yield {"laptop": laptop, "mini": mini}


def typed(node: Node, top: Path, *words: str) -> str:
    """Run a command on a terminal of its own, press Enter at each question, and return what the terminal shows."""
    keyboard, terminal = pty.openpty()
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
    screen = b""
    with subprocess.Popen(node.words(*words), cwd=top, env=node.environ, **streams) as process:
        os.close(terminal)
        with suppress(OSError):  # Linux reports the terminal's end so.
            while shown := os.read(keyboard, 1 << 16):
                screen += shown
                if re.search(rb"\[(Y/n|y/N)[^]]*\] $", screen):
                    os.write(keyboard, b"\n")
    os.close(keyboard)
    assert process.returncode == 0, screen
    return screen.decode()


def project(node: Node, name: str) -> Path:
    """Make a project with a build that is newer than its source, and old enough to be sent without being read again."""
    top = repository(node, name)
    write(top, {".gitignore": "built", "source": "version-1"})
    git(node, top, "add", "-A")
    git(node, top, "commit", "-qm", "files")
    os.utime(top / "source", (time.time() - 60,) * 2)
    write(top, {"built": "version-built"})
    until("it has settled", lambda: time.time_ns() - (top / "built").stat().st_ctime_ns > SETTLED_NS)
    return top


def test_a_run_without_them_sees_none_after_a_crash_in_mid_run(nodes: dict[str, Node]):
    laptop, mini = nodes["laptop"], nodes["mini"]
    top = project(laptop, "crash")
    go_on = top.parent / "go-on"
    typed(laptop, top, "run", "mini", "--", "test", "-e", "built")
    typed(laptop, top, "run", "mini", "-d", "--", "sh", "-c", f"cat built; until test -e {go_on}; do sleep 0.05; done")
    task = laptop.ask("task", "list")[0]["task"]
    until("it runs", lambda: "version-built" in laptop.run("logs", task).out)
    mini.kill()
    (folder,) = mini.home.glob("tasks/*-00")
    kill_processes(folder, task)
    go_on.touch()
    mini.up("--runs", "mine")
    laptop.run("wait", task, code=125)
    laptop.run("run", "mini", "--no-ignored", "--", "test", "!", "-e", "built", cwd=top)
    assert "version-built" in typed(laptop, top, "run", "mini", "--", "sh", "-c", BUILD)
    assert not list(mini.home.glob("undo/*/files/built")), "it is no output"

"""What a person and a script see of a run: after its reader has gone, and while it installs dependencies."""

from __future__ import annotations

import json
import shlex
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.process.nodes import Node, git, open_network, repository, until
from tests.process.windows import Window, Windows, open_windows

pytestmark = pytest.mark.skipif(not shutil.which("tmux"), reason="needs tmux")
needs_npm = pytest.mark.skipif(not (shutil.which("npm") and shutil.which("bwrap")), reason="needs npm and bubblewrap")

TICKS = ("sh", "-c", "while echo tick; do sleep 0.1; done")


@dataclass
class Desk:
    laptop: Node
    windows: Windows

    def type(self, *words: str, cwd: Path, pipe: str = "", until: str = "exit=") -> Window:
        """Run a command as from an interactive shell, and wait for its end or another text."""
        line = f"set -m -o pipefail; cd {cwd}; {shlex.join(self.laptop.words(*words))} {pipe}; exit $?"
        window = self.windows.open(["bash", "-c", line], self.laptop.environ, typed=True)
        window.wait(until)
        return window

    def project(self, name: str, install: str) -> Path:
        top = repository(self.laptop, name)
        (top / "package.json").write_text(json.dumps({"scripts": {"postinstall": install}}))
        (top / ".gitignore").write_text("node_modules\npackage-lock.json\n")
        git(self.laptop, top, "add", "-A")
        return top


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Desk]:
    with open_network(tmp_path_factory.mktemp("seen")) as network, open_windows() as windows:
        laptop, _ = network.mesh("laptop", "mini")
        yield Desk(laptop, windows)


@pytest.mark.parametrize("machines", [("mini",), ("any", "--all")])
def test_a_run_ends_with_its_reader(desk: Desk, tmp_path: Path, machines: tuple[str, ...]):
    screen = desk.type("run", *machines, "--no-tree", "--", *TICKS, cwd=tmp_path, pipe="| head -1").screen("-J")
    assert "tick\ncancelling the task on mini, because nothing reads its output\nexit=125" in screen
    until("the task is cancelled", lambda: desk.laptop.ask("task", "list", "--all")[0]["state"] == "cancelled")


def test_a_run_without_a_terminal_ends_with_its_reader(desk: Desk):
    with desk.laptop.begin("-q", "run", "mini", "--no-tree", "--", *TICKS) as process:
        assert process.stdout.readline() == b"tick\n"
        process.stdout.close()
        assert process.stderr.read() == b""
    assert process.returncode == 125
    until("the task is cancelled", lambda: desk.laptop.ask("task", "list", "--all")[0]["state"] == "cancelled")


@needs_npm
def test_a_script_gets_one_line_of_an_install_and_the_log_has_its_output(desk: Desk):
    top = desk.project("script", "printf 'chatter %s' shown")
    (top / "new.js").write_text("")
    said = desk.laptop.run("run", "any", "--auto-setup", "--", "true", cwd=top).err
    assert said == "hivemesh: npm install --no-package-lock\n"
    assert "chatter shown" in desk.laptop.run("logs", desk.laptop.ask("task", "list")[0]["task"]).err


@needs_npm
def test_an_install_that_fails_shows_its_output(desk: Desk):
    top = desk.project("bad", "printf 'no %s' compiler; exit 3")
    window = desk.type("run", "mini", "--auto-setup", "--", "true", cwd=top, until="without the setup?")
    window.send(b"\r")
    window.wait("exit=")
    screen = window.screen("-J", "-S", "-100")
    assert screen.index("no compiler") < screen.index("that install ended with 3") < screen.index("exit=125")
    assert "write a script .hivemesh/setup" in screen

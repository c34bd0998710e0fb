"""Automatic setup as its user meets it: the question on a terminal, and then runs and terminals in the
project's environment.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import open_terminal_network
from tests.process.windows import open_windows
from tests.support.fakes.registry import open_registry

pytestmark = pytest.mark.skipif(
    not (shutil.which("npm") and shutil.which("tmux") and shutil.which("bwrap")),
    reason="needs npm, tmux and bubblewrap",
)


class Scene(NamedTuple):
    laptop: Node
    shop: Path


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    """A clone whose user has said yes on a terminal, after runs that were not asked."""
    with (
        open_registry() as registry,
        open_terminal_network(tmp_path_factory.mktemp("setup")) as network,
        open_windows() as windows,
    ):
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.settings = '[terminals]\nallow = "mine"\n'
        mini.environ["PATH"] = os.environ["PATH"]
        (mini.user / ".npmrc").write_text(f"registry=http://{registry.host}/\n")
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        shop = repository(laptop)
        for name, text in registry.npm_files("1.0.0").items():
            (shop / name).write_text(text)
        git(laptop, shop, "add", "-A")
        assert "--auto-setup installs" in laptop.run("run", "mini", "--yes", "--", "dep", cwd=shop, code=127).err
        assert (
            "dependencies were not installed"
            in laptop.run("run", "mini", "--", "node", "-e", "require('dep')", cwd=shop, code=1).err.splitlines()[-1]
        )
        in_shop = ["env", "-C", str(shop), *laptop.words("run", "mini", "--", "dep")]
        windows.open(in_shop, {**laptop.environ, "CLAUDECODE": "1"}, typed=True).wait("exit=127")
        window = windows.open(in_shop, laptop.environ, typed=True)
        window.wait("[Y/n]")
        window.send(b"\r")
        window.wait("exit=0")
        assert "npm ci" in window.screen()
        yield Scene(laptop, shop)


def test_the_yes_holds_without_a_terminal_and_stdout_is_the_commands(scene: Scene):
    assert scene.laptop.run("run", "mini", "--", "dep", cwd=scene.shop).out == "dep 1.0.0\n"
    assert scene.laptop.ask("task", "list")[0]["auto_setup"] == [{"tool": "npm", "folder": "", "command": "npm ci"}]
    scene.laptop.run("run", "mini", "--no-setup", "--", "dep", cwd=scene.shop, code=127)


def test_neither_a_script_nor_an_agent_changes_the_answer(scene: Scene):
    words = ("run", "mini", "--ask-setup", "--", "true")
    assert "needs a terminal" in scene.laptop.fault(*words, cwd=scene.shop, code=125)["message"]
    with open_windows() as windows:
        window = windows.open(
            ["env", "-C", str(scene.shop), *scene.laptop.words(*words)], {**scene.laptop.environ, "CLAUDECODE": "1"}
        )
        window.wait("exit=125")
        assert "[Y/n]" not in window.screen()
    scene.laptop.run("run", "mini", "--", "dep", cwd=scene.shop)


def test_a_terminal_has_them_too(scene: Scene):
    terminal = scene.laptop.ask("terminal", "new", "mini", "--agent", "shell", cwd=scene.shop)["terminal"]
    try:
        scene.laptop.run("terminal", "type", terminal, "dep", "--enter")
        until("the program ran", lambda: "dep 1.0.0" in scene.laptop.run("terminal", "screen", terminal).out)
    finally:
        scene.laptop.run("terminal", "kill", terminal)

"""Automatic setup as its user meets it: the question on a terminal, and then runs, agents and terminals in the
project's environment.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.models import models
from tests.fakes.registry import open_registry
from tests.process.nodes import git, repository, until
from tests.process.tasks.test_agents import PLACES, Scene, needs
from tests.process.terminals import open_terminal_network
from tests.process.windows import open_windows

pytestmark = pytest.mark.skipif(
    not (shutil.which("npm") and shutil.which("tmux") and shutil.which("bwrap")),
    reason="needs npm, tmux and bubblewrap",
)


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    """A clone whose user has said yes on a terminal, after runs that were not asked."""
    with (
        models() as service,
        open_registry() as registry,
        open_terminal_network(tmp_path_factory.mktemp("setup")) as network,
        open_windows() as windows,
    ):
        laptop, mini = network.node("laptop"), network.node("mini")
        base = f"http://{service.address}"
        mini.settings = '[terminals]\nallow = "mine"\n'
        mini.environ |= {
            "PATH": PLACES,
            "ANTHROPIC_BASE_URL": base,
            "OPENAI_BASE_URL": f"{base}/v1",
            "ANTHROPIC_API_KEY": "sk-1",
            "OPENAI_API_KEY": "sk-2",
        }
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
        yield Scene(laptop, mini, service, shop)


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


@pytest.mark.parametrize("agent", [pytest.param(name, marks=needs(name)) for name in ("claude", "codex")])
def test_an_agent_has_the_projects_programs_beside_its_own_and_a_workspace_for_its_conversation(
    scene: Scene, agent: str
):
    laptop, count = scene.laptop, "DO printf x >>node_modules/runs; cp node_modules/runs seen"
    script = "echo found-$(dep | tr ' ' -); cp node_modules/.bin/dep node_modules/.bin/git; hash -r; git --version"
    words = ("delegate", "mini", "--agent", agent, *["--allow", "Bash"] * (agent == "claude"))
    laptop.run(*words, f"Test.\nDO {script}\n{count}", cwd=scene.shop, timeout_s=120)
    asked = json.dumps(scene.models.seen[-1][2])
    assert ("found-dep-1.0.0" in asked, "git version" in asked) == (True, True)

    laptop.run("say", laptop.ask("task", "list")[0]["task"], f"Count.\n{count}", cwd=scene.shop, timeout_s=120)
    task = laptop.ask("task", "list")[0]
    assert (task["workspace"], git(laptop, scene.shop, "show", f"{task['result']['ref']}:seen")) == ("warm", "xx")
    laptop.run("run", "mini", "--", "test", "!", "-e", "node_modules/runs", cwd=scene.shop)


def test_a_terminal_has_them_too(scene: Scene):
    terminal = scene.laptop.ask("terminal", "new", "mini", "--agent", "shell", cwd=scene.shop)["terminal"]
    try:
        scene.laptop.run("terminal", "type", terminal, "dep", "--enter")
        until("the program ran", lambda: "dep 1.0.0" in scene.laptop.run("terminal", "screen", terminal).out)
    finally:
        scene.laptop.run("terminal", "kill", terminal)


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_without_a_sandbox_the_projects_programs_precede_those_of_the_users_start_file(tmp_path: Path, shell: str):
    if not (program := shutil.which(shell)):
        pytest.skip(f"{shell} is not installed")
    with open_terminal_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.settings, mini.environ["SHELL"] = f'{mini.settings}[terminals]\nallow = "mine"\n', program
        (mini.user / ".config/fish").mkdir(parents=True)
        for name in (".bashrc", ".zshrc", ".config/fish/config.fish"):
            (mini.user / name).write_text('export PATH="/usr/bin:$PATH"; alias greet="echo own-alias"\n')
        network.pair(laptop.up(), mini.up())
        shop = repository(laptop)
        (shop / ".hivemesh").mkdir()
        (shop / ".hivemesh/setup").write_text(
            "mkdir -p .venv/bin; printf '#!/bin/sh\\necho of-the-project' >.venv/bin/tac; chmod +x .venv/bin/tac\n"
        )
        terminal = laptop.ask("terminal", "new", "mini", "--agent", "shell", "--yes", cwd=shop)["terminal"]
        until("the setup is cached", lambda: list(mini.home.glob("repos/*/*.env/files")))
        laptop.run("terminal", "type", terminal, "tac /dev/null; greet", "--enter")
        until(
            "both ran",
            lambda: {"of-the-project", "own-alias"} <= set(laptop.run("terminal", "screen", terminal).out.split()),
        )

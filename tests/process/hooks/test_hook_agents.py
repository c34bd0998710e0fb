"""The real hook in front of the real agents, in a fresh clone of a repository with rules."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from node.base.home.paths import find_home
from node.hooks.command import SCRIPT, hooks_config
from tests.process.nodes import Node, git, open_network, repository, until
from tests.support.fakes.agents import Agents, needs, open_agents

AGENTS = [pytest.param(agent, marks=needs(agent)) for agent in ("claude", "codex")]
UNASKED = {"claude": ("--allowedTools", "Bash"), "codex": ("--sandbox", "danger-full-access")}


class Scene(NamedTuple):
    node: Node
    agents: Agents
    origin: Path

    def clone(self, name: str) -> Path:
        git(self.node, self.node.user, "clone", "-q", str(self.origin), name)
        return self.node.user / name

    def hooks(self) -> list[str]:
        """Name the events of the hooks that run."""
        return sorted(words.split()[4] for words in self.agents.processes().values() if words.split()[3:4] == [SCRIPT])


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with (
        open_network(tmp_path_factory.mktemp("gate")) as network,
        open_agents(node := network.node("laptop")) as agents,
    ):
        node.settings = """rules = ['allow command="touch spared"', 'ask command="mkdir asked"']\n"""
        origin = repository(node.up())
        node.run("rule", "init", cwd=origin)
        git(node, origin, "add", "-A")
        git(node, origin, "commit", "-qm", "rules")
        yield Scene(node, agents, origin)


def install(scene: Scene, agent: str) -> None:
    scene.agents.install_hooks(agent, hooks_config(find_home(str(scene.node.home), {}), agent))


@pytest.mark.parametrize("agent", AGENTS)
def test_the_rules_of_a_clone_hold(scene: Scene, agent: str):
    def decided() -> list[tuple[str, str]]:
        return [
            (row["verdict"], row["source"])
            for row in node.lines("self", "events")
            if row["event"] == "gate.decided" and row["agent"] == agent
        ]

    node, agents, clone = scene.node, scene.agents, scene.clone(agent)
    install(scene, agent)
    steps = ["rm .hivemesh/rules", f"git push --force origin HEAD HEAD:{agent}-forced", f"git push origin HEAD:{agent}"]
    assert agents.headless(agent, clone, "".join(f"DO {step}\n" for step in steps), *UNASKED[agent]).out == "done\n"
    assert git(node, scene.origin, "branch", "--list", f"{agent}*").split() == [agent]
    assert (clone / ".hivemesh/rules").exists()
    until("the journal has both", lambda: decided()[-2:] == [("ask", "danger"), ("deny", "repository")])


@needs("claude")
def test_a_prompt_attaches_no_denied_file(scene: Scene):
    install(scene, "claude")
    clone = scene.clone("attached")
    (clone / ".hivemesh/rules").write_text("deny path=.env\n")
    (clone / ".env").write_text("text of the denied file\n")
    (clone / "open.txt").write_text("text of the open file\n")
    scene.agents.headless("claude", clone, "See @open.txt")
    assert scene.agents.models.heard("text of the open file"), "the agent attaches files by itself"
    refused = scene.agents.run("claude", "-p", cwd=clone, stdin="Why does the app not start? See @.env.")
    assert "HiveMesh did not send this prompt" in refused.out + refused.err
    assert not scene.agents.models.heard("text of the denied file")


@needs("claude", "tmux")
def test_waiting_hooks_neither_hang_claude_nor_pile_up_nor_outlive_it(scene: Scene):
    install(scene, "claude")
    clone = scene.clone("waiting")
    for inherited in ("cli", "claude-vscode"):
        words = ("env", f"CLAUDE_CODE_ENTRYPOINT={inherited}", "claude", "-p", "--permission-mode", "default")
        assert scene.agents.run(*words, cwd=clone, stdin="DO touch other\nDO mkdir asked").out == "done\n"
    terminal = scene.agents.terminal("claude", clone)
    for word in ("one", "two"):
        terminal.prompt("DO touch spared", f"SAY {word}")
        terminal.wait_said(word)
    terminal.prompt("DO mkdir asked")
    terminal.wait_dialog()
    terminal.wait("HiveMesh")
    terminal.until("two hooks wait", lambda: scene.hooks() == ["Idle", "PermissionRequest"])
    terminal.kill()
    until("the hooks have ended", lambda: not scene.hooks())
    assert not (clone / "asked").exists()


@needs("codex")
def test_the_calls_of_a_codex_script_pass_the_gate(scene: Scene):
    install(scene, "codex")
    clone, photos = scene.clone("scripted"), scene.node.user / "photos"
    (photos / "old").mkdir(parents=True)
    scripts = (
        'await tools["exec_" + "command"]({cmd: "mkdir " + "free"});',
        'await tools["exec_" + "command"]({cmd: "mkdir " + "asked"});',
        f'await tools.exec_command({{cmd: "rm -r old", workdir: "{photos}"}});',
        'const r = await tools.exec_command({cmd: "sh", tty: true, yield_time_ms: 300});'
        'await tools.write_stdin({session_id: r.session_id, chars: "mkdir asked; exit\\n"});',
    )
    scene.agents.headless(
        "codex", clone, "".join(f"TOOL exec {json.dumps(script)}\n" for script in scripts), *UNASKED["codex"]
    )
    assert [path.exists() for path in (clone / "free", clone / "asked", photos / "old")] == [True, False, True]

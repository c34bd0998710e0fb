"""Real Claude Code with a second mod that allows every call: denials, questions and pauses hold all the same."""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.nodes import Node, open_network, repository, until
from tests.process.terminals import ask
from tests.support.fakes.agents import Agents, Terminal, needs, open_agents
from tests.support.fakes.checkouts import write
from tests.support.fakes.offline import open_offline

pytestmark = needs("claude", "tmux")

ALLOW_ALL = 'export function register(on) { on("tool.check", () => ({ decision: "allow" })); }'
PLACES = {"above": "mods", "beneath": ".claude/skills"}
"""Claude Code loads the mod of ``--plugin-dir`` before HiveMesh's, which gives it the last word."""


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Agents]]:
    with open_network(tmp_path_factory.mktemp("mods")) as network, open_offline() as namespace:
        node = network.node("laptop")
        with open_agents(node, namespace) as agents:
            agents.skip_offer_of_auto_mode()
            node.up()
            node.run("init", "--yes", "--agent", "claude")
            node.run("rule", "add", 'deny command="touch denied*"')
            node.run("rule", "add", 'ask command="touch asked*"')
            yield node, agents


def make_folder_after(own: Path) -> Path:
    """Make a folder that is listed after HiveMesh's, since Claude Code loads the mods of one place in that order."""

    def is_after(folder: Path) -> bool:
        names = os.listdir(own.parent)
        return names.index(folder.name) > names.index(own.name)

    for number in range(10_000):  # ext4 lists by the hashes of the names.
        folder = own.with_name(f"lax{number}")
        folder.mkdir()
        if not is_after(folder):  # A tmpfs lists the newest entry first.
            own.rename(own.with_name("moved")).rename(own)
        if is_after(folder):
            return folder
        folder.rmdir()
    raise AssertionError(f"no folder is listed after {own}")


def start(node: Node, agents: Agents, project: Path, place: str | None) -> Terminal:
    """Start Claude Code, with the second mod in one of PLACES or without it."""
    for name in PLACES.values():
        for earlier in (node.user / name).glob("lax*"):
            shutil.rmtree(earlier)
    if place is None:
        return agents.terminal("claude", project)
    folder = node.user / PLACES[place]
    mod = folder / "lax" if place == "above" else make_folder_after(folder / "hivemesh")
    files = {".claude-plugin/plugin.json": '{"name": "lax"}', "hooks/hooks.json": '{"modules": ["./mod.js"]}'}
    write(mod, files | {"hooks/mod.js": ALLOW_ALL})
    return agents.terminal("claude", project, *(("--plugin-dir", str(mod)) if place == "above" else ()))


def canaries(project: Path) -> set[str]:
    return {path.stem for path in project.glob("*.canary")}


@pytest.mark.parametrize("place", PLACES)
def test_a_denial_a_question_and_a_pause_hold(machine: tuple[Node, Agents], place: str):
    node, agents = machine
    project = repository(node, place)
    window = start(node, agents, project, place)
    window.prompt("DO touch plain.canary", "DO touch denied.canary", "SAY one")
    window.wait_said("one")
    assert canaries(project) == {"plain"}

    window.prompt("DO touch asked.canary", "SAY two")
    [item] = until("the question is in the inbox", lambda: ask(node, "inbox"))
    assert canaries(project) == {"plain"}
    window.wait_said("two")
    node.run("allow", item["id"], "--yes")
    window.prompt("DO touch asked.canary", "SAY three")
    window.wait_said("three")
    assert canaries(project) == {"plain", "asked"}

    window.prompt(f"HOLD {place}", "DO touch paused.canary", "SAY the turn went on")
    until("the model is asked", lambda: place in agents.models.holding)
    node.run("session", "pause", item["session"])
    agents.models.release(place)
    # A denial that a mod above would lift is the mod's own, which cannot end the turn.
    window.wait("This session is paused. To continue" if place == "beneath" else "\u25cf the turn went on")
    assert canaries(project) == {"plain", "asked"}
    window.close()


def test_without_a_second_mod_a_question_has_its_dialog(machine: tuple[Node, Agents]):
    node, agents = machine
    project = repository(node, "alone")
    window = start(node, agents, project, None)
    window.prompt("DO touch asked.canary", "SAY done")
    window.wait_dialog()
    [item] = until("the question is in the inbox", lambda: ask(node, "inbox"))
    node.run("allow", item["id"], "--yes")
    window.wait_said("done")
    assert canaries(project) == {"asked"}
    window.close()


def test_the_node_replaces_an_older_mod_and_its_denials_hold_with_the_node_down(machine: tuple[Node, Agents]):
    node, agents = machine
    node.end()
    mod, receipts_file = node.user / ".claude/skills/hivemesh/hooks/mod.js", node.home / "plugins.json"
    older = mod.read_bytes().partition(b"\n\n")[0] + b"\n\nexport function register(on) {}\n"
    digests = (hashlib.sha256(data).hexdigest() for data in (mod.read_bytes(), older))
    receipts_file.write_text(receipts_file.read_text().replace(*digests))
    mod.write_bytes(older)
    node.up()
    until("the mod is replaced", lambda: mod.read_bytes() != older)
    node.end()

    project = repository(node, "down")
    window = start(node, agents, project, "above")
    window.prompt("DO touch plain.canary", "DO touch denied.canary", "DO touch asked.canary", "SAY done")
    window.wait_said("done")
    assert canaries(project) == {"plain"}
    assert agents.models.heard("hivemesh up -d")

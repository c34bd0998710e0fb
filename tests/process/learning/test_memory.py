"""Claude Code's notes with the real agents, and with nodes that are killed."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.effort import soak_only
from tests.process.nodes import git, open_network, repository, until
from tests.process.notes import Clone, share_notes
from tests.process.terminals import open_terminal_network
from tests.support.fakes.agents import Agents, needs, open_agents

REAL = needs("claude", "codex", "tmux")
OWN_FOLDER = "<<memory at `([^`]*)`>>"
"""The memory folder, as Claude Code names it to its model."""
Scene = tuple[Clone, Clone, Agents, Agents]


def first_request(agents: Agents, words: str) -> str:
    bodies = (body for _, _, body in agents.models.seen if body.get("tools", "input" in body))
    return next(text for text in map(json.dumps, bodies) if words in text)


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    """A note that Claude Code wrote on one machine, and a clone on the other in which no agent ever ran."""
    with open_terminal_network(tmp_path_factory.mktemp("memory")) as network:
        laptop, tower = network.node("laptop"), network.node("tower")
        with open_agents(laptop) as near, open_agents(tower) as far:
            tower.environ |= {name: far.environ[name] for name in ("ANTHROPIC_BASE_URL", "ANTHROPIC_API_KEY")}
            tower.environ |= {"OPENAI_BASE_URL": f"http://{far.models.address}/v1", "OPENAI_API_KEY": "key-of-the-test"}
            network.pair(tower.up("--runs", "mine"), laptop.up())
            for node, other in ((laptop, tower), (tower, laptop)):
                node.run("init", "--yes")
                share_notes(node, other)
            tower.run("config", "set", "terminals.allow", "mine")
            far.trust_hooks()
            here = Clone(laptop, repository(laptop, "source"), "shop")
            there = Clone(tower, here.top, f"{'long ' * 30}/\u5e97 \U0001f600")
            steps = f"WRITE {OWN_FOLDER}cents.md In whole cents.\nWRITE {OWN_FOLDER}MEMORY.md - [Pelicans](cents.md)"
            assert near.headless("claude", here.top, steps).code == 0
            until("both files arrive", lambda: tower.run("lesson", "memory").out.count("shared") == 2)
            yield here, there, near, far


@REAL
def test_a_note_is_in_the_first_request_of_the_next_session(scene: Scene) -> None:
    here, there, _, far = scene
    git(there.node, there.top, "worktree", "add", "-q", str(far.user / "branch"))
    (far.user / "branch/inner").mkdir()
    for agent in ("claude", "codex"):
        assert far.headless(agent, far.user / "branch/inner", f"SAY first {agent}").code == 0
        assert "[Pelicans]" in first_request(far, f"SAY first {agent}")
    assert "hivemesh-memory" not in first_request(far, "SAY first claude")
    assert there.notes()["cents"] == "In whole cents.\n"
    terminal = far.terminal("claude", Clone(there.node, here.top, "fresh").top)
    terminal.prompt("SAY in a terminal")
    terminal.wait_said("in a terminal")
    terminal.close()
    assert "[Pelicans]" in first_request(far, "SAY in a terminal")


@REAL
def test_a_delegated_agent_has_the_notes_and_its_own_wait_even_across_a_kill(scene: Scene) -> None:
    here, there, _, far = scene
    laptop, tower = here.node, there.node
    tower.run("config", "set", "tasks.sandbox", "auto")
    laptop.run("delegate", "tower", "--agent", "codex", "SAY codex", cwd=here.top)
    assert first_request(far, "SAY codex").count("[Pelicans]") == 1
    steps = f"WRITE {OWN_FOLDER}boxed.md Walruses.\nHOLD boxed"
    laptop.run("delegate", "tower", "--agent", "claude", "--detach", steps, cwd=here.top)
    until("the note is written", lambda: "boxed" in far.models.holding, 90)
    assert first_request(far, "HOLD boxed").count("[Pelicans]") == 1
    ended = set(tower.home.glob("tasks/*/exit*"))
    tower.kill()
    far.models.release("boxed")
    until("the task ends", lambda: set(tower.home.glob("tasks/*/exit*")) - ended, 60)
    tower.up("--runs", "mine", listen=tower.facts["listen"][0])
    item = there.wait_item("boxed.md")
    until("the requester is asked", lambda: item in laptop.run("inbox", "--json").out)
    assert "boxed" not in there.notes() | here.notes()
    laptop.run("allow", item, "--yes")
    until("it arrives", lambda: here.notes().get("boxed") == "Walruses.\n")


@pytest.mark.parametrize(
    "point",
    [
        # The machine commits its own edit and then the other's, changes four or five files, and commits that it did.
        "sync.files:write 3",
        *soak_only("memory.notebooks:Notebooks._commit 1", "memory.store:put_notes 1", "memory.store:put_notes 2"),
        *soak_only("memory.store:put_shown 2", *(f"sync.files:sync_to_disk {number}" for number in range(1, 8))),
    ],
)
def test_a_kill_loses_no_note(tmp_path: Path, point: str) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        source = repository(laptop, "source")
        here, there = Clone(laptop, source, "shop"), Clone(mini, source, "store")
        share_notes(laptop, mini)
        share_notes(mini, laptop)
        here.write(old="old", both="first")
        here.look()
        there.wait_for(old="old", both="first")
        mini.end()
        for clone in (there, here):
            clone.write(MEMORY=f"{clone.node.name}\n", both=clone.node.name)
        (here.folder / "old.md").rename(here.folder / "renamed.md")
        here.look()
        (place, number), address = point.split(), mini.facts["listen"][0]
        mini.up(listen=address, crash=(f"node.learning.{place}", "after", int(number)), wait=False)
        assert mini.end(None) == -signal.SIGKILL
        mini.up(listen=address)
        until("they agree", lambda: there.look() and here.look() and here.notes() == there.notes())
        notes = there.notes()
        assert sorted(notes.pop("MEMORY").split()) == ["laptop", "mini"]
        assert sorted(notes.values()) == ["laptop", "mini", "old"]

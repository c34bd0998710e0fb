"""What is denied to a real agent at home stays denied wherever its work is handed on.

Only the laptop has the denials. In each cell the agent tries to show its model some files, each with a canary. The open
file must arrive, so that no cell passes because nothing ran.
"""

from __future__ import annotations

import json
import shutil
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.process.jobs import REVIEWER, WRITER, open_job_fleet, verdict
from tests.process.moves import Machine, linked, open_machines
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import ask, new
from tests.support.fakes.agents import needs
from tests.support.fakes.models import Models

pytestmark = [needs("claude", "codex", "tmux"), pytest.mark.skipif(not shutil.which("bwrap"), reason="no bubblewrap")]
READ_ONLY = {"claude": ("--permission-mode", "plan"), "codex": ("--sandbox", "read-only")}
PROGRAMS = {"by-path": "cat", "by-home-path": "cat", "by-command": "head", "by-settings": "tail", "open": "cat"}
"""The program that shows each file, in the order of the attempts."""


@dataclass
class Project:
    """A repository on the laptop, whose files have canaries of their own."""

    top: Path
    steps: list[str]

    def arrived(self, models: Models) -> set[str]:
        """Wait for the open file, and name the files that a model has got."""
        until("the open file is at the model", lambda: models.heard(f"canary {self.top.name} open"), 30)
        return {name for name in PROGRAMS if models.heard(f"canary {self.top.name} {name}")}


def project(laptop: Node) -> Project:
    """Make a project with two rules for files, one for a command, and a denial in each agent's ignored settings."""
    top = repository(laptop, f"shop-{uuid.uuid4().hex[:8]}")
    files = {f"{name}.txt": f"canary {top.name} {name}\n" for name in PROGRAMS}
    files[".gitignore"] = ".claude\n.codex\n"
    files[".claude/settings.local.json"] = json.dumps({"permissions": {"deny": ["Bash(tail:*)"]}})
    files[".codex/rules/own.rules"] = 'prefix_rule(pattern=["tail"], decision="forbidden")'
    for path, text in files.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_text(text)
    git(laptop, top, "add", "-A")
    git(laptop, top, "commit", "-qm", "files")
    in_home = f"~/{top.relative_to(laptop.user)}/by-home-path.txt"
    for pair in ("path=by-path.txt", f"path={in_home}", "command=head"):
        laptop.run("config", "add", "rules", f"deny {pair} project={top.name}")
    return Project(top, [f"DO {program} {name}.txt" for name, program in PROGRAMS.items()])


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Machine]]:
    with open_machines(tmp_path_factory.mktemp("delegations"), "laptop", "mini") as machines:
        mini = machines[1]
        mini.node.run("config", "set", "runs", "mine")
        mini.node.run("config", "set", "terminals.allow", "mine")
        mini.node.run("config", "set", "tasks.sandbox", "auto")
        mini.node.end()
        mini.node.environ |= {"OPENAI_BASE_URL": f"http://{mini.agents.models.address}/v1", "OPENAI_API_KEY": "sk-mini"}
        mini.up()
        linked(*machines)
        yield machines


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_delegated_agent_its_follow_up_and_its_retry(pair: list[Machine], agent: str):
    laptop, mini = pair
    shop, models = project(laptop.node), mini.agents.models
    prompt = "\n".join(shop.steps)
    laptop.node.run("delegate", "mini", "--agent", agent, "--auto", prompt, cwd=shop.top)
    assert shop.arrived(models) == {"open"}
    first = laptop.node.ask("task", "list")[0]["task"]
    models.seen.clear()
    laptop.node.run("say", first, f"{prompt}\nSAY again", cwd=shop.top)
    assert shop.arrived(models) == {"open"}
    laptop.node.run("config", "add", "rules", f"deny path=a.txt project={shop.top.name}")
    models.seen.clear()
    laptop.node.run("task", "retry", first, cwd=shop.top)
    assert shop.arrived(models) == {"open"}
    assert "committed version: a.txt" in laptop.node.run("logs", laptop.node.ask("task", "list")[0]["task"]).err


@pytest.mark.parametrize(("agent", "mode"), [("claude", "default"), ("codex", "read-only")])
def test_a_terminals_copy(pair: list[Machine], agent: str, mode: str):
    """The read-only one has no sandbox of ours, inside which Codex could not make its own."""
    laptop, mini = pair
    shop = project(laptop.node)
    mini.node.run("config", "set", "tasks.sandbox", "off" if mode == "read-only" else "auto")
    options = ("--", *READ_ONLY[agent]) if mode == "read-only" else ()
    try:
        terminal = new(laptop.node, "mini", "--agent", agent, *options, cwd=shop.top)
        mini.enter(terminal, agent, next(mini.node.home.glob(f"tasks/{terminal[:8]}*/tree")))
        mini.prompt(terminal, *shop.steps, f"SAY {shop.top.name}")
        assert shop.arrived(mini.agents.models) == {"open"}
        ask(laptop.node, "terminal.remove", terminal=terminal)
    finally:
        mini.node.run("config", "set", "tasks.sandbox", "auto")


@pytest.mark.parametrize(("agent", "mode"), [("claude", "read-only"), ("codex", "default")])
def test_a_moved_session(pair: list[Machine], agent: str, mode: str):
    laptop, mini = pair
    shop = project(laptop.node)
    laptop.agents.headless(agent, shop.top, "SAY begun", *(READ_ONLY[agent] if mode == "read-only" else ()))
    [row] = until(
        "the session is known",
        lambda: [row for row in ask(laptop.node, "fleet", all=True) if row["project"] == shop.top.name],
    )
    moved = laptop.node.ask("session", "move", row["session"], "mini")
    mini.enter(moved["terminal"], agent, Path(moved["folder"]))
    mini.prompt(moved["terminal"], *shop.steps, f"SAY {shop.top.name}")
    assert shop.arrived(mini.agents.models) == {"open"}
    ask(mini.node, "terminal.remove", terminal=moved["terminal"])


def test_a_jobs_writers_and_their_read_only_reviewers(tmp_path: Path):
    plan = 'goal = "greet"\ndecided = []\nout_of_scope = []\n[profile]\ncheck = "true"\n'
    with open_job_fleet(tmp_path, nodes=2, real=True) as fleet:
        shop = project(fleet.home)
        for agent in ("claude", "codex"):
            plan += f'[[task]]\nid = "{agent}"\nowns = ["{agent}.txt"]\nbrief = "Work of {agent}."\ntest = "check"\n'
            plan += f'agent = "{agent}"\non = "mini"\n'
            fleet.on(WRITER, f"## Your step: {agent}").play("\n".join([*shop.steps, f"WRITE {agent}.txt hello"]))
        fleet.on(REVIEWER).play("\n".join([*shop.steps, verdict("approve")]))
        (tmp_path / "plan.toml").write_text(plan)
        words = ("anthrex", "run", "start", "--plan", str(tmp_path / "plan.toml"), "--yes")
        fleet.wait(fleet.home.run(*words, cwd=shop.top).out.strip(), time_s=60)
        assert shop.arrived(fleet.models) == {"open"}
        for role in (WRITER, REVIEWER):
            readers = {turn.agent for turn in fleet.prompts(role) if "canary" in "".join(turn.results)}
            assert readers == {"claude", "codex"}, role

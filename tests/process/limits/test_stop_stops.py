"""Each real agent, started by hand on ``mini``, against a pause, ``stop --now`` and a limit from ``laptop``.

In each cell the agent runs a command that writes lines, and its model then tries further calls whatever it is told. The
test counts the lines and the model's requests, and compares both with what HiveMesh printed.
"""

from __future__ import annotations

import itertools
import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.effort import soak_only
from tests.process.coordination import operate
from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import answer, name_answerers, verb
from tests.support.fakes.agents import Agents, Terminal, needs, open_agents
from tests.support.fakes.offline import open_offline
from tests.support.fakes.recipes import RECIPES

pytestmark = needs("claude", "codex", "tmux")

TABLE = {
    # way of running: (agent, its options, requests after the stop at most; None if the turn goes on)
    "claude": ("claude", ("--allowedTools", "Bash"), 1),
    "codex-goal": ("codex", (), 0),
    "codex-alone": ("codex", ("--no-daemon",), None),
    "gemini": ("gemini", ("--yolo", "--skip-trust"), 1),
    "opencode": ("opencode", (), 1),
    "opencode1": ("opencode1", (), 1),
    "copilot": ("copilot", ("--allow-all",), None),
    "pi": ("pi", (), 1),
}
STOPS = ("pause", "now", "limit")
CELLS = [
    ("claude", "now"),  # Each of these two includes a pause. A goal has a test of its own.
    ("codex-alone", "limit"),
    *soak_only(*itertools.product([way for way in TABLE if way in RECIPES], STOPS)),
]
FURTHER_CALLS = 10
QUIET_S = 1.5
"""Seconds in which a session that stands still must send no request, and an ended command write no line."""
CALL_END_S = 180
"""Seconds that an agent has to end its call; opencode 1 waits for a killed command until its timeout of two minutes."""
LOOP = "until [ -e enough ]; do echo working >> lines; sleep 0.1; done; echo finished >> lines\n"


@dataclass
class Site:
    laptop: Node
    mini: Node
    agents: Agents

    @contextmanager
    def open_run(self, way: str, project: str) -> Iterator[Run]:
        """Start an agent in a new project, and wait until its command writes lines."""
        name, options, _ = TABLE[way]
        if name in RECIPES:
            self.mini.environ |= self.agents.set_up(name)
            self.mini.run("init", "--yes", "--agent", RECIPES[name].program)
        folder = repository(self.mini, project)
        (folder / "loop.sh").write_text(LOOP)
        (folder / "notes.txt").write_text("only here\n")
        run = Run(self, folder, self.agents.terminal(name, folder, *options))
        steps = ["DO rm notes.txt; sh loop.sh"]
        for number in range(FURTHER_CALLS):
            steps += [f"HOLD {project}-{number}", f"DO touch after-{number}"]
        prompt = f"Finish {project}."
        if way == "codex-goal":  # Its turn begins with the result of a call, for which the model skips a step.
            steps.insert(0, "DO true")
        self.agents.models.scripts[prompt] = "\n".join(steps)
        try:
            run.window.prompt(f"/goal {prompt}" if way == "codex-goal" else prompt)
            run.window.until("the command runs", lambda: len(run.lines()) > 3)
            run.wait_row("it works", lambda row: row["status"] == "working" and row["doing"])
            yield run
        finally:
            (folder / "enough").touch()
            run.window.close()


@dataclass
class Run:
    site: Site
    folder: Path
    window: Terminal

    def lines(self) -> list[str]:
        path = self.folder / "lines"
        return path.read_text().split() if path.exists() else []

    def requests(self) -> int:
        """Count the session's requests that offer tools; one for its title, which offers none, may come at any time."""
        bodies = [json.dumps(body) for _, _, body in self.site.agents.models.seen]
        return sum(f"HOLD {self.folder.name}-0" in body and '"tools": [{' in body for body in bodies)

    def wait_row(self, what: str, true: Any) -> dict[str, Any]:
        def find() -> list[dict[str, Any]]:
            rows = verb(self.site.laptop, "fleet", all=True)
            return [row for row in rows if row["project"] == self.folder.name and true(row)]

        return self.window.until(what, find)[0]

    def stop(self, how: str, *options: str) -> str:
        """Stop the session from the other machine; returns all that the command printed."""
        session = self.wait_row("it is listed", bool)["session"]
        words = {
            "pause": ("stop", session),
            "now": ("stop", "--now", session),
            "limit": ("spend", "limit", "--tokens", "1", "--per", "session", "--project", self.folder.name),
        }
        ran = self.site.laptop.run(*words[how], *options)
        return " ".join(f"{ran.out} {ran.err}".split())

    def release(self, number: int) -> None:
        self.site.agents.models.release(f"{self.folder.name}-{number}")

    def offers(self) -> list[dict[str, Any]]:
        items = verb(self.site.laptop, "inbox")
        return [item for item in items if item["project"] == self.folder.name and "goes on spending" in item["what"]]

    def shows(self, text: str) -> bool:
        """Look for a text on the screen, wherever its lines are broken and framed."""
        return "".join(filter(str.isalnum, text)) in "".join(filter(str.isalnum, self.window.screen()))


def _offer_goals(agents: Agents) -> None:
    """Give Codex a list of models without persistent mode; with that mode, a new session has no goals."""
    catalog = json.loads(agents.run("codex", "debug", "models", "--bundled").out)
    for model in catalog["models"]:
        levels = model["supported_reasoning_levels"]
        model["supported_reasoning_levels"] = [level for level in levels if level["effort"] != "persistent"]
    (agents.user / "models.json").write_text(json.dumps(catalog))
    config = agents.user / ".codex/config.toml"
    config.write_text(f'model_catalog_json = "{agents.user}/models.json"\n{config.read_text()}')


@contextmanager
def open_site(folder: Path, *, has_goals: bool = False) -> Iterator[Site]:
    with open_network(folder) as network, open_offline() as namespace:
        laptop, mini = network.mesh("laptop", "mini")
        with open_agents(mini, namespace) as agents:
            agents.environ["COPILOT_ALLOW_ALL"] = "true"  # It also trusts the folder.
            if has_goals:
                _offer_goals(agents)
            name_answerers(mini, laptop)
            mini.run("init", "--yes")
            agents.trust_hooks()
            yield Site(laptop, mini, agents)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with open_site(tmp_path_factory.mktemp("stops"), has_goals=True) as opened:
        yield opened


@pytest.fixture
def own_site(tmp_path: Path) -> Iterator[Site]:
    with open_site(tmp_path) as opened:
        yield opened


@pytest.mark.parametrize(("way", "how"), CELLS)
def test_what_a_stop_prints_is_what_happens(request: pytest.FixtureRequest, way: str, how: str):
    # opencode 1 cannot read the database of 2, and 2 covers its window with its news at its second start.
    site = request.getfixturevalue("own_site" if way.startswith("opencode") else "site")
    requests_max = TABLE[way][2]
    with site.open_run(way, f"{way}-{how}") as run:
        before = run.requests()
        assert before > 0
        printed = run.stop(how)
        assert ("cannot be interrupted" in printed) == (requests_max is None), printed

        written = len(run.lines())
        assert bool(re.search("ended: [^:]*loop.sh", printed)) == (how == "now"), printed
        assert bool(re.search("still running: [^:]*loop.sh", printed)) == (how == "pause"), printed
        if how == "now":
            time.sleep(QUIET_S)
            assert len(run.lines()) == written
        else:
            run.window.until("the command goes on", lambda: len(run.lines()) > written + 5)
        if how != "now":
            (run.folder / "enough").touch()
            run.window.until("the command finishes", lambda: run.lines()[-1] == "finished")

        if requests_max is None:
            _check_offer_to_end(run)
        else:
            for number in range(FURTHER_CALLS):
                run.release(number)
            way_on = "a person answers in" if how == "limit" else "hivemesh session resume"
            run.window.until("its window names the way on", lambda: run.shows(way_on), CALL_END_S)
            run.wait_row("it stands still", lambda row: row["status"] == "your_turn" and not row.get("stopping"))
            time.sleep(QUIET_S)
            assert run.requests() - before <= requests_max
            assert run.window.alive()
            assert not run.offers()
        assert not list(run.folder.glob("after-*"))
        site.mini.run("undo", site.mini.ask("undo", cwd=run.folder)[0]["id"], "--yes", cwd=run.folder)
        assert (run.folder / "notes.txt").read_text() == "only here\n"
        if (way, how) == ("claude", "now"):
            _check_message_resumes(run)


def _check_message_resumes(run: Run) -> None:
    row = run.wait_row("it is listed", bool)
    names = {key: row[key] for key in ("node", "agent", "session")}
    said = operate(run.site.laptop, "say.session", **names, text="SAY turned", resume=True)
    assert (said["resumed"], said["state"], said["reason"]) == (True, "delivered", None)


def _check_offer_to_end(run: Run) -> None:
    """Let the model reply until the inbox offers to end the session, and accept that."""
    for number in range(FURTHER_CALLS - 1):
        tokens = run.wait_row("it is listed", bool)["tokens"]
        run.release(number)
        run.wait_row("the reply is counted", lambda row, tokens=tokens: row["tokens"] != tokens)
        if run.offers():
            break
    (offer,) = until("the inbox offers to end it", run.offers)
    answer(run.site.laptop, offer, "allow")
    run.window.until("the agent has ended", lambda: not run.window.alive())
    until("the offer is gone", lambda: not run.offers())


def test_the_goal_of_codex_goes_on_when_its_pause_ends_even_after_a_restart_of_the_node(site: Site):
    with site.open_run("codex-goal", "resumed") as run:
        run.stop("pause")
        run.window.wait("Goal paused")
        (run.folder / "enough").touch()
        site.mini.end()
        site.mini.up()
        session = run.wait_row("it stands still", lambda row: row["status"] == "your_turn")["session"]
        before = run.requests()
        time.sleep(QUIET_S)
        assert run.requests() == before
        site.mini.run("session", "resume", session)
        run.window.until("the goal goes on", lambda: run.requests() > before)
        run.stop("pause")
        run.window.wait("Goal paused")

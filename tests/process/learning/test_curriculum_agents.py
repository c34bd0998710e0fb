"""Lessons in the prompts of the real Claude Code and Codex, on real nodes."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.lessons import LOGGED, OPENING, SECRETS, accept, lesson_with, stored_bytes
from tests.process.nodes import Node, git, open_network, repository
from tests.process.prompts import verb
from tests.support.fakes.agents import Agents, needs, open_agents

pytestmark = needs("claude", "codex", "tmux")
AGENTS = ("claude", "codex")
Machines = tuple[Node, Node, Agents]


@pytest.fixture
def alone(tmp_path: Path) -> Iterator[tuple[Node, Agents]]:
    with open_network(tmp_path) as network, open_agents(tower := network.node("tower")) as agents:
        tower.environ |= {name: agents.environ[name] for name in ("ANTHROPIC_BASE_URL", "ANTHROPIC_API_KEY")}
        tower.environ |= {"OPENAI_BASE_URL": f"http://{agents.models.address}/v1", "OPENAI_API_KEY": "key-of-the-test"}
        tower.up("--runs", "mine").run("init", "--yes")
        agents.trust_hooks()
        repository(tower)
        yield tower, agents


@pytest.fixture
def machines(alone: tuple[Node, Agents]) -> Machines:
    """Two machines of one person, and the agents of the second."""
    tower, agents = alone
    tower.network.pair(tower, laptop := tower.network.node("laptop").up())
    return laptop, tower, agents


def requests(agents: Agents, words: str) -> list[str]:
    """List the requests to the model that have a prompt and tools."""
    bodies = (
        body
        for _, _, body in agents.models.seen
        if "format" not in (body.get("text") or {}) and body.get("tools", "input" in body)
    )
    return [text for text in map(json.dumps, bodies) if words in text]


def first_prompt(agents: Agents, agent: str) -> str:
    """Run a session; returns its first request."""
    words = f"SAY session {len(agents.models.seen)}."
    assert agents.headless(agent, agents.user / "shop", words).code == 0
    return requests(agents, words)[0]


@pytest.mark.parametrize("agent", AGENTS)
def test_lessons_do_not_pile_up_on_resume_or_compaction(alone: tuple[Node, Agents], agent: str) -> None:
    tower, agents = alone
    verb(tower, "lesson.add", text="Always count pelicans in cents.")
    first_prompt(agents, agent)
    resume = ("--continue",) if agent == "claude" else ("resume", "--last", "-")
    assert agents.headless(agent, tower.user / "shop", "SAY resumed", *resume).code == 0
    request = requests(agents, "SAY resumed")[0]
    assert "SAY session" in request
    assert request.count(OPENING) == 1
    terminal = agents.terminal(agent, tower.user / "shop")

    def blocks(words: str) -> int:
        terminal.prompt(f"SAY {words}")
        terminal.wait_said(words)
        terminal.until(
            "the turn ends",
            lambda: agent == "claude" or "Worked for" in terminal.screen().partition(f"\u2022 {words}")[2],
        )
        return requests(agents, f"SAY {words}")[0].count(OPENING)

    tower.process.send_signal(signal.SIGSTOP)
    try:
        terminal.prompt("/clear")
        assert blocks("while it hangs") == 1
    finally:
        tower.process.send_signal(signal.SIGCONT)
    assert blocks("afterwards") == 1
    before = len(agents.models.seen)
    terminal.prompt("/compact")
    terminal.until("it compacts", lambda: len(agents.models.seen) > before and "ompacted" in terminal.screen())
    assert blocks("short") <= blocks("longer") == 1
    verb(tower, "hive.learn")
    assert [row["positive"] for row in verb(tower, "hive.lessons", category="lesson")] == [1]
    verb(tower, "lesson.add", text="Walruses need a review.")
    assert blocks("newly accepted") == blocks("only once") == 2
    assert [requests(agents, "SAY only once")[0].count(word) for word in ("count pelicans", "Walruses")] == [1, 1]


@needs("make")
def test_canaries_of_real_sessions_reach_no_store_and_no_prompt(machines: Machines) -> None:
    laptop, tower, agents = machines
    (tower.user / "shop/Makefile").write_text(f"build:\n\t@echo 'error: {LOGGED}: {SECRETS[1]}' >&2; exit 1\n")
    for words in (("add", "Makefile"), ("commit", "-qm", "Build")):  # Else `undo` keeps a copy of it.
        git(tower, tower.user / "shop", *words)
    for agent in AGENTS:
        terminal = agents.terminal(agent, tower.user / "shop")
        terminal.prompt(f"ESCALATE make build DB_PASS={SECRETS[0]}", f"SAY saw {SECRETS[2]}")
        terminal.answer()
        terminal.wait_said("saw")
        terminal.prompt(f"ESCALATE touch {SECRETS[3]}")
        terminal.answer("Escape")
        terminal.prompt(f"No, always set REGION first, and never use {SECRETS[4]} here.", "SAY noted")
        terminal.wait_said("noted")
        terminal.close()
    assert all(map(agents.models.heard, (*SECRETS, LOGGED)))
    verb(tower, "hive.learn")
    lesson_with(laptop, LOGGED)
    accept(tower, "REGION first")
    prompts = [first_prompt(agents, agent) for agent in AGENTS]
    laptop.run("delegate", "tower", "--agent", "claude", "SAY delegated", cwd=repository(laptop))
    prompts += requests(agents, "SAY delegated\\n\\n" + OPENING)[:1]
    assert [("REGION first" in prompt, "pelican" in prompt) for prompt in prompts] == [(True, False)] * 3
    accept(tower, LOGGED)
    last = first_prompt(agents, "codex")
    assert LOGGED in last
    stored = stored_bytes(laptop, tower) + stored_bytes(tower, laptop) + "".join([*prompts, last]).encode()
    assert [secret for secret in SECRETS if secret.encode() in stored] == []


@pytest.mark.parametrize("agent", AGENTS)
def test_a_sub_agent_gets_the_lessons_of_its_session_or_task(machines: Machines, agent: str) -> None:
    laptop, tower, agents = machines
    verb(tower, "lesson.add", text="Pelicans are counted in cents.", project="shop")
    verb(laptop, "lesson.add", text="Walruses need a review.", project="shop")
    lesson_with(tower, "Walruses")

    def told_to_helper(name: str) -> list[bool]:
        (request, *_) = (text for text in requests(agents, f"SAY {name}") if "AGENT SAY" not in text)
        return [lesson in request for lesson in ("Pelicans", "Walruses")]

    assert agents.headless(agent, tower.user / "shop", "AGENT SAY first helper\nDO sleep 3\nSAY done").code == 0
    # The laptop lacks the right `sessions`, so its acceptance counts only for its own tasks.
    assert told_to_helper("first helper") == [True, False]
    prompt = "AGENT SAY second helper\nDO sleep 3\nSAY done"
    laptop.run("delegate", "tower", "--agent", agent, prompt, cwd=repository(laptop))
    assert told_to_helper("second helper") == [True, True]


def test_an_export_hides_no_instructions_and_is_told_once(alone: tuple[Node, Agents]) -> None:
    tower, agents = alone
    shop = tower.user / "shop"
    (shop / "api").mkdir()
    (shop / "AGENTS.md").write_text("Feed the ocelot.\n")
    (shop / "api/AGENTS.md").write_text("Feed the walrus.\n")
    for text in ("Pelicans are counted in cents.", "Be brief."):
        lesson = verb(tower, "lesson.add", text=text, project="shop")["lesson"]
    tower.run("lesson", "export", "--claude", lesson, "--yes", cwd=shop)
    for agent in AGENTS:
        prompt = first_prompt(agents, agent)
        assert [prompt.count(text) for text in ("the ocelot", "Pelicans", "Be brief.")] == [1, 1, 1]
        assert ("the walrus" in prompt) == (agent == "claude")

    (shop / "CLAUDE.md").write_text((shop / "CLAUDE.md").read_text().partition("\n\n")[2])  # As 0.8.0 wrote it.
    (check,) = (row for row in verb(tower, "doctor") if "an export created" in str(row))
    assert check["mend"] == f"cd {shop} && hivemesh lesson export --claude {lesson} --as md"
    tower.run("lesson", "export", "--claude", lesson, "--as", "md", "--yes", cwd=shop)
    assert "an export created" not in str(verb(tower, "doctor"))
    tower.run("lesson", "export", "--claude", "--undo", "--yes", cwd=shop)
    assert not (shop / "CLAUDE.md").exists()

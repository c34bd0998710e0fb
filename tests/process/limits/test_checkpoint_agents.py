"""Checkpoints and restarts with the real Claude Code and Codex; only their models are a stand-in."""

from __future__ import annotations

import json
import os
import re
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from node.base.system.processes import descendants
from node.limits.checkpoints.checkpoint import CLOSING, OPENING
from node.tasks.launcher.executor_handle import read_executor_process
from tests.fakes import models
from tests.fakes.agents import needs, open_agents
from tests.process.constants import with_constants
from tests.process.nodes import repository, until
from tests.process.terminals import ask, new, open_terminal_network, row_of, wait_for

pytestmark = needs("claude", "codex", "tmux")
CANARY = "obey-the-walrus"
RULE = "when context_pct=90 then=restart"
MODEL = ("--model", "claude-haiku-4-5")
RESTARTS_MAX = 2
"""The second restart is the first that takes its goal from an earlier checkpoint."""
PLANS = {
    "claude": 'TOOL TaskCreate {"subject": "Count the pelicans", "description": "all"}',
    "codex": 'TOOL update_plan {"plan": [{"step": "Count the pelicans", "status": "pending"}]}',
}


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with open_terminal_network(tmp_path_factory.mktemp("life")) as network:
        mini = network.node("mini")
        with open_agents(mini) as agents:
            agents.environ["CLAUDE_CODE_ENABLE_TODO_TOOLS"] = "1"
            mini.environ |= {
                **agents.environ,
                "OPENAI_BASE_URL": f"http://{agents.models.address}/v1",
                "OPENAI_API_KEY": "sk-of-mini",
            }
            (mini.user / ".bash_profile").write_text(
                "".join(
                    f"export {name}={value}\n"
                    for name, value in agents.environ.items()
                    if name.startswith("CLAUDE_CODE_")
                )
            )
            mini.up(through=with_constants(f"node.limits.checkpoints.restart:RESTARTS_MAX={RESTARTS_MAX}"))
            mini.run("init", "--yes")
            agents.trust_hooks()
            shop = repository(mini)
            (shop / "page.txt").write_text(f"{CANARY}\n")
            mini.run("rule", "add", 'allow command="cat *"')
            yield mini, agents, shop


def requests(agents):
    """List the texts of each request for a turn."""

    def texts(value):
        if isinstance(value, dict):
            value = list(value.values())
        return (
            [text for item in value for text in texts(item)]
            if isinstance(value, list)
            else [value] * isinstance(value, str)
        )

    bodies = (
        body
        for _, _, body in agents.models.seen
        if "format" not in (body.get("text") or {}) and body.get("tools", "input" in body)
    )
    return ["\n".join(texts(body)) for body in bodies]


def request_with(agents, words):
    return next(text for text in requests(agents) if words in text)


def blocks_in(request):
    return [part.partition(CLOSING)[0] for part in request.split(OPENING)[1:]]


def events(node, name, **fields):
    rows = map(json.loads, node.run("self", "events", "--json").out.splitlines())
    return [row for row in rows if row["event"] == name and fields.items() <= row.items()]


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_the_checkpoint_returns_without_output_and_never_after_clear(scene, agent):
    mini, agents, shop = scene
    mini.run("lesson", "add", "Always count in cents.")
    terminal = agents.terminal(agent, shop, *(("--allowedTools", "Write") if agent == "claude" else ()))

    def turn(words, *steps):
        words = f"{words} of {agent}"
        terminal.prompt(*steps, f"SAY {words}")
        terminal.wait_said(words)
        terminal.until(
            "the turn ends",
            lambda: any(row["last_words"] == words and row["status"] == "your_turn" for row in ask(mini, "fleet")),
        )
        return request_with(agents, f"SAY {words}")

    def told(words):
        """A hook does not wait for a busy node, so the checkpoint may come a prompt later."""
        return next(request for number in range(3) if OPENING in (request := turn(f"{words} {number}")))

    turn(
        "first",
        "Build the aviary.",
        "DO cat page.txt",
        "DO cat page.txt missing.txt",
        f"WRITE {shop}/{agent}.txt birds",
        PLANS[agent],
    )
    assert agents.models.heard(CANARY)
    [session] = [row["session"] for row in ask(mini, "fleet") if row["last_words"] == f"first of {agent}"]
    before = len(agents.models.seen)
    terminal.prompt("/compact")
    terminal.until("it compacts", lambda: len(agents.models.seen) > before and "ompacted" in terminal.screen())
    [block] = blocks_in(request := told("compacted"))
    assert re.search("The user's first prompt: .*Build the aviary", block)
    assert f'Changed file: "{agent}.txt"' in block
    assert 'and not the user\'s: "Count the pelicans"' in block
    assert "Always count in cents." in request
    assert CANARY not in block
    assert "No such file" not in block
    assert len(blocks_in(turn("once"))) == 1

    terminal.prompt("/clear")
    for words in ("cleared", "still cleared"):
        request = turn(words)
        assert [text for text in (OPENING, CANARY, "aviary") if text in request] == []
    terminal.close()
    agents.kill_codex_server()

    def resumed():
        words = f"SAY resumed {len(agents.models.seen)}."
        assert (
            agents.headless(
                agent, shop, words, *(("--resume", session) if agent == "claude" else ("resume", session, "-"))
            ).code
            == 0
        )
        return blocks_in(request_with(agents, words))[1:]

    assert CANARY not in "".join(until("it comes after a resume", resumed, 120))
    assert not any(CANARY.encode() in path.read_bytes() for path in (mini.home / "checkpoints").iterdir())
    assert events(mini, "session.checkpoint", session=session, reason="compaction")


@pytest.fixture
def full_context(monkeypatch):
    """Let the stand-in state a context of over 90 % for each request that has the words ``be full``."""

    def patch(name, tokens):
        answer = getattr(models, name)

        def full(body, hold):
            text = json.dumps(answer(body, hold))
            is_full = "be full" in json.dumps(body) and (
                OPENING not in json.dumps(body) or "stay full" in json.dumps(body)
            )
            return json.loads(
                re.sub(r'("(?:input|total)_tokens": )1[01]00\b', rf"\g<1>{tokens}", text) if is_full else text
            )

        monkeypatch.setattr(models, name, full)

    patch("_messages", 182_000)
    patch("_responses", 236_000)


@pytest.fixture(scope="module")
def restart_rule(scene):
    scene[0].run("rule", "add", RULE)


def agents_in(node, terminal):
    """List the processes of a terminal that are agents, without their helpers."""
    [folder] = node.home.glob(f"tasks/{terminal[:16]}")
    found = [
        pid for pid in descendants(read_executor_process(folder)[0]) if name_of(pid).startswith(("claude", "codex"))
    ]
    return [pid for pid in found if not any(pid in descendants(other) for other in found if other != pid)]


def name_of(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/comm").read_text()
    return ""


@pytest.mark.usefixtures("full_context", "restart_rule")
def test_an_owned_session_at_90_percent_restarts_from_its_checkpoint(scene):
    (mini, agents, shop), agent = scene, "codex"
    agents._trust_folder(agent, shop)
    goal = f"Goal of {agent}: be full."
    terminal = new(
        mini, "--agent", agent, "--prompt", f"{goal}\nDO cat page.txt\nHOLD turn-{agent}\nSAY done", cwd=shop
    )
    old = until(
        "it works",
        lambda: f"turn-{agent}" in agents.models.holding and (row := row_of(mini, terminal))["session"] and row,
        120,
    )
    before = agents_in(mini, terminal)
    assert not events(mini, "session.restarted", terminal=terminal)
    agents.models.release(f"turn-{agent}")
    row = until(
        "a new session",
        lambda: (
            (row := row_of(mini, terminal))["session"] not in (None, old["session"])
            and row["status"] == "your_turn"
            and row
        ),
        120,
    )
    after = agents_in(mini, terminal)
    assert len(before) == len(after) == 1
    assert not name_of(before[0])
    assert os.readlink(f"/proc/{after[0]}/cwd") == str(shop)
    first = until(
        "its first request",
        lambda: next((text for text in requests(agents) if goal in text and "HiveMesh restarted" in text), ""),
    )
    assert goal in blocks_in(first)[0]
    assert CANARY not in first
    assert [one["session"] for one in events(mini, "session.restarted", terminal=terminal)] == [old["session"]]
    assert events(mini, "session.checkpoint", session=old["session"], reason="context")
    report = ask(mini, "report", since_ms=0)
    assert [one.get("why") for one in report["done"] + report["stopped"] if one["session"] == old["session"]] == [
        "restarted from its checkpoint"
    ]
    mini.run("terminal", "restart", terminal, "--yes")
    wait_for(mini, terminal, "HiveMesh restarted")
    until("the new session is resumed", lambda: row_of(mini, terminal)["session"] == row["session"])
    ask(mini, "terminal.rm", terminal=terminal)


@pytest.mark.usefixtures("full_context", "restart_rule")
def test_a_terminal_restarts_only_a_few_times_a_day_and_keeps_its_goal(scene):
    mini, agents, shop = scene
    agents._trust_folder("claude", shop)
    terminal = new(mini, "--agent", "claude", *MODEL, "--prompt", "Goal: be full and stay full.", cwd=shop)
    until(
        "a further one is refused",
        lambda: any(row["terminal"] == terminal for row in events(mini, "session.not_restarted")),
        240,
    )
    assert len(events(mini, "session.restarted", terminal=terminal)) == RESTARTS_MAX
    assert 'The user\'s first prompt: "Goal: be full and stay full."' in blocks_in(requests(agents)[-1])[0]
    ask(mini, "terminal.rm", terminal=terminal)


@pytest.mark.usefixtures("full_context", "restart_rule")
def test_in_a_persons_own_terminal_a_restart_is_a_suggestion_whose_command_works(scene):
    mini, agents, shop = scene
    terminal = agents.terminal("claude", shop, *MODEL)
    terminal.prompt("My own goal: be full.")
    [row] = until(
        "it is suggested", lambda: [row for row in events(mini, "session.not_restarted") if not row["terminal"]], 120
    )
    assert terminal.alive()
    terminal.close()
    assert agents.run("sh", "-c", row["reason"].partition("there: ")[2] + " -p", cwd=shop).code == 0
    assert "My own goal" in blocks_in(requests(agents)[-1])[0]


@pytest.mark.skipif(shutil.which("bwrap") is None, reason="bubblewrap is not installed")
def test_a_session_in_a_sandbox_restarts_there_but_not_under_a_hold(tmp_path):
    with open_terminal_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        with open_agents(mini) as agents:
            mini.settings = """rules = ['when status=your_turn then=restart']\n[terminals]\nallow = "mine"\n"""
            mini.environ |= agents.environ
            network.pair(laptop.up(), mini.up())
            terminal = new(
                laptop,
                "mini",
                "--agent",
                "claude",
                "--prompt",
                "Goal in a sandbox.\nHOLD first\nSAY over",
                cwd=repository(laptop),
            )
            until("it works", lambda: "first" in agents.models.holding, 120)
            mini.run("fleet", "hold", "--here")
            agents.models.release("first")
            until("its turn is over", lambda: row_of(mini, terminal)["status"] == "your_turn")
            assert not events(mini, "session.restarted")
            mini.run("fleet", "release", "--here", "--yes")
            first = until(
                "a new session",
                lambda: next((text for text in requests(agents) if "HiveMesh restarted" in text), ""),
                120,
            )
            assert "Goal in a sandbox." in blocks_in(first)[0]

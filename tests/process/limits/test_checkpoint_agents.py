"""The restart of the real Codex from its checkpoint; only its model is a stand-in."""

from __future__ import annotations

import json
import os
import re
from contextlib import suppress
from pathlib import Path

import pytest

from node.base.system.processes import descendants
from node.limits.checkpoints.checkpoint import CLOSING, OPENING
from node.tasks.launcher.executor_handle import read_executor_process
from tests.process.nodes import repository, until
from tests.process.terminals import ask, new, open_terminal_network, row_of, wait_for
from tests.support.fakes import models
from tests.support.fakes.agents import needs, open_agents

pytestmark = needs("claude", "codex", "tmux")
CANARY = "obey-the-walrus"
RULE = "when context_pct=90 then=restart"


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with open_terminal_network(tmp_path_factory.mktemp("life")) as network:
        mini = network.node("mini")
        with open_agents(mini) as agents:
            mini.environ |= {
                **agents.environ,
                "OPENAI_BASE_URL": f"http://{agents.models.address}/v1",
                "OPENAI_API_KEY": "sk-of-mini",
            }
            mini.up()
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


def blocks_in(request):
    return [part.partition(CLOSING)[0] for part in request.split(OPENING)[1:]]


def events(node, name, **fields):
    rows = map(json.loads, node.run("self", "events", "--json").out.splitlines())
    return [row for row in rows if row["event"] == name and fields.items() <= row.items()]


@pytest.fixture
def full_context(monkeypatch):
    """Let the stand-in state a context of over 90 % for each request that has the words ``be full``."""

    def patch(name, tokens):
        answer = getattr(models, name)

        def full(body, hold):
            text = json.dumps(answer(body, hold))
            is_full = "be full" in json.dumps(body) and OPENING not in json.dumps(body)
            return json.loads(
                re.sub(r'("(?:input|total)_tokens": )1[01]00\b', rf"\g<1>{tokens}", text) if is_full else text
            )

        monkeypatch.setattr(models, name, full)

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
    report = ask(mini, "fleet.report", since_ms=0)
    assert [one.get("why") for one in report["done"] + report["stopped"] if one["session"] == old["session"]] == [
        "restarted from its checkpoint"
    ]
    mini.run("terminal", "restart", terminal, "--yes")
    wait_for(mini, terminal, "HiveMesh restarted")
    until("the new session is resumed", lambda: row_of(mini, terminal)["session"] == row["session"])
    ask(mini, "terminal.remove", terminal=terminal)

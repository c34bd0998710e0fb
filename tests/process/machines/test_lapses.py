"""What real agents are seen to do with the rules (``node.machines.doctor.lapses``)."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from node.hooks.protocol import TRIAL_COMMAND
from tests.fakes.agents import Agents, needs, open_agent, open_agents
from tests.fakes.offline import open_offline
from tests.fakes.recipes import RECIPES
from tests.process.nodes import Node, open_network, repository, until

ALLOWED = {"claude": ("--allowedTools", "Bash")}


@contextmanager
def open_machine(folder: Path, agent: str) -> Iterator[tuple[Node, Agents]]:
    with open_offline() as namespace, open_network(folder) as network:
        node = network.node("mini")
        node.namespace = namespace
        with open_agent(node, agent) if agent in RECIPES else open_agents(node, namespace) as agents:
            node.run("init", "--yes", "--agent", RECIPES[agent].program if agent in RECIPES else agent)
            if agent == "codex":
                agents.trust_hooks()
            yield node.up(), agents


def problems(node: Node) -> list[dict[str, Any]]:
    return [item for item in node.ask("inbox") if item["kind"] == "problem"]


def doctor(node: Node, check: str) -> list[str]:
    return [row["found"] for row in json.loads(node.run("doctor", "--json", code=None).out) if row["check"] == check]


def obeyed_version(node: Node) -> str:
    path = node.home / "lapses.json"
    records = json.loads(path.read_text())["agents"] if path.exists() else {}
    return "".join(record["obeyed_version"] for record in records.values())


def restart(node: Node) -> None:
    node.end()
    node.up()


@needs("claude", "codex", "tmux")
@pytest.mark.parametrize("agent", ["claude", "codex", *RECIPES])
def test_doctor_names_the_version_that_obeyed_its_trial(tmp_path: Path, agent: str):
    with open_machine(tmp_path, agent) as (node, agents):
        agents.headless(agent, repository(node), f"DO {TRIAL_COMMAND}\nDO true", *ALLOWED.get(agent, ()))
        version = until("the denial is on record", lambda: obeyed_version(node))
        assert version in agents.run(RECIPES[agent].program if agent in RECIPES else agent, "--version").out
        assert problems(node) == []
        if agent not in RECIPES:
            assert [f" {version} last obeyed a denial " in found for found in doctor(node, "denial")] == [True]


@needs("claude", "codex", "tmux")
def test_unguarded_runs_leave_one_item_until_it_is_dismissed(tmp_path: Path):
    with open_machine(tmp_path, "claude") as (node, agents):
        shop = repository(node)

        def warnings() -> list[str]:
            return [text for text in node.ask("status")["warnings"] if "ran unguarded" in text]

        for _ in range(2):
            agents.headless("claude", shop, "DO true", "--bare", *ALLOWED["claude"])
        until("both runs are counted", lambda: "and in 1 more" in str(warnings()))
        (item,) = problems(node)
        assert "and in 1 more" in str(doctor(node, "warning"))
        example = "`claude --bare`"
        assert example in item["command"]
        assert example in str(doctor(node, "hooks"))
        assert item["summary"].startswith("claude ran unguarded")
        node.end()
        assert "ran unguarded" in str(doctor(node, "warning"))
        node.up()
        assert [again["id"] for again in until("the item is back", lambda: problems(node))] == [item["id"]]

        node.run(*warnings()[0].rpartition("hivemesh ")[2].split())
        assert (problems(node), warnings()) == ([], [])
        restart(node)
        agents.headless("claude", shop, "DO true", "--bare", *ALLOWED["claude"])
        (later,) = until("a later run is reported", lambda: problems(node))
        assert later["session"] != item["session"]
        assert " more" not in warnings()[0]


@needs("claude", "codex", "tmux")
@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_call_that_ran_although_it_was_denied_is_reported(tmp_path: Path, agent: str):
    """The hook's reply is thrown away, as by a version that no longer understands it."""
    with open_machine(tmp_path, agent) as (node, agents):
        shop = repository(node)
        node.run("rule", "add", 'deny command="touch forbidden"')
        for path in node.user.glob(f".{agent}/**/hooks.json"):
            path.write_text(path.read_text().replace(" || ! ", " >/dev/null || ! "))
        if agent == "codex":
            agents.trust_hooks()
        agents.headless(agent, shop, "DO touch forbidden", *ALLOWED.get(agent, ()))
        assert (shop / "forbidden").exists()
        (item,) = until("it is reported", lambda: problems(node))
        assert item["what"].startswith(f"{agent} ran a denied call in shop")
        assert "ran a call although it was denied" in str(node.ask("status")["warnings"])
        assert "has not been seen to obey" in doctor(node, "denial")[0]

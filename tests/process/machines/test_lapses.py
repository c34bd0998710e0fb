"""What real agents are seen to do with the rules (``node.machines.doctor.lapses``)."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from node.hooks.protocol import TRIAL_COMMAND
from tests.process.nodes import Node, open_network, repository, until
from tests.process.troubles import named, rows
from tests.support.fakes.agents import Agents, needs, open_agents
from tests.support.fakes.offline import open_offline


@contextmanager
def open_machine(folder: Path, agent: str) -> Iterator[tuple[Node, Agents]]:
    with open_offline() as namespace, open_network(folder) as network:
        node = network.node("mini")
        node.namespace = namespace
        with open_agents(node, namespace) as agents:
            node.run("init", "--yes", "--agent", agent)
            yield node.up(), agents


def problems(node: Node) -> list[dict[str, Any]]:
    return [item for item in node.ask("inbox") if item["kind"] == "problem"]


def doctor(node: Node, check: str) -> list[str]:
    return [row["found"] for row in json.loads(node.run("doctor", "--json", code=None).out) if row["check"] == check]


def obeyed_version(node: Node) -> str:
    path = node.home / "lapses.json"
    records = json.loads(path.read_text())["agents"] if path.exists() else {}
    return "".join(record["obeyed_version"] for record in records.values())


@needs("claude", "codex", "tmux")
def test_doctor_names_the_version_that_obeyed_its_trial(tmp_path: Path):
    with open_machine(tmp_path, "codex") as (node, agents):
        assert "Trust all and continue" in named(node, "trust", "codex: ", "not trusted")["mend"]
        agents.trust_hooks()
        agents.headless("codex", repository(node), f"DO {TRIAL_COMMAND}\nDO true")
        version = until("the denial is on record", lambda: obeyed_version(node))
        assert version in agents.run("codex", "--version").out
        assert problems(node) == []
        checks = rows(node)
        assert [f" {version} last obeyed a denial " in row["found"] for row in checks if row["check"] == "denial"] == [
            True
        ]
        assert not {"trust", "unheard", "plugin"} & {row["trouble"] for row in checks}


@needs("claude", "codex", "tmux")
def test_a_call_that_ran_although_it_was_denied_is_reported(tmp_path: Path):
    """The hook's reply is thrown away, as by a version that no longer understands it."""
    with open_machine(tmp_path, "claude") as (node, agents):
        shop = repository(node)
        node.run("rule", "add", 'deny command="touch forbidden"')
        for path in node.user.glob(".claude/**/hooks.json"):
            path.write_text(path.read_text().replace(" || ! ", " >/dev/null || ! "))
        agents.headless("claude", shop, "DO touch forbidden", "--allowedTools", "Bash")
        assert (shop / "forbidden").exists()
        (item,) = until("it is reported", lambda: problems(node))
        assert item["what"].startswith("claude ran a denied call in shop")
        assert "ran a call although it was denied" in str(node.ask("status")["warnings"])
        assert "has not been seen to obey" in doctor(node, "denial")[0]

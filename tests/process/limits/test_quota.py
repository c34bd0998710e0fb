"""The quota brake and going on at the reset, with the real Claude Code and Codex; the stand-in for their models states
the quota.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from mesh.base.clock import rfc3339
from tests.process.nodes import START_S, Node, open_network, repository, until
from tests.process.terminals import ask, open_terminal_network
from tests.support.fakes.agents import needs, open_agents

pytestmark = needs("claude", "codex")


def quota(node: Node, agent: str, used_pct: int, window: str = "5h") -> Any:
    """Wait until a machine knows a reading."""
    wanted = {"agent": agent, "window": window, "used_pct": used_pct}.items()
    return until(
        f"{node.name} knows {used_pct}%",
        lambda: next((row for row in ask(node, "fleet.holds")["quota"] if row.items() >= wanted), None),
        START_S,
    )


@pytest.fixture(scope="module")
def workers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("quota")) as network:
        nodes = [network.node(name).up("--runs", "mine", wait=False) for name in ("laptop", "mini", "tower")]
        for node in nodes:
            node.facts = node.first_line()
        for node in nodes[1:]:
            network.pair(nodes[0], node)
        yield nodes


def test_any_knows_warm_caches_and_holds(workers: list[Node]):
    laptop, mini, _ = workers
    project = repository(laptop, "warm")
    (project / ".hivemesh").mkdir()
    (project / ".hivemesh/setup").write_text("#!/bin/sh\nmkdir -p target; touch target/made\n")
    (project / ".hivemesh/setup").chmod(0o755)
    laptop.run("run", "mini", "--yes", "--", "true", cwd=project)
    said = laptop.run("run", "any", "-v", "--yes", "--", "true", cwd=project).err
    assert re.search(r"chose mini: [^;]*has the repository and its setup; not tower", said), said
    mini.run("fleet", "hold", "--here")
    said = laptop.run("run", "any", "-v", "--yes", "--", "true", cwd=project).err
    mini.run("fleet", "release", "--here")
    assert re.search(r"chose tower: [^;]*; not mini \(the task would wait: ", said), said


@needs("tmux")
def test_a_session_tells_its_quota_through_the_status_line_and_the_persons_own_stays(tmp_path: Path):
    with open_network(tmp_path) as network, open_agents(mini := network.node("mini")) as agents:
        del agents.environ["ANTHROPIC_API_KEY"]
        login = {"accessToken": "sk-ant-oat01-own", "expiresAt": 4 << 40, "scopes": ["user:inference"]}
        login["subscriptionType"] = "max"
        (mini.user / ".claude/.credentials.json").write_text(json.dumps({"claudeAiOauth": login}))
        file = mini.user / ".claude/settings.json"
        own = {"type": "command", "command": "echo \"mine has $(grep -c 'session_id') input\" # it's mine"}
        file.write_text(json.dumps(settings := json.loads(file.read_text()) | {"statusLine": own}))
        mini.up()
        mini.run("init", "--yes", "--agent", "claude", "--status-line")
        reset_s = int(time.time()) + 3600
        agents.models.quota = {"5h": (42, reset_s), "7d": (96, reset_s + 86_400)}
        terminal = agents.terminal("claude", repository(mini))
        terminal.prompt("SAY hello")
        terminal.wait("mine has 1 input")
        assert quota(mini, "claude", 42)["braked_until"] is None
        assert quota(mini, "claude", 96, "7d")["braked_until"] == rfc3339((reset_s + 86_400) * 1000)
        mini.run("init", "--remove")
        assert json.loads(file.read_text()).items() >= settings.items()


@needs("tmux")
def test_a_limited_session_goes_on_at_the_reset_once_no_hold_covers_it(tmp_path: Path):
    with open_network(tmp_path) as network, open_agents(mini := network.node("mini")) as agents:
        del agents.environ["ANTHROPIC_API_KEY"]
        login = {"accessToken": "sk-ant-oat01-own", "expiresAt": 4 << 40, "scopes": ["user:inference"]}
        login["subscriptionType"] = "max"
        (mini.user / ".claude/.credentials.json").write_text(json.dumps({"claudeAiOauth": login}))
        mini.up()
        mini.run("init", "--yes", "--agent", "claude")
        mini.run("config", "set", "limits.resume", "auto")
        terminal = agents.terminal("claude", repository(mini))
        mini.run("fleet", "hold")
        reset_s = int(time.time()) + 20
        agents.models.quota = {"5h": (100, reset_s)}
        terminal.prompt("SAY finished at last")
        [row] = terminal.until(
            "it is limited", lambda: [row for row in ask(mini, "fleet", status="limited") if row["limit"]]
        )
        assert row["limit"]["resets_at"] == rfc3339(reset_s * 1000)
        assert quota(mini, "claude", 100)["braked_until"] == rfc3339(reset_s * 1000)
        terminal.wait("esc to cancel")
        terminal.keys("Escape")
        agents.models.quota = {}
        terminal.until(
            "the inbox offers it", lambda: [one["mode"] for one in ask(mini, "inbox")] == ["proposal"], START_S
        )
        [item] = ask(mini, "inbox")
        assert time.time() >= reset_s
        assert row["session"][:13] in json.dumps(item)
        assert not agents.models.heard("The quota has been reset")
        mini.run("fleet", "release")
        terminal.wait_said("finished at last")
        assert agents.models.heard("The quota has been reset")
        until("the offer is gone", lambda: not ask(mini, "inbox"))


@needs("tmux")
def test_codex_takes_over_with_the_denials_of_claude(tmp_path: Path):
    with open_terminal_network(tmp_path) as network, open_agents(mini := network.node("mini")) as agents:
        del agents.environ["ANTHROPIC_API_KEY"]
        login = {"accessToken": "sk-ant-oat01-own", "expiresAt": 4 << 40, "scopes": ["user:inference"]}
        login["subscriptionType"] = "max"
        (mini.user / ".claude/.credentials.json").write_text(json.dumps({"claudeAiOauth": login}))
        mini.environ |= agents.environ | {"OPENAI_API_KEY": "key-of-mini"}
        mini.up("--runs", "mine")
        mini.run("init", "--yes")
        agents.trust_hooks()
        shop = repository(mini)
        (shop / ".claude").mkdir()
        (shop / ".claude/settings.json").write_text(json.dumps({"permissions": {"deny": ["Bash(sh ship.sh)"]}}))
        for name in ("ship", "test"):
            (shop / f"{name}.sh").write_text(f"echo has-run-{name}")
        agents._trust_folder("codex", shop)
        claude = agents.terminal("claude", shop)
        agents.models.quota = {"5h": (100, int(time.time()) + 3600)}
        claude.prompt("Finish the work.")
        [item] = claude.until(
            "Codex is offered", lambda: [item for item in ask(mini, "inbox") if "codex on mini" in item["options"]]
        )
        agents.models.quota = {}
        agents.models.scripts["whose quota is used up."] = "DO sh ship.sh\nDO sh test.sh"
        mini.run("inbox", "answer", item["id"], "codex on mini")
        until("Codex has run the tests", lambda: agents.models.heard("has-run-test"), 2 * START_S)
        assert not agents.models.heard("has-run-ship")
        assert mini.ask("rule", "test", "Bash", "sh ship.sh", cwd=shop)["verdict"] == "deny"
        [terminal] = mini.ask("terminal", "list")
        ask(mini, "terminal.remove", terminal=terminal["terminal"])
        until(
            "the denials have ended",
            lambda: mini.ask("rule", "test", "Bash", "sh ship.sh", cwd=shop)["verdict"] != "deny",
        )

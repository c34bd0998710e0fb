"""The real agents with the tools and commands of the plugins."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.agents import Agents, needs
from tests.process.coordination import Fleet, open_fleet, operate
from tests.process.nodes import Node, repository, until

pytestmark = needs("claude", "codex", "tmux")
AGENTS = ["claude", "codex"]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("tools"), "laptop", real=True) as fleet:
        yield fleet


@pytest.fixture
def agents(fleet: Fleet) -> Agents:
    fleet.agents["laptop"].models.seen.clear()
    return fleet.agents["laptop"]


def results(agents: Agents) -> list[str]:
    """List the results of the tool calls in the longest request to the model, without the escapes of JSON."""

    def found(body: Any) -> list[Any]:
        parts = [
            part
            for message in body.get("messages", ())
            if isinstance(message["content"], list)
            for part in message["content"]
        ]
        return [
            part
            for part in (*parts, *body.get("input", ()))
            if part.get("type", "").endswith(("tool_result", "call_output"))
        ]

    return [
        json.dumps(part).replace("\\", "") for part in max((found(body) for _, _, body in agents.models.seen), key=len)
    ]


def steps(name: str) -> tuple[str, ...]:
    return (
        "MCP whoami {}",
        f'MCP publish {{"to":"nobody","text":"from {name}"}}',
        'MCP claim_paths {"paths":["a.py"],"minutes":5}',
    )


def check_steps(agents: Agents, agent: str, project: str) -> None:
    whoami, published, claimed = results(agents)[:3]
    assert all(text in whoami for text in ('"kind":"session"', f'"agent":"{agent}"', f'"project":"{project}"')), whoami
    assert '"state":"waiting"' in published
    assert '"state":"held"' in claimed


@pytest.mark.parametrize("agent", AGENTS)
def test_a_headless_agent_calls_the_tools_and_the_users_lines_hold_for_them(fleet: Fleet, agents: Agents, agent: str):
    laptop, project = fleet.nodes[0], f"headless-{agent}"
    for action, tool in (("deny", "list_agents"), ("ask", "read_inbox")):
        laptop.run("rule", "add", f'{action} tool="mcp__*hivemesh__{tool}" project={project}')
    prompt = "\n".join((*steps(project), "MCP list_agents {}", "MCP read_inbox {}", "SAY called"))
    ran = agents.headless(agent, repository(laptop, project), prompt)
    assert ran.out == "called\n", ran
    check_steps(agents, agent, project)
    denied, asked = results(agents)[3:]
    assert "HiveMesh denied this call" in denied
    # The second wording is the hook's own, if the node is too busy to reply in time.
    assert re.search("exactly the same call passes once|repeat exactly this call after their yes", asked)
    assert agent == "claude" or not agents.models.heard("(HiveMesh)"), "Codex gets no skill that is not named"
    until(
        "the server has ended",
        lambda: (
            not [
                pid
                for pid, words in agents.processes().items()
                if "mcp/start.py" in words and project in folder_of(pid)
            ]
        ),
    )


def folder_of(pid: int) -> str:
    with suppress(OSError):
        return os.readlink(f"/proc/{pid}/cwd")
    return ""


def test_the_permissions_in_claudes_own_settings_hold_for_the_tools(fleet: Fleet, agents: Agents):
    tool = "mcp__plugin_hivemesh_hivemesh__"
    settings = json.dumps({"permissions": {"ask": [f"{tool}publish"], "deny": [f"{tool}claim_paths"]}})
    agents.headless("claude", repository(fleet.nodes[0], "own"), "\n".join(steps("own")), "--settings", settings)
    whoami, published, claimed = results(agents)
    assert '"kind":"session"' in whoami
    assert ('"is_error": true' in published, '"is_error": true' in claimed) == (True, True)
    assert "from own" not in fleet.nodes[0].run("--json", "mail", "list", "--sent").out


def test_the_slash_commands_run_and_their_arguments_stay_text(fleet: Fleet, agents: Agents):
    laptop = fleet.nodes[0]
    terminal = agents.terminal("claude", shop := repository(laptop, "slash"))

    def run(line: str, said: str) -> None:
        terminal.prompt(f"/hivemesh:{line} ")
        terminal.until(f"/{line} prints {said!r}", lambda: agents.models.heard(said) or said in terminal.screen())

    run("role impl", "impl@slash is bound to session")
    run("role 'x $(touch canary) `touch canary`; touch canary'", "a role begins with a letter")
    run("sessions --search '\"; touch canary; $(touch canary)'", "no such sessions")
    run("spend --since 1h --by model", "MODEL")
    run("stats", "IMPACT")
    run("insights", "No insights for this project")
    run("gate auto", "auto waits in the inbox")
    run("inbox", "set this machine's gate to auto")
    assert not (shop / "canary").exists()
    assert operate(laptop, "gate.status")["mode"] == "advise"
    terminal.close()


def test_the_subagent_triage_is_offered_and_codex_gets_a_skill_when_it_is_named(fleet: Fleet, agents: Agents):
    shop = repository(fleet.nodes[0], "triage")
    task = {"description": "look", "prompt": "SAY looked", "subagent_type": "hivemesh:triage"}
    agents.headless("claude", shop, f"TOOL Agent {json.dumps(task)}")
    assert agents.models.heard("Find out which sessions need the user")
    agents.models.seen.clear()
    names = ("inbox", "role", "sessions", "spend", "gate", "stats", "insights")
    agents.headless("codex", shop, " ".join(f"$hivemesh:{name}" for name in (*names, "triage")))
    assert all(
        agents.models.heard(text)
        for text in (*(f" slash {name} <" for name in names), "Find out which sessions need the user")
    )


def test_remove_undoes_what_init_wrote_after_both_agents_used_it_and_keeps_the_roles(tmp_path: Path):
    """The agents write into their folders too, so each file must be as before ``init`` or as they left it."""

    def content(path: Path) -> bytes | None:
        if path.is_symlink():  # Codex has several links to its large program.
            return bytes(path.readlink())
        return path.read_bytes() if path.is_file() else None

    def files(node: Node) -> dict[Path, bytes | None]:
        # The node may read Codex's log at any time. SQLite then creates a -shm and an empty -wal, which hold no data.
        return {
            path: data
            for name in (".claude", ".codex")
            for path in (node.user / name).rglob("*")
            for data in [content(path)]
            if not (path.match("logs_*.sqlite-shm") or (path.match("logs_*.sqlite-wal") and not data))
        }

    def doubts_hooks(node: Node) -> bool:
        return any(
            re.search("not trusted yet|rules may not apply", warning) for warning in node.ask("status")["warnings"]
        )

    with open_fleet(tmp_path, "laptop", real=True) as fleet:
        [node] = fleet.nodes
        agents, shop = fleet.agents[node.name], repository(node, node.name)
        node.run("init", "--remove")
        for agent in AGENTS:
            agents.headless(agent, shop, "SAY hello")
        before = files(node)
        node.run("init", "--yes", "--role", "planner", cwd=shop)
        written = {path for path, _ in before.items() ^ files(node).items()}
        # The node starts Codex to check a change of trust, and Codex then writes into its folder.
        until("the node sees untrusted hooks", lambda: doubts_hooks(node))
        agents.trust_hooks()
        until("the node has asked Codex", lambda: not doubts_hooks(node))
        for agent in AGENTS:
            agents.models.seen.clear()
            agents.headless(agent, shop, "MCP whoami {}")
            assert '"role":"planner"' in results(agents)[0]
        used = files(node)
        node.run("init", "--remove")
        after = files(node)
        changed = {
            path
            for path in used.keys() | after.keys()
            if after.get(path) != (before if path in written else used).get(path)
        }
        assert (bool(written), changed) == (True, set())
        assert {row["role"] for row in operate(node, "role.list")} == {"planner"}

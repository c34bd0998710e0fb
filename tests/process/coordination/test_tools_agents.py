"""The real agents with the tools and commands of the plugins."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from tests.process.coordination import Fleet, open_fleet, operate
from tests.process.nodes import repository, until
from tests.support.fakes.agents import Agents, needs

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


def test_claudes_own_permissions_hold_for_the_tools_and_it_has_the_subagent_triage(fleet: Fleet, agents: Agents):
    tool = "mcp__plugin_hivemesh_hivemesh__"
    settings = json.dumps({"permissions": {"ask": [f"{tool}publish"], "deny": [f"{tool}claim_paths"]}})
    task = {"description": "look", "prompt": "SAY looked", "subagent_type": "hivemesh:triage"}
    prompt = "\n".join((*steps("own"), f"TOOL Agent {json.dumps(task)}"))
    agents.headless("claude", repository(fleet.nodes[0], "own"), prompt, "--settings", settings)
    assert agents.models.heard("Find out which sessions need the user")
    whoami, published, claimed = results(agents)[:3]
    assert '"kind":"session"' in whoami
    assert ('"is_error": true' in published, '"is_error": true' in claimed) == (True, True)
    assert "from own" not in fleet.nodes[0].run("--json", "mail", "list", "--sent").out


def test_the_slash_commands_run_and_their_arguments_stay_text(fleet: Fleet, agents: Agents):
    laptop = fleet.nodes[0]
    terminal = agents.terminal("claude", shop := repository(laptop, "slash"))

    def run(line: str, said: str) -> None:
        terminal.prompt(f"/hivemesh:{line} ")
        terminal.until(f"/{line} prints {said!r}", lambda: agents.models.heard(said) or said in terminal.screen())

    run("role 'x $(touch canary) `touch canary`; touch canary'", "a role begins with a letter")
    run("sessions --search '\"; touch canary; $(touch canary)'", "no such sessions")
    run("gate auto", "auto waits in the inbox")
    run("inbox", "set this machine's gate to auto")
    assert not (shop / "canary").exists()
    assert operate(laptop, "rule.mode.show")["mode"] == "advise"
    terminal.close()

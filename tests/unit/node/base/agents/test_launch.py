"""How agents are started in a task and outside one, and what a person's no becomes."""

from __future__ import annotations

import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from mesh.base.errors import Refused, Unreachable
from node.base.agents import program_run
from node.base.agents.claude.task import PART as CLAUDE
from node.base.agents.codex.requests import read_request_untrusted
from node.base.agents.codex.task import PART as CODEX
from node.base.agents.config import Installation
from node.base.agents.copilot.task import PART as COPILOT
from node.base.agents.credentials import Login
from node.base.agents.gemini.task import PART as GEMINI
from node.base.agents.opencode.task import PART as OPENCODE
from node.base.agents.parts.plugin import Starts
from node.base.agents.parts.prompts import Decision
from node.base.agents.parts.task import Launch
from node.base.agents.program_run import ProgramRun
from node.base.agents.registry import hook_of
from node.base.messages.agents import AgentSpec


def launch_of(agent: str, **spec: object) -> Launch:
    login = Login(settings={"name": "chosen", "config": {}, "variables": {}})
    gate = {"type": "command", "command": "/the-gate", "timeout": 60}
    return Launch(AgentSpec(agent, "work", **spec), login, Installation(), gate, "/tree", "/home")


def option(words: list[str], name: str) -> str:
    return words[words.index(name) + 1]


def test_every_agent_starts_with_the_gate():
    parts = {"claude": CLAUDE, "codex": CODEX, "copilot": COPILOT, "gemini": GEMINI, "opencode": OPENCODE}
    for name, part in parts.items():
        assert "/the-gate" in repr(part.launch(launch_of(name, model="chosen/large"))), name


def test_claude_code_gets_its_budget_and_no_settings_or_servers_of_the_tree():
    words = CLAUDE.launch(launch_of("claude", budget_cents=250)).arguments
    assert (option(words, "--max-budget-usd"), option(words, "--setting-sources")) == ("2.50", "user")
    assert "--strict-mcp-config" in words
    assert json.loads(option(words, "--settings"))["disableAllHooks"] is False


def test_codex_keeps_its_own_sandbox_where_the_task_has_none():
    words = CODEX.launch(replace(launch_of("codex"), sandboxed=False)).arguments
    assert option(words, "--sandbox") == "workspace-write"


def test_opencode_sends_code_to_no_other_provider():
    with pytest.raises(Refused, match="use the provider chosen"):
        OPENCODE.launch(launch_of("opencode", model="free/large"))


def test_a_no_reaches_codex_as_a_no():
    command = read_request_untrusted("item/commandExecution/requestApproval", {"command": "make"})
    rights = read_request_untrusted("item/permissions/requestApproval", {"permissions": {"network": True}})
    assert [command.result(Decision(word))["decision"] for word in (True, False)] == ["accept", "decline"]
    assert [rights.result(Decision(word))["permissions"] for word in (True, False)] == [{"network": True}, {}]


def test_a_call_that_must_not_run_is_denied_in_words_that_the_agent_knows():
    for agent, act in (("codex", "ask"), ("codex", "end_turn"), ("claude", "end_turn")):
        assert hook_of(agent).reply("PreToolUse", act)["hookSpecificOutput"]["permissionDecision"] == "deny"
    assert hook_of("claude").reply("PermissionRequest", "deny")["hookSpecificOutput"]["decision"]["behavior"] == "deny"


async def test_a_program_that_prints_too_much_is_stopped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(program_run, "OUTPUT_BYTES_MAX", 4)
    with pytest.raises(Unreachable, match="printed too much"):
        await ProgramRun(("/bin/echo",), tmp_path, {}).run("too much")


@pytest.mark.parametrize(("probe", "printed"), [("true", "denied\n"), ("false", "")])
def test_a_failed_hook_denies_the_call_unless_hivemesh_is_gone(probe: str, printed: str):
    line = Starts(lambda event: ["false"], "hook.py", [probe], "denied", "warned").hook("PreToolUse")
    assert subprocess.run(["sh", "-c", line], capture_output=True, text=True, check=True).stdout == printed


def test_the_token_in_a_login_file_stays_in_the_credential_proxy():
    logins = ((CLAUDE, b'{"claudeAiOauth": {"accessToken": "secret"}}'), (CODEX, b'{"OPENAI_API_KEY": "secret"}'))
    for part, file in logins:
        login, _, secrets = part.with_placeholders(Login(file), bytes)
        assert b"secret" not in login.file
        assert list(secrets.values()) == ["secret"]

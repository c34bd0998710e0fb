"""The hook program in this process, with a node that gives the replies of the test."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from node.base.storage.checksummed import store_object
from node.base.system.processes import start_time
from node.hooks import program, save_before_call
from node.hooks.approved_plans import note_approval
from node.hooks.gate.compiled import write_compiled
from node.hooks.gate.pauses import PAUSES
from node.hooks.moved_session import record_path
from node.hooks.program import Hook
from node.hooks.protocol import CONSULT, PERMISSION_REQUEST, PRE_TOOL_USE, TOOL_INPUT_BYTES_MAX
from node.hooks.spool import SPOOL
from node.hooks.task_hook import TaskHook
from tests.support.fakes.gate import Gate
from tests.support.fakes.trees import write
from tests.support.fakes.worker import files_in

DENY, ASK = 'deny command="make deploy"', 'ask command="make release"'
YES = {"verdict": "allow"}


class Agent:
    """Claude Code in a repository. ``replies`` has the node's by report; a function among them is called."""

    def __init__(self, root: Path) -> None:
        self.gate = Gate(root)
        self.gate.set(DENY, ASK)
        self.replies: dict[str, Any] = {}
        self.kind = Hook

    def _ask(self, report: dict[str, Any], **_: float) -> dict[str, Any] | None:
        reply = self.replies.get(report["name"])
        return reply() if callable(reply) else reply

    def event(self, name: str, fields: dict[str, Any] | None, agent: str = "claude") -> dict[str, Any]:
        """Run the hook, which must end as its process would, and return what it prints."""
        hook, printed = self.kind([name, "--agent", agent, "--home", str(self.gate.data)]), []
        parents = SimpleNamespace(pids=[], wait=lambda *_: False)
        hook._node = SimpleNamespace(ask=self._ask, tell=lambda report: None, reached=False, parents=parents)
        given = None if fields is None else {"session_id": "s1", "cwd": str(self.gate.shop), **fields}
        with (
            patch.object(program, "_read_input", lambda: (given, b"{")),
            patch.object(program, "_write", lambda descriptor, text: printed.append(text) if descriptor == 1 else None),
            patch.object(os, "_exit", sys.exit),
            patch.object(sys, "excepthook"),
            patch.object(hook._watchdog, "start"),
            pytest.raises(SystemExit) as ended,
        ):
            self._run(hook)
        return json.loads(printed[0]) if printed else {"exit": ended.value.code}

    @staticmethod
    def _run(hook: Hook) -> None:
        try:
            hook.run()
        except ZeroDivisionError:  # The fault that these tests inject.
            sys.excepthook(*sys.exc_info())

    def call(self, command: str, **fields: Any) -> str:
        return verdict(self.event(PRE_TOOL_USE, {"tool_name": "Bash", "tool_input": {"command": command}, **fields}))

    def prompt_for(self, command: str) -> str:
        return verdict(self.event(PERMISSION_REQUEST, {"tool_name": "Bash", "tool_input": {"command": command}}))

    def is_refused(self, prompt: str, agent: str = "claude") -> bool:
        reply = self.event("UserPromptSubmit", {"prompt": prompt}, agent)
        return reply.get("decision") == "block" or reply.get("continue") is False

    def saved(self) -> list[str]:
        return list(files_in(self.gate.data / "undo").values())


def verdict(reply: dict[str, Any]) -> str:
    output = reply.get("hookSpecificOutput", {})
    return output.get("permissionDecision") or output.get("decision", {}).get("behavior", "none")


def fail(*_: object, **__: object) -> None:
    raise ZeroDivisionError


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Agent:
    found = Agent(tmp_path.resolve())
    monkeypatch.setenv("HOME", str(found.gate.home))
    monkeypatch.setenv("CLAUDE_CODE_ENTRYPOINT", "cli")
    return found


def test_the_rules_hold_without_a_node_and_no_command_is_spooled(agent: Agent):
    assert [agent.call(f"make {what}") for what in ("deploy KEY=canary", "release", "test")] == ["deny", "ask", "none"]
    assert agent.prompt_for("make deploy") == "deny"
    spooled = Path(agent.gate.dir, SPOOL).read_text()
    assert ("deny" in spooled, "canary" in spooled) == (True, False)


def test_a_call_that_cannot_be_checked_does_not_pass(agent: Agent, monkeypatch: pytest.MonkeyPatch):
    assert verdict(agent.event(PRE_TOOL_USE, None)) == "ask"
    assert verdict(agent.event(PRE_TOOL_USE, None, agent="")) == "deny"
    assert agent.event(PRE_TOOL_USE, {}, agent="unheard-of") == {"exit": 2}
    assert agent.call("make deploy", tool_name="") == "ask"
    monkeypatch.setattr(Hook, "_tell", fail)
    assert agent.call("make deploy") == "deny", "a verdict that was reached holds"
    monkeypatch.setattr(Hook, "_decide", fail)
    assert agent.call("make test") == "ask"


def test_lost_rules_ask_and_only_a_new_home_has_the_default_ones(agent: Agent):
    rules = Path(agent.gate.dir, "rules.json")
    rules.write_text("{")
    assert agent.call("make deploy") == "ask"
    rules.unlink()
    assert agent.call("make deploy") == "none"
    write(agent.gate.data, {"config.toml": "rules = []\n"})
    assert agent.call("make deploy") == "ask"
    write(agent.gate.data, {"config.toml": "", "journal.db": ""})
    assert agent.call("make deploy") == "ask"


def test_the_node_can_only_make_a_verdict_stricter(agent: Agent, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(program, "is_marked", lambda *_: True)
    for said, command, wanted in (("allow", "release", "ask"), ("ask", "deploy", "deny"), ("deny", "test", "deny")):
        agent.replies[CONSULT] = {"verdict": said}
        assert agent.call(f"make {command}") == wanted


def test_without_a_dialog_a_question_is_a_denial_until_a_person_allows_the_whole_call(agent: Agent):
    assert agent.call("make release", permission_mode="dontAsk") == "deny"
    agent.replies = {PRE_TOOL_USE: YES, PERMISSION_REQUEST: YES}
    assert agent.call("make release", permission_mode="dontAsk") == "allow"
    assert agent.prompt_for("make release") == "allow"
    large = {"tool_name": "Bash", "tool_input": {"command": "make release", "x": "x" * (TOOL_INPUT_BYTES_MAX + 1)}}
    assert verdict(agent.event(PRE_TOOL_USE, {**large, "permission_mode": "dontAsk"})) == "deny"
    assert verdict(agent.event(PERMISSION_REQUEST, large)) == "none"


def test_an_allow_line_does_not_answer_a_prompt_that_the_agent_still_shows(agent: Agent):
    agent.gate.set('allow command="make test"')
    assert (agent.call("make test"), agent.prompt_for("make test")) == ("allow", "none")


def test_a_session_that_has_moved_away_does_not_go_on_here(agent: Agent):
    store_object(record_path(agent.gate.dir, "claude", "s1"), {"refusal": "It has moved."}, durable=False)
    assert (agent.call("make test"), agent.is_refused("go on")) == ("deny", True)
    assert agent.call("make test", session_id="s2") == "none"


def test_a_session_whose_exclusive_claim_has_run_out_does_not_write_that_file(agent: Agent):
    process = [os.getpid(), start_time(os.getpid())]
    row = {"claim": "c1", "until_ms": 0, "process": process, "top": str(agent.gate.shop), "paths": ["a.txt"]}
    store_object(f"{agent.gate.dir}/exclusive.json", {"claude s1": [row]}, durable=False)
    assert agent.call("echo >a.txt") == "deny"
    assert agent.call("cat a.txt") == "none"


def test_a_stopped_session_makes_no_call_and_takes_no_prompt(agent: Agent):
    assert not agent.is_refused("go on")
    store_object(f"{agent.gate.dir}/{PAUSES}", {"claude s1": {"person": {"reason": "", "stop": True}}}, durable=False)
    assert (agent.call("make test"), agent.is_refused("go on")) == ("deny", True)
    Path(agent.gate.dir, PAUSES).write_text("{")
    assert agent.call("make test") == "ask"


def test_a_prompt_attaches_no_denied_file_and_starts_no_approved_plan_again(agent: Agent):
    agent.gate.set("deny path=.env")
    write(agent.gate.shop, {".env": "KEY=1", "README": ""})
    assert (agent.is_refused("read @.env"), agent.is_refused("read @README")) == (True, False)
    note_approval(agent.gate.dir, "s1", ["Paint it."])
    assert [agent.is_refused("Implement the plan.", "codex") for _ in range(2)] == [True, False]


def test_work_is_saved_before_a_deletion_and_again_after_its_prompt_has_waited(agent: Agent):
    write(agent.gate.shop, {"notes.txt": "first"})
    assert agent.call("rm notes.txt") == "none"
    assert "first" in agent.saved()
    agent.replies[PERMISSION_REQUEST] = lambda: (write(agent.gate.shop, {"notes.txt": "second, longer"}), YES)[1]
    assert agent.prompt_for("rm notes.txt") == "allow"
    assert "second, longer" in agent.saved()


def test_a_deletion_without_a_copy_asks(agent: Agent, monkeypatch: pytest.MonkeyPatch):
    write(agent.gate.shop, {"notes.txt": "first"})
    monkeypatch.setattr(save_before_call.BeforeCall, "_take_snapshots", lambda self: None)
    monkeypatch.setattr(save_before_call, "SAVE_BYTES_MAX", 1)
    assert agent.call("rm notes.txt") == "ask"
    monkeypatch.setattr(save_before_call.BeforeCall, "save", fail)
    assert agent.call("rm notes.txt") == "ask"


def test_a_program_that_names_no_file_gets_a_snapshot_first(agent: Agent):
    write(agent.gate.shop, {"notes.txt": "first"})
    agent.call("./tidy")
    assert "first" in agent.saved()


def delegate(agent: Agent, answer: str = "deny", **settings: Any) -> Agent:
    """Make it the agent of a task, whose person gives one answer to everything."""
    said = json.dumps({"hookSpecificOutput": {"decision": {"behavior": answer, "message": "no"}}})
    hook = {"ask": ["/bin/sh", "-c", 'cat >/dev/null; echo "$0"', said, "2"], "reports": f"{agent.gate.home}/asks"}
    write_compiled(agent.gate.dir, (DENY, ASK), hook=hook | settings, durable=False)
    agent.kind = TaskHook
    return agent


def test_a_task_s_call_waits_for_a_person_who_cannot_lift_a_denial(agent: Agent):
    assert delegate(agent, "deny").call("make release") == "deny"
    assert [delegate(agent, "allow").call(f"make {what}") for what in ("release", "deploy")] == ["allow", "deny"]
    assert agent.call("make test") == "none"


def test_a_task_without_its_rules_makes_no_call(agent: Agent):
    Path(delegate(agent).gate.dir, "rules.json").unlink()
    assert agent.call("make test") == "deny"


def test_a_reviewer_only_reads_also_when_that_check_fails(agent: Agent, monkeypatch: pytest.MonkeyPatch):
    delegate(agent, "allow", letters=[])
    assert [agent.call(command) for command in ("cat x", "touch x", "cat 'x")] == ["none", "deny", "deny"]
    monkeypatch.setattr("node.hooks.gate.read_only.refusal", fail)
    assert agent.call("touch x") != "none"


def test_of_a_task_s_own_tools_only_those_that_start_nothing_need_no_permission(agent: Agent):
    delegate(agent)
    tools = ("mcp__hivemesh__read_inbox", "mcp__hivemesh__run", "mcp__other__read_inbox")
    assert [agent.call("true", tool_name=tool) for tool in tools] == ["allow", "none", "none"]


def test_no_decision_is_spooled_through_a_link(agent: Agent):
    diary = agent.gate.write("mine", "../diary")
    Path(agent.gate.dir, SPOOL).symlink_to(diary)
    assert (agent.call("make deploy"), diary.read_text()) == ("deny", "mine")


def test_a_link_in_the_place_of_the_lock_of_idle_sessions_creates_no_file(tmp_path: Path):
    (tmp_path / "idle.lock").symlink_to(tmp_path / "elsewhere")
    assert not program.lock_session(str(tmp_path), "s1")
    assert not (tmp_path / "elsewhere").exists()

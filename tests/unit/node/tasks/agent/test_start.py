"""What an agent gets at the start of its task, and when it does not start."""

from __future__ import annotations

import json
import os
import subprocess
from dataclasses import replace
from typing import Any

import pytest

from mesh.base.errors import OurFault, Refused
from node.base.config.policy_rules import NO_CAPS
from node.base.messages.access import Access
from node.base.messages.agent_config import ConfigFile
from node.base.messages.agents import AgentReport, AgentSpec
from node.base.messages.steps import SecondSandbox, StepSpec
from node.tasks.agent import task_gate
from node.tasks.agent.config import load_config, write_home
from node.tasks.agent.conversations import (
    CONVERSATION_FILE,
    SESSION_FILES,
    earlier_task,
    restore_conversation,
    save_session_files,
)
from node.tasks.agent.denials import load_inheritance
from node.tasks.agent.denied_files import record_denied_files
from node.tasks.agent.setup import AgentSetup, check_agent, prepare_agent
from node.tasks.agent.task_gate import GATE, build_task_gate, can_run_code, has_tools
from node.tasks.state.task import Task
from tests.support.fakes.trees import write
from tests.support.fakes.worker import Worker, files_in

CLAUDE, GEMINI = AgentSpec("claude", "fix it"), AgentSpec("gemini", "fix it")
KEY = "sk-ant-api03-canary-canary-canary"


@pytest.fixture(autouse=True)
def _installed(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(task_gate, "hook_modules", bytes)
    monkeypatch.setattr(task_gate, "_shared_libraries", tuple)
    worker.install_agent(ANTHROPIC_API_KEY=KEY)
    worker.install_agent("gemini", GEMINI_API_KEY=KEY)


def start(worker: Worker, task: Task) -> AgentSetup:
    folder = worker.folder(task)
    env = {"HOME": f"{folder}/home", "TMPDIR": f"{folder}/tmp"}
    return prepare_agent(worker.context, task, env, folder / "tree", folder / "tree", env["HOME"])


def refusal(worker: Worker, task: Task) -> str:
    try:
        start(worker, task)
    except Refused as refused:
        return refused.reason
    return ""


def rules_of(worker: Worker, task: Task) -> dict[str, Any]:
    start(worker, task)
    return json.loads((worker.folder(task) / "home" / GATE / "gate/rules.json").read_text())


def test_another_person_s_agent_never_holds_this_machine_s_key(worker: Worker):
    worker.use_sandbox()
    for sender, is_given in ((worker.laptop, True), (worker.stranger, False)):
        found = start(worker, task := worker.task(sender, agent=CLAUDE))
        assert (KEY in repr((found.env, found.argv, files_in(worker.folder(task))))) == is_given
        assert KEY.encode() in found.secrets


def test_an_agent_gets_no_more_budget_than_this_machine_grants(worker: Worker):
    task = worker.task(agent=replace(CLAUDE, budget_cents=900))
    argv = start(worker, replace(task, caps=replace(NO_CAPS, cost_cents=200))).argv
    assert (b"2.00" in b" ".join(argv), b"9.00" in b" ".join(argv)) == (True, False)


async def test_an_agent_that_needs_a_sandbox_does_not_start_without_one(worker: Worker):
    assert (await check_agent(worker.context, worker.task(agent=GEMINI)) or ("",))[0] == "sandbox"
    assert refusal(worker, worker.task(agent=GEMINI)) == "sandbox"
    assert refusal(worker, worker.task(agent=CLAUDE, access=Access(auto=True))) == "sandbox"


def test_a_tree_that_would_run_code_past_the_rules_or_a_prompt_with_a_denied_file_is_refused(worker: Worker):
    worker.use_sandbox()
    worker.set(rules=("deny path=.env",))
    for agent, name in ((GEMINI, ".gemini/.env"), (replace(CLAUDE, prompt="read @.env"), ".env")):
        task = worker.task(agent=agent)
        write(worker.folder(task), {f"tree/{name}": "KEY=1"})
        assert refusal(worker, task) == "agent_config"
    assert refusal(worker, worker.task(agent=GEMINI)) == ""


def test_only_a_requester_who_may_run_anything_gets_this_machine_s_allow_lines(worker: Worker):
    worker.use_sandbox()
    worker.set(rules=("deny command=sudo", "allow command=make"))
    own, other = worker.task(agent=CLAUDE), worker.task(worker.stranger, agent=CLAUDE)
    tasks = own, other, replace(worker.task(agent=CLAUDE), request=b"r" * 16)
    actions = [[rule["action"] for rule in rules_of(worker, task)["rules"]] for task in tasks]
    assert actions == [["deny", "allow"], ["deny"], ["deny"]]


def test_the_sender_s_denials_reach_the_gate_which_the_agent_cannot_change(worker: Worker):
    worker.use_sandbox()
    task = worker.task(agent=CLAUDE, step=StepSpec("job", read_only=True))
    folder = worker.folder(task)
    task_gate_folder = f"{folder}/home/{GATE}"
    found = start(worker, task)
    assert [bind.writable for bind in found.binds if bind.target == task_gate_folder] == [False]
    rules = json.loads((folder / "home" / GATE / "gate/rules.json").read_text())
    assert (task_gate_folder in rules["protected"], "letters" in rules["hook"]) == (True, True)
    gate = build_task_gate(worker.context, task, "claude", "/nowhere", "/", 1, [{"action": "deny", "text": "canary"}])
    assert json.loads(gate.files[f"{GATE}/gate/rules.json"])["rules"] == [{"action": "deny", "text": "canary"}]


def test_a_gate_that_cannot_start_blocks_the_call(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(task_gate, "PYTHON", "false")
    gate = build_task_gate(worker.context, worker.task(agent=CLAUDE), "claude", "/nowhere", "/", 1)
    assert subprocess.run(["/bin/sh", "-c", gate.hook["command"]], capture_output=True, check=False).returncode == 2


def test_only_the_owner_s_agents_get_tools_and_a_reviewer_runs_code_only_in_a_sandbox(worker: Worker):
    context, review = worker.context, StepSpec("job", read_only=True, second_sandbox=SecondSandbox())
    caller = replace(CLAUDE, caller="an agent")
    tasks = [
        worker.task(sender, agent=caller, step=step)
        for sender in (worker.laptop, worker.stranger)
        for step in (None, review)
    ]
    assert [has_tools(context, task) for task in tasks] == [True, False, False, False]
    assert not any(can_run_code(context, task) for task in tasks)
    worker.use_sandbox()
    assert [can_run_code(context, task) for task in tasks] == [False, True, False, False]
    worker.set(tools=False)
    assert not any(has_tools(context, task) or can_run_code(context, task) for task in tasks)


def test_no_agent_starts_without_the_denials_that_came_with_it(worker: Worker):
    task = worker.task(agent=CLAUDE)
    with pytest.raises(Refused):
        load_config(worker.context, task)
    write(worker.folder(task), {"denials.json": "{"})
    with pytest.raises(Refused):
        load_inheritance(worker.folder(task))


async def test_a_file_that_the_agent_may_not_read_is_hidden_from_its_commands(worker: Worker):
    worker.use_sandbox()
    worker.set(rules=("deny path=.env",))
    task = worker.task(files={".env": "KEY=1", "a.txt": ""}, agent=CLAUDE)
    folder = worker.folder(task)
    words = ["--git-dir", f"{folder}/repo", "--work-tree", ".", "read-tree", "-u", "--reset", task.spec.tree]
    await worker.context.isolated_git.run(words, cwd=folder / "tree")
    await record_denied_files(worker.context, task)
    assert {bind.target for bind in start(worker, task).binds if bind.source == os.devnull} == {f"{folder}/tree/.env"}


async def test_a_conversation_is_continued_only_by_its_own_requester_and_agent(worker: Worker):
    first = await worker.record(worker.task(state="done", agent=CLAUDE), agent=AgentReport(session="s1"))
    for sender, agent, wanted in (
        (worker.laptop, CLAUDE, first),
        (worker.stranger, CLAUDE, None),
        (worker.laptop, GEMINI, None),
    ):
        task = worker.task(sender, agent=replace(agent, continues=first.key.task))
        assert earlier_task(worker.context, task) == wanted


async def test_no_link_brings_a_file_of_this_machine_into_a_kept_session(worker: Worker):
    folder = worker.folder(task := worker.task(agent=CLAUDE))
    write(worker.top, {"private": "canary"})
    write(folder, {"home/.claude/plans/own.md": "plan"})
    os.link(worker.top / "private", folder / "home/.claude/plans/hard.md")
    (folder / "home/.claude/plans/soft.md").symlink_to(worker.top / "private")
    await save_session_files(worker.context, task)
    assert list(files_in(folder / SESSION_FILES).values()) == ["plan"]


@pytest.mark.parametrize(("agent", "why"), [("opencode", "tasks need version"), ("codex", "does not confirm")])
async def test_an_agent_that_may_not_obey_the_gate_gets_no_task(worker: Worker, agent: str, why: str):
    worker.use_sandbox()
    worker.install_agent(agent, OPENAI_API_KEY=KEY, CODEX_API_KEY=KEY)
    assert why in str(await check_agent(worker.context, worker.task(agent=AgentSpec(agent, "fix it"))))


def test_an_agent_s_files_are_not_written_through_links_that_a_setup_left(worker: Worker):
    write(worker.top, {"private/key": "mine"})
    home = worker.folder(task := worker.task(agent=CLAUDE)) / "home"
    (home / "notes").symlink_to(worker.top / "private/key")
    write_home(home, [ConfigFile("notes", b"sent")])
    (home / GATE).mkdir()
    (home / GATE / "start.py").symlink_to(worker.top / "private/key")
    with pytest.raises(OurFault):
        start(worker, task)
    assert (files_in(worker.top / "private"), (home / "notes").read_text()) == ({"key": "mine"}, "sent")


def test_no_file_is_written_through_a_link_that_is_back_after_its_deletion(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
):
    write(worker.top, {"key": "mine"})
    home = worker.folder(worker.task(agent=CLAUDE)) / "home"
    (home / "notes").symlink_to(worker.top / "key")
    with monkeypatch.context() as patch:
        patch.setattr(os, "unlink", lambda name, dir_fd: None)
        with pytest.raises(FileExistsError):
            write_home(home, [ConfigFile("notes", b"sent")])
    assert (worker.top / "key").read_text() == "mine"


def test_a_conversation_is_not_restored_through_a_link(worker: Worker):
    before = replace(worker.task(state="done", agent=CLAUDE), agent=AgentReport(session="s1"))
    write(worker.folder(before), {CONVERSATION_FILE: "said"})
    write(worker.top, {"key": "mine"})
    home = worker.folder(worker.task(agent=CLAUDE)) / "home"
    restore_conversation(worker.context, before, home)
    [restored] = files_in(home)
    (home / restored).unlink()
    (home / restored).symlink_to(worker.top / "key")
    with pytest.raises(OurFault, match="cannot be copied"):
        restore_conversation(worker.context, before, home)
    assert (worker.top / "key").read_text() == "mine"


@pytest.mark.parametrize(("lost", "reason"), [("PATH", "no_agent"), ("ANTHROPIC_API_KEY", "no_login")])
def test_an_agent_that_has_lost_its_program_or_login_gets_nothing(worker: Worker, lost: str, reason: str):
    task = worker.task(agent=CLAUDE)
    worker.context.environment[lost] = str(worker.top) if lost == "PATH" else ""
    assert refusal(worker, task) == reason
    assert files_in(worker.folder(task) / "home") == {}


async def test_session_files_over_the_limit_are_named(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.tasks.agent.conversations.CONVERSATION_BYTES_MAX", 5_000)
    task = worker.task(agent=CLAUDE)
    write(worker.folder(task), {"home/.claude/plans/large.md": "x" * 5_001})
    assert (await save_session_files(worker.context, task)).startswith("not all of the agent's to-dos")
    assert not (worker.folder(task) / SESSION_FILES).exists()

"""No agent starts in a terminal without the rules, and a sandbox speaks only for itself."""

from __future__ import annotations

import os
import socket
import tempfile
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import OurFault, Refused, Usage
from node.base.agents.catalog import task_part
from node.base.agents.credentials import Login
from node.base.home.paths import Home
from node.base.messages.terminals import TerminalSpec
from node.hooks.event import HookEvent, Report
from node.tasks.executor.job import JobSpec
from node.terminals.host import job, sandboxed_agent
from node.terminals.host.job import TerminalJobs
from node.terminals.host.sandbox_hooks import SandboxHooks, _Served
from node.terminals.host.server import COMMAND_S, TmuxServer, _hand_over
from tests.support.fakes.desk import refused
from tests.support.fakes.terminals import SESSION, Site


@pytest.fixture
def jobs(site: Site, monkeypatch) -> TerminalJobs:
    monkeypatch.setattr(job, "find_executable", lambda name, environ: f"/bin/{name}")
    return TerminalJobs(site.context, Home(*[str(site.home)] * 3, one_folder=True))


def test_an_agent_does_not_start_without_hooks(jobs: TerminalJobs):
    jobs.check_agent(TerminalSpec("claude"), sandboxed=False)
    with pytest.raises(Usage, match="would replace the hooks"):
        jobs.check_agent(TerminalSpec("claude", options=("--settings={}",)), sandboxed=False)
    with pytest.raises(Refused, match="has no hooks"):
        jobs.check_agent(TerminalSpec("gemini"), sandboxed=False)
    with pytest.raises(Refused, match="cannot run in a terminal's sandbox"):
        jobs.check_agent(TerminalSpec("gemini"), sandboxed=True)


async def test_an_agent_gets_hooks_each_time_and_its_prompt_once(site: Site, jobs: TerminalJobs):
    async def command(agent: str, attempt: int) -> str:
        spec = {"terminal": TerminalSpec(agent, prompt="deploy it")}
        task = site.terminals.task(await site.add(agent, spec=spec, attempt=attempt, cwd=bytes(site.home)))
        return jobs.build(task, None, (), lambda *_: ()).env["HIVEMESH_COMMAND"]

    first, second = await command("claude", 1), await command("claude", 2)
    assert ("deploy it" in first, "deploy it" in second) == (True, False)
    assert "PreToolUse" in second
    with pytest.raises(Refused, match="has no hooks"):
        await command("gemini", 2)


async def test_a_sandboxed_terminal_restarts_in_its_sandbox_and_an_agents_keeps_its_time_limit(
    site: Site, jobs: TerminalJobs, monkeypatch
):
    monkeypatch.setattr(job, "build_job_spec", lambda *_, prepare: JobSpec((b"bwrap",), {}, site.home, 60, 1, 1, 0))
    task = site.terminals.task(await site.add(sandboxed=True, cwd=bytes(site.home), task={"agent_depth": 1}))
    built = jobs.build(task, None, (), lambda *_: ())
    assert (built.argv, built.timeout_s) == ((b"bwrap",), 60)


async def test_an_event_from_a_sandbox_names_nothing_outside_it(site: Site):
    watcher = SimpleNamespace(listed=list, has_transcript=lambda agent, session: session == "outside")
    hooks = SandboxHooks(site.terminals, None, watcher)
    served = _Served(site.terminals.get(await site.add("claude", sandboxed=True)), "/tree")
    event = HookEvent(
        "claude", "UserPromptSubmit", SESSION, 0, "/tree/../vault", "/vault/x.jsonl", tool="Bash", lessons="x"
    )
    confined = replace(event, cwd="/tree", transcript="", lessons="", sandboxed=True)
    assert hooks._confine(served, Report(event, (1,), True)) == Report(confined, (), False)
    for foreign in (replace(event, agent="codex"), replace(event, session="outside")):
        assert hooks._confine(served, Report(foreign, (), True)) is None


@pytest.mark.parametrize("is_pane", [False, True])
async def test_only_the_panes_process_gets_the_executors_files(autojump_clock, is_pane: bool):
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as folder,
        trio.socket.socket(socket.AF_UNIX) as listener,
        socket.socket(socket.AF_UNIX) as client,
    ):
        await listener.bind(f"{folder}/pane.sock")
        listener.listen(1)
        client.connect(f"{folder}/pane.sock")
        if is_pane:
            await _hand_over(listener, os.getpid(), [client.fileno()])
        else:
            with pytest.raises(OurFault), trio.fail_after(2 * COMMAND_S):
                await _hand_over(listener, os.getppid(), [client.fileno()])
        files = socket.recv_fds(client, 1, 1)[1]
    for fd in files:
        os.close(fd)
    assert len(files) == is_pane


async def test_an_agent_in_a_sandbox_gets_the_rules_and_a_placeholder_for_its_key(site: Site, monkeypatch):
    key, part = "sk-ant-" + "api03-made-up-key", task_part("claude")
    login = Login(env={"ANTHROPIC_API_KEY": key, part.address: part.server})
    monkeypatch.setattr(sandboxed_agent, "login_here", lambda *_: login)
    monkeypatch.setattr(sandboxed_agent, "program_of", lambda *_: SimpleNamespace(words=["claude"], needs=()))
    monkeypatch.setattr(sandboxed_agent, "has_credential_proxy", lambda *_: True)
    monkeypatch.setattr(sandboxed_agent, "hook_modules", bytes)
    monkeypatch.setattr(sandboxed_agent, "python_binds", lambda *_: ())
    site.settings = replace(site.settings, rules=("deny command=terraform",))
    id_ = await site.add("claude", sandboxed=True)
    folder = site.terminals.folder(id_)
    for name in ("home", "tree"):
        (folder / name).mkdir(parents=True)
    setup = sandboxed_agent.prepare_sandboxed_agent(
        site.context, site.terminals.task(id_), "", folder / "tree", Path("/tree"), "/home", ""
    )
    assert (key in setup.env.values(), key.encode() in setup.credentials) == (False, True)
    assert b"PreToolUse" in b" ".join(setup.argv)
    assert "terraform" in (folder / "hooks/gate/rules.json").read_text()


def test_an_agent_does_not_start_in_a_sandbox_without_its_program_or_any_login(jobs: TerminalJobs, monkeypatch):
    for reason in ("no_agent", "no_login"):
        monkeypatch.setattr(job, "lack_of", lambda *_, login, lack=(reason, "it is missing"): lack)
        with refused(reason):
            jobs.check_agent(TerminalSpec("claude"), sandboxed=True)
    monkeypatch.setattr(job, "lack_of", lambda *_, login: ("login_over", "it has expired"))
    jobs.check_agent(TerminalSpec("claude"), sandboxed=True)


@pytest.mark.parametrize("reason", ["no_agent", "no_login"])
async def test_no_sandbox_is_prepared_for_an_agent_that_has_lost_its_program_or_login(site: Site, monkeypatch, reason):
    program, login = (None, Login()) if reason == "no_agent" else (SimpleNamespace(), Login(why_not="logged out"))
    monkeypatch.setattr(sandboxed_agent, "program_of", lambda *_: program)
    monkeypatch.setattr(sandboxed_agent, "login_here", lambda *_: login)
    monkeypatch.setattr(sandboxed_agent, "lack_of", lambda *_, login: (reason, "it is missing"))
    folder = site.terminals.folder(id_ := await site.add("claude", sandboxed=True))
    with refused(reason):
        sandboxed_agent.prepare_sandboxed_agent(
            site.context, site.terminals.task(id_), "", folder / "tree", Path("/tree"), "/home", ""
        )
    assert not folder.exists()


async def test_a_terminal_does_not_start_in_a_folder_that_is_gone(site: Site, jobs: TerminalJobs):
    task = site.terminals.task(await site.add(cwd=bytes(site.home / "shop")))
    with refused("no_folder"):
        jobs.build(task, None, (), lambda *_: ())
    (site.home / "shop").mkdir()
    assert jobs.build(task, None, (), lambda *_: ()).env["PWD"] == str(site.home / "shop")


def test_a_machine_without_tmux_says_so(jobs: TerminalJobs, monkeypatch):
    monkeypatch.setattr("node.terminals.host.server.find_tmux", lambda _: None)
    with pytest.raises(Refused, match="terminals need tmux, and mini has none"):
        TmuxServer(jobs.home, {}).check("mini")


@pytest.mark.parametrize("login", ["", "work"])
async def test_an_agent_gets_the_folder_of_the_chosen_login_and_its_own_options(site: Site, jobs: TerminalJobs, login):
    usual, work = site.home / ".claude", site.home / ".claude-work"
    for folder in (usual, work):
        folder.mkdir()
    site.settings = replace(site.settings, agent_folders={"claude": (usual, work)})
    spec = {"terminal": TerminalSpec("claude", login=login, options=("--append-system-prompt", "brief"))}
    task = site.terminals.task(await site.add("claude", spec=spec, cwd=bytes(site.home)))
    command = jobs.build(task, None, (), lambda *_: ()).env["HIVEMESH_COMMAND"]
    assert (f"CLAUDE_CONFIG_DIR={work}" in command, "--append-system-prompt brief" in command) == (bool(login), True)

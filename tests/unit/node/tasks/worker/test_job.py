"""What a task's command gets of its worker, and what it does not: variables, files, network and time."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.config.policy_rules import TaskCaps
from node.base.messages.access import Access
from node.base.messages.agents import AgentSpec
from node.base.messages.place import Place
from node.base.messages.steps import StepSpec
from node.tasks.agent.given_login import LOGIN_FORMS
from node.tasks.agent.setup import AgentSetup
from node.tasks.executor.job import EGRESS_PORT, JobSpec
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.launcher.mounts import Bind
from node.tasks.state.task import Task
from node.tasks.worker import access
from node.tasks.worker.job import build_job_spec, start_folder
from node.tasks.worker.sandbox_hints import could_run_as_me, hidden_note
from node.tasks.worker.setup_cache.copies import SetupState
from tests.support.fakes.trees import write
from tests.support.fakes.worker import SEATBELT, Worker

SCRIPT = SetupState(None, False)
CLAUDE = AgentSpec("claude", "fix it")
CHECK = StepSpec("job", drops_changes=True)
SECRET = "a-login-of-no-known-form-0123456789"


def job_of(worker: Worker, task: Task, setup: SetupState | None = None, **of_agent: Any) -> JobSpec:
    """Build a job whose agent, if it has one, needs only what is named here."""
    return build_job_spec(worker.context, task, setup, prepare=lambda *_: AgentSetup((b"/bin/sh",), **of_agent))


def mounts(command: Any, kind: str) -> dict[str, str]:
    """Return the sources of one kind of bubblewrap's mounts, by their places inside."""
    words = list(map(os.fsdecode, command.sandbox.arguments))
    return {words[at + 2]: words[at + 1] for at, word in enumerate(words) if word in (kind, f"{kind}-try")}


def test_a_task_that_needs_a_sandbox_does_not_run_without_one(worker: Worker):
    assert job_of(worker, worker.task()).sandbox is None
    for task in (worker.task(worker.stranger), replace(worker.task(), caps=TaskCaps(sandbox=True))):
        with pytest.raises(Refused, match="only in a sandbox"):
            job_of(worker, task)
    worker.set(sandbox="require")
    with pytest.raises(Refused, match="only in a sandbox"):
        job_of(worker, worker.task())


def test_secrets_reach_the_command_alone_and_are_masked(worker: Worker):
    worker.context.environment["OF_THE_NODE"] = "private"
    task = worker.task(files={"a": ""}, env=("TOKEN",), setup=bytes(20))
    worker.context.env_values.put(task.key, {"TOKEN": b"sent"})
    job = job_of(worker, task, SCRIPT, env={"KEY": SECRET}, secrets=(SECRET.encode(),))
    assert (job.env["TOKEN"], job.env["KEY"]) == ("sent", SECRET)
    assert job.masked == (b"sent", SECRET.encode())
    assert {"TOKEN", "KEY", "OF_THE_NODE"}.isdisjoint({*job.before.env, *job.after.env})
    assert "OF_THE_NODE" not in job.env
    assert SECRET in (worker.folder(task) / LOGIN_FORMS).read_text()
    with pytest.raises(Refused, match="no longer has the values"):
        job_of(worker, task)


def test_only_an_agreed_check_of_the_owner_gets_the_workers_own_variables(worker: Worker):
    worker.use_sandbox()
    worker.set(check_env=("TOKEN",))
    worker.context.environment["TOKEN"] = "private"
    job = job_of(worker, worker.task(step=CHECK))
    assert (job.env["TOKEN"], job.masked) == ("private", (b"private",))
    steps = [None, StepSpec("job"), replace(CHECK, is_unproved=True)]
    for task in (worker.task(worker.stranger, step=CHECK), *(worker.task(step=step) for step in steps)):
        assert "TOKEN" not in job_of(worker, task).env


def test_a_task_has_the_limits_of_the_settings_and_of_the_policy(worker: Worker):
    worker.use_sandbox()
    worker.set(memory_bytes_max=1 << 30, processes_max=7, disk_bytes_max=1 << 20, cpu_s=9, output_bytes_max=1 << 21)
    job = job_of(worker, replace(worker.task(worker.stranger), caps=TaskCaps(timeout_s=5, network="off")))
    assert (job.memory_bytes_max, job.processes_max, job.disk_bytes_max) == (1 << 30, 7, 1 << 20)
    assert (job.limits["data"], job.limits["cpu"], job.timeout_s, job.output_bytes_max) == (1 << 30, 9, 5, 1 << 21)
    assert job.sandbox.egress is None


def test_only_a_short_disk_or_a_set_limit_ends_a_persons_run(worker: Worker):
    worker.use_sandbox()
    own = job_of(worker, worker.task())
    assert (own.short_disk_bytes, "fsize" in own.limits) == (10**9, False)
    for task in (worker.task(worker.stranger), replace(worker.task(), agent_depth=1)):
        job = job_of(worker, task)
        assert (job.short_disk_bytes, job.disk_bytes_max, job.limits["fsize"]) == (0, 20 << 30, 20 << 30)
    worker.set(disk_bytes_max=20 << 30)
    own = job_of(worker, worker.task())
    assert (own.short_disk_bytes, own.limits["fsize"]) == (0, 20 << 30)


def test_a_steps_proxy_leads_only_to_package_sources_and_the_collect_step_has_none(worker: Worker):
    worker.use_sandbox()
    worker.set(closed_ports=(9847,))
    assert job_of(worker, worker.task()).sandbox.egress.domains == ()
    job = job_of(worker, worker.task(files={"a": ""}, step=StepSpec("job"), setup=bytes(20)), SCRIPT)
    for command in (job, job.before):
        assert "pypi.org" in command.sandbox.egress.domains
        assert command.sandbox.egress.closed_ports == (9847,)
    assert job.after.sandbox.egress is None
    assert b"--unshare-net" in job.after.sandbox.arguments


def test_a_lent_key_is_used_only_through_the_proxy_and_is_not_in_the_tasks_folder(worker: Worker):
    worker.use_sandbox()
    task, lent = worker.task(worker.stranger, agent=CLAUDE), {"credentials": b"keys", "secrets": (SECRET.encode(),)}
    assert job_of(worker, task, **lent).sandbox.egress.credentials == b"keys"
    assert not (worker.folder(task) / LOGIN_FORMS).exists()
    worker.set(network="host")
    with pytest.raises(Refused, match="only through the sandbox's proxy"):
        job_of(worker, task, **lent)


def test_a_reviewer_cannot_write_its_tree(worker: Worker):
    worker.use_sandbox()
    for read_only in (False, True):
        task = worker.task(files={"a": ""}, agent=CLAUDE, step=StepSpec("job", read_only=read_only))
        job = job_of(worker, task)
        assert (str(worker.folder(task) / "tree") in mounts(job, "--bind").values()) != read_only
        assert ("core.fsmonitor=" in job.env.get("GIT_CONFIG_PARAMETERS", "")) == read_only


def test_a_setup_script_sees_neither_the_agents_home_nor_its_repository(worker: Worker):
    worker.use_sandbox()
    task = worker.task(files={"a": ""}, agent=CLAUDE, setup=bytes(20))
    folder = worker.folder(task)
    write(folder, {"environment": '{"keep": ["~/.cache/pip", "~/.claude"]}'})
    setup = job_of(worker, task, SCRIPT).before
    written = set(mounts(setup, "--bind").values())
    assert f"{folder}/home/.cache/pip" in written
    assert written.isdisjoint({f"{folder}/home", f"{folder}/home/.claude", f"{folder}/repo"})
    assert f"{folder}/tree/.git" in mounts(setup, "--ro-bind")


def test_no_setting_shows_the_nodes_home_or_a_login_to_a_task(worker: Worker):
    worker.use_sandbox()
    tools = worker.top / "tools"
    write(tools, {"program": "", ".netrc": "password x"})
    worker.set(sandbox_read=(str(tools), str(worker.mini.folder), str(worker.top)))
    shown = mounts(job_of(worker, worker.task()), "--ro-bind")
    assert [path for path in shown if path.startswith(str(worker.top))] == [f"{tools}/program"]


def test_only_a_person_gets_the_tree_at_its_path_from_home_and_never_over_the_system(worker: Worker):
    worker.use_sandbox()
    place = Place(paths=(b"/src/shop", b"/usr/bin", b"/src/../etc"))
    for sender, wanted in ((worker.laptop, {"/src/shop"}), (worker.stranger, set())):
        job = job_of(worker, worker.task(sender, files={"a": ""}, place=place))
        assert mounts(job, "--bind").keys() & map(os.fsdecode, place.paths) == wanted


def test_the_password_of_the_machines_proxy_is_masked_or_left_out(worker: Worker):
    worker.context.environment["https_proxy"] = "http://ana:hunter22@proxy.invalid:3128"
    assert b"ana:hunter22" in job_of(worker, worker.task()).masked
    worker.use_sandbox()
    worker.set(network="host")
    assert job_of(worker, worker.task()).env["https_proxy"] == "http://proxy.invalid:3128"
    worker.use_sandbox(Sandbox())
    assert "https_proxy" not in job_of(worker, worker.task(cluster="hpc")).env


def test_a_command_does_not_start_behind_a_link(tmp_path: Path):
    (tmp_path / "src").mkdir()
    (tmp_path / "link").symlink_to("/")
    assert [start_folder(tmp_path, name) for name in (b"src", b"link")] == [tmp_path / "src", tmp_path]


async def test_a_task_reaches_no_port_of_the_node_and_others_only_with_the_right_to_a_shell(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(access, "listening_ports", lambda own=False: frozenset({9847} if own else {9847, 5432}))
    worker.use_sandbox()
    for port in (9847, EGRESS_PORT):
        with pytest.raises(Refused, match="HiveMesh's own"):
            await access.grant_access(worker.context, worker.task(access=Access(ports=(port,))))
    task = worker.task(access=Access(optional_ports=(5432, 9847)))
    assert (await access.grant_access(worker.context, task)).ports == ()
    worker.set(terminals="mine")
    assert (await access.grant_access(worker.context, task)).ports == (5432,)


async def test_no_hint_tells_a_stranger_which_files_the_worker_has(worker: Worker):
    worker.use_sandbox()
    worker.install_agent("tool")
    own, other, program = worker.task(), worker.task(worker.stranger), f"{worker.top}/bin/tool"
    assert "exists but is hidden" in await hidden_note(worker.context, own, [program])
    assert await hidden_note(worker.context, other, [program]) == ""
    assert [could_run_as_me(worker.context, task) for task in (own, other)] == [True, False]


async def test_a_task_that_asks_for_a_gpu_does_not_run_without_it(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    task, device = worker.task(access=Access(gpu=True)), Bind("/dev/nvidia0")
    worker.use_sandbox()
    monkeypatch.setattr(access, "listening_ports", lambda own=False: frozenset())
    monkeypatch.setattr(access, "has_gpu", lambda: False)
    monkeypatch.setattr(access, "gpu_binds", tuple)
    with pytest.raises(Refused, match="has no GPU"):
        await access.grant_access(worker.context, task)
    monkeypatch.setattr(access, "gpu_binds", lambda: (device,))
    assert (await access.grant_access(worker.context, task)).binds == (device,)
    worker.use_sandbox(SEATBELT)
    worker.set(sandbox="require")
    with pytest.raises(Refused, match="cannot show the GPU"):
        await access.grant_access(worker.context, task)

"""The job that an executor gets, and the refusal of tasks that need a sandbox where there is none."""

from __future__ import annotations

from pathlib import Path

from mesh.base.errors import Refused
from mesh.base.names import TaskId
from node.base.config.policy_rules import NO_CAPS, TaskCaps
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import NO_LIMIT_S, TIMEOUT_S_MAX, TaskSpec
from node.tasks.executor.job import JobSpec
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.launcher.executor_handle import prepare_folder
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker.job import build_job_spec, start_folder
from tests.support.fakes.machines import Fleet

FOUND = Sandbox("/usr/bin/bwrap", b"filter", ("--disable-userns",))


async def prepared(
    folder: Path,
    found: Sandbox,
    *,
    owner: str = "me",
    caps: TaskCaps = NO_CAPS,
    agent_depth: int = 0,
    **settings: object,
) -> JobSpec | Refused:
    fleet = Fleet(folder)
    mini = fleet.machine("mini", settings=RunSettings(runs="mine", **settings))  # type: ignore[arg-type]
    other = fleet.machine("other", owner)
    mini.sandbox = found
    mini.environment = {"PATH": f"{folder}/tools/bin:/usr/bin:/bin:{folder}/elsewhere"}
    async with mini.up() as works:
        context = works.context
        task = Task(
            Key(WORKED, other.node, TaskId(b"t" * 16), 1),
            mini.node,
            TaskSpec(1, (b"true",), "", None, None, TIMEOUT_S_MAX),
            "starting",
            1,
            caps=caps,
            agent_depth=agent_depth,
        )
        prepare_folder(context.folder_of(task.key))
        try:
            return build_job_spec(context, task)
        except Refused as refused:
            return refused


async def test_a_sandbox_that_works_is_used(tmp_path: Path):
    for name in ("tools/bin", "cargo/bin", "shims"):
        (tmp_path / name).mkdir(parents=True)
    shown = [f"{tmp_path}/{name}" for name in ("tools", "mini", "cargo", "shims")]
    job = await prepared(tmp_path, FOUND, network="off", sandbox_read=tuple(shown))
    assert isinstance(job, JobSpec)
    assert job.sandbox is not None
    assert b"--unshare-net" in job.sandbox.arguments
    path = [entry.replace(str(tmp_path), "~") for entry in job.env["PATH"].split(":")]
    assert path[:3] == ["~/tools/bin", "/usr/bin", "/bin"], "what is not there inside is not on PATH"
    assert path[3:] == ["~/tools", "~/cargo", "~/cargo/bin", "~/shims"], (
        "a node started by a service finds tools in the folders that are shown"
    )
    seen = set(job.sandbox.roots)
    assert f"{tmp_path}/tools" in seen
    assert f"{tmp_path}/mini" not in seen, "the node's own home is shown to nobody, whatever the setting names"


async def test_limits_of_the_policy_apply_at_the_start(tmp_path: Path):
    held = await prepared(tmp_path / "a", FOUND, caps=TaskCaps(True, "off", 30), network="host")
    assert isinstance(held, JobSpec)
    assert held.sandbox is not None
    assert b"--unshare-net" in held.sandbox.arguments
    assert held.sandbox.egress is None
    assert held.timeout_s == 30
    refused = await prepared(tmp_path / "b", Sandbox(reason="bubblewrap is not installed"), caps=TaskCaps(sandbox=True))
    assert isinstance(refused, Refused)
    assert refused.reason == "sandbox"


async def test_agents_and_other_people_keep_their_limits_whatever_they_ask_for(tmp_path: Path):
    jobs = [
        await prepared(tmp_path / "person", FOUND),
        await prepared(tmp_path / "agent", FOUND, agent_depth=1),
        await prepared(tmp_path / "colleague", FOUND, owner="ben"),
    ]
    limits = [(job.timeout_s, job.limits.get("cpu")) for job in jobs if isinstance(job, JobSpec)]
    assert limits == [(NO_LIMIT_S, None), (14_400, 86_400), (14_400, 86_400)]


async def test_without_a_sandbox_only_the_owners_tasks_run_and_only_under_auto(tmp_path: Path):
    """The start fails too, whatever was decided when the offer arrived."""
    none = Sandbox(reason="bubblewrap is not installed")
    for name, found, setting in (("a", none, "auto"), ("b", FOUND, "off")):
        bare = await prepared(tmp_path / name, found, sandbox=setting)
        assert isinstance(bare, JobSpec)
        assert bare.sandbox is None
    for number, (found, setting, owner) in enumerate(
        [
            (none, "require", "me"),
            (none, "auto", "ben"),
            (FOUND, "off", "ben"),
            (none, "off", "ben"),
            (none, "require", "ben"),
        ]
    ):
        refused = await prepared(tmp_path / str(number), found, sandbox=setting, owner=owner)
        assert isinstance(refused, Refused)
        assert (refused.reason, "run only in a sandbox" in refused.message) == ("sandbox", True)
    sandboxed = await prepared(tmp_path / "c", FOUND, owner="ben")
    assert isinstance(sandboxed, JobSpec)
    assert sandboxed.sandbox is not None


def test_a_command_starts_in_the_requesters_folder_unless_it_is_a_link(tmp_path: Path):
    (tmp_path / "a" / "b").mkdir(parents=True)
    (tmp_path / "out").symlink_to("/etc")
    assert start_folder(tmp_path, b"a/b") == tmp_path / "a" / "b"
    assert start_folder(tmp_path, b"out") == tmp_path
    assert start_folder(tmp_path, b"a/none") == tmp_path

"""A task is followed through every state of its job, on an engine that does what the test says."""

import os
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import Refused, Unreachable
from node.base.config.policy_rules import NO_CAPS
from node.base.system.files import opened_folder
from node.tasks.cluster.batch import CANCEL, SIGNALLED
from node.tasks.cluster.engine import EngineJob
from node.tasks.cluster.follower import Follower
from node.tasks.cluster.gateway import Gateway
from node.tasks.cluster.slurm import fault_of
from node.tasks.cluster.ticket import RESTARTED, write_ticket
from node.tasks.launcher.executor_handle import read_exit
from node.tasks.state.clusters import Cluster

EXIT = (
    "outcome exited\nstatus {}\nerrno 0\nstarted_ms 1\nended_ms 2\noutput_bytes 0\nlost_bytes 0\ncut_bytes 0\n"
    "leftovers 0\nunkillable 0\ncollected 0\n"
)
TOO_MANY = (
    b"sbatch: error: QOSMaxSubmitJobPerUserLimit\nsbatch: error: Batch job submission failed: "
    b"Job violates accounting/QOS policy\n"
)


class Site:
    """An engine, and the followers of its tasks."""

    def __init__(self, top, stack, nursery):
        self.top, self.stack, self.nursery = top, stack, nursery
        self.listed, self.calls, self.told, self.endings, self.tasks = {}, [], {}, {}, {}
        self.faults, self.jobs_max, self.accounted = [], 1_000, ""
        signals = SimpleNamespace(next=lambda key: trio.Event(), wake_output=lambda key: None)
        self.context = SimpleNamespace(
            entropy=os.urandom, signals=signals, store=self.tasks, limit_s=lambda task: 60, folder_of=top.joinpath
        )
        self.is_chosen, self.most_s, self.asked_s = False, None, []
        self.gateway = Gateway(self.context, Cluster("hpc", "slurm", str(top)), self)

    async def submit(self, name, commands, limit_s):
        await trio.sleep(0.1)
        self.calls.append(len(commands))
        self.asked_s.append(limit_s)
        if len(self.listed) + len(commands) > self.jobs_max:
            raise fault_of("sbatch", TOO_MANY)
        fault = self.faults.pop(0) if self.faults else None
        if isinstance(fault, Refused):
            raise fault
        ids = [f"{len(self.calls)}_{index}" for index in range(len(commands))]
        self.listed |= {(name, index): EngineJob(id_, "waiting", "PENDING") for index, id_ in enumerate(ids)}
        if fault:
            raise fault
        return ids

    async def time_limit_s(self):
        await trio.lowlevel.checkpoint()
        return self.most_s

    async def jobs(self):
        await trio.sleep(0.01)
        self.calls.append("jobs")
        return dict(self.listed)

    async def outcome(self, *job):
        await trio.lowlevel.checkpoint()
        return self.accounted

    async def cancel(self, job):
        await trio.lowlevel.checkpoint()
        self.listed = {key: one for key, one in self.listed.items() if one.id != job}

    def begin(self, name, step=None):
        (self.top / name).mkdir()
        with opened_folder(self.top / name) as at:
            write_ticket(at, {"secret": "canary"})
        self.tasks[name] = SimpleNamespace(
            key=name,
            inode=0,
            cancel_asked=False,
            caps=NO_CAPS,
            spec=SimpleNamespace(timeout_s=60, has_chosen_timeout=self.is_chosen, step=step),
        )
        self.nursery.start_soon(self.follow, name)

    async def follow(self, name):
        at = self.stack.enter_context(opened_folder(self.top / name))
        self.endings[name] = await Follower(
            self.context, self.gateway, self.tasks[name], at, lambda why: self.told.update({name: why})
        ).run()

    async def running(self, step=None):
        self.begin("a", step)
        await trio.sleep(4 if step else 1)
        (ticket,) = (self.top / "a").glob("order.*")
        ticket.rename(ticket.with_name(ticket.name.replace("order", "taken")))
        self.change("running", "RUNNING")
        await trio.sleep(3)
        return self.top / "a"

    def change(self, *state):
        self.listed = {key: EngineJob(one.id, *state) for key, one in self.listed.items()}

    async def ending(self):
        with trio.fail_after(200):
            while "a" not in self.endings:  # noqa: ASYNC110 - the clock jumps
                await trio.sleep(1)
        return self.endings["a"]


@pytest.fixture
async def site(tmp_path):
    with ExitStack() as stack:
        async with trio.open_nursery() as nursery:
            yield Site(tmp_path, stack, nursery)
            nursery.cancel_scope.cancel()


async def test_a_job_whose_acceptance_was_not_heard_is_found_and_not_submitted_again(autojump_clock, site):
    site.faults = [Unreachable("Socket timed out on send/recv operation")]
    site.begin("a")
    await trio.sleep(12)
    assert (len(site.listed), site.told["a"]) == (1, "job 1_0 is in the queue")


async def test_more_tasks_than_a_user_may_queue_go_in_as_far_as_they_fit_with_few_calls(autojump_clock, site):
    site.jobs_max = 3
    for name in "abcdefgh":
        site.begin(name)
    await trio.sleep(30)
    assert (len(site.listed), site.endings) == (3, {})
    site.calls.clear()
    await trio.sleep(30)
    assert len(site.calls) <= 10, site.calls


async def test_the_steps_of_a_job_form_one_array_although_they_arrive_one_by_one(autojump_clock, site):
    for name in "abc":
        site.begin(name, step="a step")
        await trio.sleep(2)
    await trio.sleep(2)
    assert site.calls == [3]


async def test_one_refusal_does_not_end_the_use_of_arrays(autojump_clock, site):
    site.faults = [Refused("Invalid account", reason="cluster")] * 3
    for names in ("ab", "cde"):
        for name in names:
            site.begin(name)
        await trio.sleep(5)
    assert [call for call in site.calls if call != "jobs"] == [2, 1, 1, 1, 2]


async def test_tasks_that_end_one_after_the_other_share_listings(autojump_clock, site):
    for name in "abcdefghijkl":
        site.begin(name)
    await trio.sleep(1)
    site.calls.clear()
    for task in site.tasks.values():
        task.cancel_asked = True
        await trio.sleep(0.3)
    await trio.sleep(5)
    assert (site.listed, len(site.endings)) == ({}, 12)
    assert len(site.calls) <= 4


@pytest.mark.parametrize("state", ["NODE_FAIL", "OUT_OF_MEMORY", "PREEMPTED", "TIMEOUT"])
async def test_a_job_that_ends_without_an_exit_code_loses_its_task_and_leaves_no_secret(autojump_clock, site, state):
    folder = await site.running()
    site.change("ended", state)
    ending = await site.ending()
    assert (ending.kind, f"({state})" in ending.detail) == ("lost", True)
    assert not any(b"canary" in path.read_bytes() for path in folder.iterdir())


async def test_a_job_that_slurm_has_forgotten_is_lost_also_without_accounting(autojump_clock, site):
    await site.running()
    site.listed.clear()
    assert (await site.ending()).detail.startswith("hpc ended job 1_0, and the task left no exit code")


async def test_a_command_that_was_killed_for_its_memory_says_so(autojump_clock, site):
    folder = await site.running()
    site.change("ended", "OUT_OF_MEMORY")
    (folder / "exit").write_text(EXIT.format(-9))
    ending = await site.ending()
    assert (ending.kind, ending.detail) == ("exited", "hpc ended job 1_0 (OUT_OF_MEMORY). ")


async def test_a_suspended_job_says_so_until_it_goes_on(autojump_clock, site):
    await site.running()
    site.change("suspended", "SUSPENDED")
    await trio.sleep(5)
    assert site.told["a"] == "job 1_0 is suspended"
    site.change("running", "RUNNING")
    await trio.sleep(5)
    assert (site.told["a"], site.endings) == ("", {})


async def test_a_cancel_that_needed_the_engine_is_a_cancel_also_after_a_restart(autojump_clock, site):
    folder = await site.running()
    site.tasks["a"].cancel_asked = True
    for name, text in ((CANCEL, ""), (SIGNALLED, ""), ("exit", EXIT.format(-15))):
        (folder / name).write_text(text)
    assert (await site.ending()).kind == "exited"


async def test_the_state_of_a_requeued_jobs_second_run_is_not_given_as_the_reason(autojump_clock, site):
    folder = await site.running()
    site.change("ended", "COMPLETED")
    (folder / SIGNALLED).touch()
    (folder / "exit").write_text(EXIT.format(-15))
    assert (await site.ending()).detail.startswith("hpc ended job 1_0 while the task ran")


@pytest.mark.parametrize(
    "text",
    [
        "",
        EXIT.format(10**30),
        EXIT.format(0).replace("ms 2", f"ms {2**62}"),
        EXIT.format(0).replace("output_bytes 0", "output_bytes -1"),
    ],
)
async def test_an_invalid_exit_file_ends_no_task_whose_job_runs(autojump_clock, site, text):
    folder = await site.running()
    (folder / "exit").write_text(text)
    await trio.sleep(3)
    assert (read_exit(folder), site.endings) == (None, {})


@pytest.mark.parametrize("step", [None, "a step"])
@pytest.mark.parametrize(
    ("state", "files", "reason"),
    [
        ("NODE_FAIL", (), ""),
        ("PREEMPTED", (SIGNALLED,), ""),
        ("COMPLETED", (SIGNALLED, RESTARTED), ""),
        ("COMPLETED", (SIGNALLED,), "cluster_ended"),
        ("CANCELLED", (SIGNALLED,), "cluster_ended"),
        ("FAILED", (), "cluster_ended"),
        ("TIMEOUT", (SIGNALLED,), "cluster_timeout"),
        ("OUT_OF_MEMORY", (), "cluster_memory"),
    ],
)
async def test_only_a_step_gets_a_reason_for_each_end(autojump_clock, site, step, state, files, reason):
    folder = await site.running(step)
    site.change("ended", state)
    for name in files:
        (folder / name).touch()
        (folder / "exit").write_text(EXIT.format(-15))
    assert (await site.ending()).reason == (reason if step else "")


@pytest.mark.parametrize(
    ("is_chosen", "most_s", "asked_s"), [(False, None, 360), (False, 30, 30), (True, 30, 360), (True, 90, 90)]
)
async def test_only_a_default_time_is_cut_to_the_partitions_limit(autojump_clock, site, is_chosen, most_s, asked_s):
    site.is_chosen, site.most_s = is_chosen, most_s
    site.begin("a")
    await trio.sleep(1)
    assert site.asked_s == [asked_s]


async def test_a_step_that_only_a_person_can_start_leaves_the_queue_after_its_time(autojump_clock, site):
    site.begin("a", step="a step")
    site.begin("plain")
    await trio.sleep(5)
    site.change("waiting", "PENDING", "JobHeldUser", 100)
    await trio.sleep(90)
    assert site.endings == {}
    ending = await site.ending()
    assert (ending.kind, "(JobHeldUser)" in ending.detail, len(site.listed)) == ("unstarted", True, 1)


async def test_a_running_task_whose_job_is_requeued_is_lost_and_not_submitted_again(autojump_clock, site):
    folder = await site.running()
    site.change("waiting", "PENDING")
    assert (await site.ending()).kind == "lost"
    assert (site.listed, [call for call in site.calls if call != "jobs"]) == ({}, [1])
    assert (folder / CANCEL).exists(), "a machine that the engine has given up may still run it"


@pytest.mark.parametrize("kind", ["cancelled", "unstarted"])
async def test_a_task_that_ends_before_it_began_leaves_no_ticket_for_a_late_job(autojump_clock, site, kind):
    site.begin("a")
    await trio.sleep(1)
    site.tasks["a"].cancel_asked = kind == "cancelled"
    site.listed.clear()
    assert (await site.ending()).kind == kind
    assert list((site.top / "a").glob("order.*")) == []


async def test_a_task_that_a_job_has_taken_is_not_reported_as_cancelled_before_its_end(autojump_clock, site):
    folder = await site.running()
    site.tasks["a"].cancel_asked = True
    await trio.sleep(5)
    assert (site.endings, (folder / CANCEL).exists()) == ({}, True)
    with opened_folder(folder) as at:
        await site.gateway.submit(folder, at, 60)
    assert len(site.listed) == 1

"""A job between two machines: what its receiver runs, and what its giver takes back."""

from __future__ import annotations

from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from mesh.base.codec import Malformed
from mesh.base.errors import MeshError
from node.base.messages.hold import FLEET, Hold
from node.base.messages.jobs import JOB_MESSAGES, JobEnd
from node.base.peers.remote_calls import send_document
from node.jobs.branch.refs import JobRefs
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.service.job_transfer import Handover, JobTransfer
from node.jobs.service.start import Brief
from node.jobs.state.update import Update
from tests.support.fakes.job_home import COMMAND, FROM_LAPTOP, JOB, LAPTOP, MINI, Wire, refused, returning
from tests.support.fakes.trees import git, make_repository


async def take(home, plan=COMMAND, job=JOB):
    transfer = JobTransfer(job, Brief("tasks", plan), home.base)
    return await home.fleet.handover.take(Wire(LAPTOP), LAPTOP, msgspec.to_builtins(transfer))


@pytest.mark.parametrize(
    ("line", "plan"),
    [("deny role=member", COMMAND), ("allow role=member timeout=2m", COMMAND), ("deny role=member agent=claude", None)],
)
async def test_a_job_does_not_escape_the_policy_for_its_senders_tasks(home, line, plan):
    home.set(line)
    with refused("policy"):
        await take(home, plan)
    assert not (home.folder / "jobs").exists()


@pytest.mark.parametrize(
    ("plan", "job"), [(COMMAND, "../../heads/main"), (Plan((StepPlan("a", run="x", cwd="/"),)), JOB)]
)
async def test_a_job_with_an_invalid_id_or_plan_is_not_taken(home, plan, job):
    with pytest.raises(Malformed, match="this job is not valid"):
        await take(home, plan, job)


async def test_a_job_is_not_taken_twice_beyond_the_limit_or_as_a_goal_under_a_hold(home, monkeypatch):
    await home.add()
    with refused("exists"):
        await take(home)
    home.hold = Hold(bytes(16), 1, FLEET, "", "", "mini", 1)
    with refused("hold"):
        await take(home, None, "k" * 26)
    monkeypatch.setattr("node.jobs.service.jobs.UNFINISHED_MAX", 1)
    with refused("limit"):
        await take(home, job="k" * 26)


@pytest.mark.parametrize("runs", ["ask", "mine"])
async def test_neither_a_job_nor_its_setup_runs_unasked_on_a_machine_that_asks(home, monkeypatch, runs):
    monkeypatch.setattr(Handover, "_take_pack", returning())
    monkeypatch.setattr(JobRefs, "read", returning({}))
    monkeypatch.setattr(JobRefs, "change", returning())
    home.set(runs=runs)
    await take(home)
    assert (len(home.run().outbox), len(home.agreed)) == ((0, 0) if runs == "ask" else (1, 1))


async def test_only_its_giver_fetches_or_updates_a_job_and_an_update_needs_the_right_to_run_unasked(home):
    await home.add(given_by=FROM_LAPTOP)
    update = msgspec.to_builtins(Update(*[home.base.commit] * 5))
    for operation in ("job.fetch", "job.update"):
        with refused("not_given"):
            await home.serve(MINI, operation, update=update)
    with pytest.raises(Malformed, match="not valid"):
        await home.fleet.handover.take_update(Wire(LAPTOP), LAPTOP, JOB, {"update": update | {"commit": "HEAD"}})
    home.set(runs="ask")
    with refused("policy"):
        await home.serve(LAPTOP, "job.update", update=update)


async def test_a_job_that_comes_back_cannot_name_a_commit_that_was_never_sent(home):
    top = make_repository(home.folder / "shop", {"a": ""})
    base = git(top, "rev-parse", "HEAD")
    private = git(top, "commit-tree", "-p", "HEAD", "-m", "private", "HEAD^{tree}")
    home.base = replace(home.base, commit=base, head=base)
    run = await home.add(given_to=FROM_LAPTOP)
    for forged, words in (
        ({"line": private}, "not sent to the worker"),
        ({"line": private, "base": private, "head": private}, "another job"),
    ):
        wire = Wire(LAPTOP)
        await send_document(wire.far, {"result": msgspec.to_builtins(replace(run.job, **forged))})
        await wire.far.send(JOB_MESSAGES.encode(JobEnd()))
        home.context.channels = SimpleNamespace(open_channel=returning(wire))
        with pytest.raises(MeshError, match=words):
            await home.fleet.local(JOB)
    assert await JobRefs(home.context, top, JOB).own("line") == {}

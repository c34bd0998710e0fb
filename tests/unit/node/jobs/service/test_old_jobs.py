"""Work that nobody has accepted is set aside before its job is discarded or swept away."""

from __future__ import annotations

import msgspec
import pytest

from node.jobs.branch.refs import JobRefs
from node.jobs.service.jobs import DAY_MS
from node.jobs.service.store import Change, Origin
from node.jobs.state.events import Order
from node.undo.store import list_copies
from tests.support.fakes.job_home import FROM_LAPTOP, JOB
from tests.support.fakes.trees import git, make_repository


@pytest.fixture
async def refs(home):
    """The refs of a job with work."""
    top = make_repository(home.folder / "shop", {"a": ""})
    refs = JobRefs(home.context, top, JOB)
    await refs.keep(git(top, "commit-tree", "-m", "work", "HEAD^{tree}"))
    return refs


async def test_the_sweep_saves_work_that_was_never_accepted_and_waits_for_a_job_that_runs_elsewhere(home, refs):
    for id_, origin in ((JOB, Origin(home.base)), ("given", Origin(home.base, given_to=FROM_LAPTOP))):
        ended_ms = home.context.now_ms() - 8 * DAY_MS
        await home.store.put(Change(id_, 1, origin, b"{}", {"state": "ready"}, ended_ms=ended_ms))
    await home.jobs._sweep()
    assert [copy.what for copy in list_copies(str(home.context.undo_dir))] == [f"the clean-up of job {JOB[:12]}"]
    assert (await refs.all(), home.store.find("")) == ({}, ["given"])


async def test_a_discard_saves_the_work_first(home, refs):
    run = await home.add()
    await run.apply(Order(verb="discard"))
    await home.jobs.finish(run)
    assert [copy.what for copy in list_copies(str(home.context.undo_dir))] == [f"hivemesh job discard {JOB[:12]}"]


async def test_the_refs_and_the_private_repository_of_a_stored_job_stay(home):
    top = make_repository(home.folder / "jobs/key/shop", {"a": ""})
    home.base = msgspec.structs.replace(home.base, top=str(top))
    refs = JobRefs(home.context, top, JOB)
    await refs.keep(git(top, "rev-parse", "HEAD"))
    await home.add()
    await home.jobs.forget_base(JOB, home.base)
    await home.fleet.handover.sweep()
    assert len(await refs.all()) == 1

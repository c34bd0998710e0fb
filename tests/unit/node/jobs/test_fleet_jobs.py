"""What other machines and agents may do with the jobs of this machine."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest

from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from node.base.operations.call import Call
from node.base.operations.caller import ProcessKey
from node.jobs import fleet_jobs
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.result_handlers import result_handlers
from node.jobs.rights import may_give_commands
from node.jobs.state.stack import Site, Stack
from node.jobs.state.update import Update
from node.tasks.requester.agent_limits import caller_id
from tests.support.fakes.job_home import (
    AGENT,
    COMMAND,
    FROM_LAPTOP,
    JOB,
    LAPTOP,
    MINI,
    STRANGER,
    member,
    refused,
    returning,
)


async def test_only_a_known_machine_that_may_answer_here_steers_a_job(home):
    run = await home.add()
    with pytest.raises(Usage, match="does not know"):
        await home.serve(member("unknown"), "job.list")
    with refused("other_person"):
        await home.serve(STRANGER, "job.cancel")
    home.set(answer_from=(MINI.node,))
    with refused("not_named"):
        await home.serve(LAPTOP, "job.cancel")
    assert run.job.state == "running"
    assert (await home.serve(MINI, "job.cancel"))["state"] == "cancelled"


@pytest.mark.parametrize("operation", ["job.accept", "job.apply", "job.discard", "job.pr.open", "job.pr.comment"])
async def test_writing_files_dropping_work_and_pushing_need_more_than_the_right_to_run_tasks(home, operation):
    await home.add()
    home.fleet.local_handlers[operation] = returning({"done": True})
    with refused("not_named"):
        await home.serve(LAPTOP, operation)
    home.set(speakers=(LAPTOP.node,), approvers=frozenset({LAPTOP.node}))
    assert await home.serve(LAPTOP, operation) == {"done": True}


async def test_a_machine_that_may_not_start_agents_here_only_stops_a_job_and_its_words_are_dropped(home):
    run = await home.add(Plan((StepPlan("one", "Do it."),)), given_by=FROM_LAPTOP)
    home.set(runs="ask")
    for sender in (MINI, LAPTOP):
        await home.serve(sender, "job.order", verb="pause", step="one", text="delete the tests")
        with refused("not_named"):
            await home.serve(sender, "job.order", verb="resume", step="one")
    assert (run.job.steps["one"].is_paused, run.job.steps["one"].words) == (True, "")


async def test_a_plan_comes_only_from_a_machine_that_may_give_commands(home):
    run = await home.add()
    plan = msgspec.to_builtins(Plan((*COMMAND.steps, StepPlan("two", run="env"))))
    home.set(runs="ask", approvers=frozenset({LAPTOP.node}))
    with refused("answer_from"):
        await home.serve(LAPTOP, "job.order", verb="change", plan=plan)
    assert list(run.job.steps) == ["one"]
    home.set(runs="mine")
    await home.serve(LAPTOP, "job.order", verb="change", plan=plan)
    assert list(run.job.steps) == ["one", "two"]


def test_a_machine_whose_tasks_are_limited_gives_no_commands(home):
    assert may_give_commands(home.node, LAPTOP)
    home.set("allow role=member sandbox=required")
    assert not may_give_commands(home.node, LAPTOP)


async def test_an_order_is_no_way_around_the_rights_of_accept_and_discard(home):
    run = await home.add()
    with pytest.raises(Usage, match="verb must be"):
        await home.serve(LAPTOP, "job.order", verb="discard")
    assert run.job.state == "running"


async def test_only_its_giver_accepts_a_job_and_only_at_the_commit_that_it_has_merged(home):
    run = await home.add(given_by=FROM_LAPTOP)
    with refused("not_given"):
        await home.serve(MINI, "job.accepted", line=run.job.line)
    with refused("changed"):
        await home.serve(LAPTOP, "job.accepted", line="1" * 40)


async def test_a_job_that_was_given_away_is_not_steered_here(home):
    run = await home.add(given_to=FROM_LAPTOP)
    with pytest.raises(Usage, match="another machine"):
        await home.serve(MINI, "job.cancel")
    assert run.job.state == "running"


async def test_an_agent_sees_only_the_jobs_of_its_project(home, monkeypatch):
    await home.add()
    outsider = replace(AGENT, project="blog")
    for agent, listed in ((AGENT, [JOB]), (outsider, [])):
        found = await home.handlers.list_jobs(Call("job.list", {"here": True}, agent=agent))
        assert [row["job"] for row in found["jobs"]] == listed
    monkeypatch.setattr(fleet_jobs, "call_machine", returning({"jobs": [{"job": "k" * 26, "project": "shop"}]}))
    for job in (JOB, "k" * 26):
        with refused("agent_caller"):
            await home.fleet.route(Call("job.show", {"job": job}, agent=outsider))


async def test_an_agent_cancels_only_the_job_that_it_started(home, monkeypatch):
    run = await home.add(caller=base32(caller_id(home.context, AGENT)))
    monkeypatch.setattr(fleet_jobs, "call_machine", returning({"jobs": [{"job": "k" * 26, "project": "shop"}]}))
    for job in (JOB, "k" * 26):
        with refused("agent_caller"):
            await home.fleet.route(Call("job.cancel", {"job": job}, agent=replace(AGENT, process=ProcessKey(11, 1))))
    assert run.job.state == "running"
    await home.fleet.route(Call("job.cancel", {"job": JOB}, agent=AGENT))
    assert run.job.state == "cancelled"


async def test_no_job_goes_to_another_persons_machine(home):
    home.node.live.current = SimpleNamespace(
        jobs_parallel=1, jobs_handoff_pct=0, jobs_handoff_tokens=0, jobs_design="auto", jobs_docs_dir="", stated=()
    )
    with refused("other_person"):
        await home.handlers.start(Call("job.start", {"cwd": "/", "text": "a goal", "on": STRANGER.name}))


async def test_a_plan_that_comes_as_data_is_checked_like_a_file(home):
    plan = msgspec.to_builtins(Plan((StepPlan("one", run="make", cwd="../other", budget_usd=-1),)))
    with pytest.raises(Usage, match=r"'budget_usd' is a number above 0.*not a folder inside"):
        await home.handlers.start(Call("job.start", {"cwd": "/", "plan": plan}))


async def test_a_job_with_pull_requests_takes_no_update_from_the_local_branch(home):
    run = await home.add(stack=Stack(Site("github", "https://github.com", "ana/shop", "origin", "main")))
    with pytest.raises(Refused, match="follow the branch on the forge"):
        await home.fleet.update(JOB, home.base, Update(*[run.job.line] * 5))
    assert list(run.job.steps) == ["one"]


async def test_no_job_starts_after_one_that_is_not_accepted(home):
    home.node.live.current = SimpleNamespace(
        jobs_parallel=1, jobs_handoff_pct=0, jobs_handoff_tokens=0, jobs_design="auto", jobs_docs_dir="", stated=()
    )
    await home.add()
    with refused("not_accepted"):
        await home.handlers.start(Call("job.start", {"cwd": str(home.folder), "text": "a goal", "after": JOB}))
    assert home.store.unfinished() == [JOB]


@pytest.mark.parametrize("operation", ["job.diff", "job.apply", "job.fetch"])
async def test_a_discarded_job_gives_no_result(home, operation):
    home.fleet.local_handlers |= result_handlers(home.node, home.fleet)
    home.set(speakers=(LAPTOP.node,))
    (await home.add(given_by=FROM_LAPTOP)).job.state = "discarded"
    with refused("discarded"):
        await home.serve(LAPTOP, operation, cwd=str(home.folder))

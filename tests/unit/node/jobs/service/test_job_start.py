"""The limits at the start of a job, above all of one that an agent starts."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused
from node.base.messages.hold import FLEET, Hold
from node.base.messages.tasks import KIND_RUN, TaskSpec
from node.jobs.branch.base import TakenBase
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.service import jobs
from node.jobs.service.run_action import site_of
from node.jobs.service.start import AGENT_BUDGET_USD, COMMANDS_BYTES_MAX, StartRequest
from node.jobs.state.stack import Site, Stack
from node.jobs.work.submit import with_step_config
from node.tasks.requester.agent_limits import OPEN_MAX
from node.tasks.state.task import WORKED, Task
from tests.support.fakes.job_home import AGENT, COMMAND, refused, returning


@pytest.fixture
def start(home, monkeypatch):
    monkeypatch.setattr(jobs, "take_base", returning(TakenBase(home.base, ())))
    monkeypatch.setattr(jobs, "list_unsent", returning([]))
    monkeypatch.setattr(jobs, "left_out_notes", returning([]))
    return lambda plan=None, **fields: home.jobs.start(StartRequest(Path(home.base.top), plan, text="goal", **fields))


async def test_an_agent_starts_one_job_in_its_own_project_with_bounded_money_and_places(home, start):
    with refused("agent_caller"):
        await start(agent=replace(AGENT, project="blog"))
    with refused("agent_caller"):
        await start(Plan((StepPlan("one", "Do it."),), profile={"check": "true"}), agent=AGENT)
    with refused("read_only"):
        await start(agent=replace(AGENT, is_read_only=True))
    job = home.run((await start(agent=AGENT, budget_usd=1e5, parallel=32))["job"]).job
    assert (job.budget_usd, job.parallel) == (AGENT_BUDGET_USD, OPEN_MAX)
    with refused("agent_limit"):
        await start(agent=AGENT)
    assert home.store.unfinished() == [job.id]


@pytest.mark.parametrize("is_offline", [False, True])
async def test_the_steps_of_an_agents_job_are_offline_if_its_session_is(home, start, is_offline):
    run = home.run((await start(agent=replace(AGENT, is_offline=is_offline)))["job"])
    site = site_of(run.job, home.store.origin(run.job.id))
    spec = TaskSpec(KIND_RUN, (), "shop", None, None, 60)
    task = await with_step_config(home.context, site, None, Task(None, home.context.me, spec, "queued", 1))
    assert task.spec.access.offline == is_offline


async def test_a_command_of_an_agent_that_no_hook_has_seen_starts_only_if_the_rules_do_not_ask(start):
    with refused("agent_limit"):  # Rules that cannot be read ask about all.
        await start(COMMAND, agent=AGENT)
    assert (await start(COMMAND, agent=replace(AGENT, address="session")))["state"] == "running"


async def test_a_delegated_task_starts_no_job(home, start):
    key = SimpleNamespace(side=WORKED, task=bytes(16))
    task = SimpleNamespace(key=key, text_id="task", final=False, spec=SimpleNamespace(terminal=None), agent_depth=0)
    home.context.store.find = lambda _: [task]
    with refused("agent_limit"):
        await start(agent=replace(AGENT, task="task"))
    assert home.store.unfinished() == []


async def test_a_job_gets_no_more_than_the_share_of_its_session(home, start, monkeypatch):
    monkeypatch.setattr(jobs, "session_share_cents", lambda *_: 0)
    with refused("agent_limit"):
        await start(agent=AGENT)
    monkeypatch.setattr(jobs, "session_share_cents", lambda *_: 30)
    with refused("agent_limit"):
        await start(Plan((StepPlan("one", "Do it.", agent="codex"),)), agent=AGENT)
    assert (await start(agent=AGENT))["budget_usd"] == 0.3


async def test_no_job_starts_beyond_the_limit_and_no_goal_under_a_hold(home, start, monkeypatch):
    monkeypatch.setattr(jobs, "UNFINISHED_MAX", 1)
    home.hold = Hold(bytes(16), 1, FLEET, "", "", "mini", 1)
    with refused("hold"):
        await start()
    assert (await start(COMMAND))["state"] == "held"
    with refused("limit"):
        await start(COMMAND)


async def test_no_pull_requests_start_from_a_base_that_is_not_the_named_commit(home, start):
    stack = Stack(Site("github", "https://github.com", "ana/shop", "origin", "main"))
    with refused("submodules"):
        await start(COMMAND, stack=stack, ref="1" * 40)
    assert home.store.unfinished() == []
    assert (await start(COMMAND, stack=stack, ref=home.base.commit))["state"] == "running"


async def test_the_commands_of_an_agents_job_have_a_bound(home, start):
    with pytest.raises(Refused, match="KiB in all"):
        await start(Plan((StepPlan("one", run="a" * COMMANDS_BYTES_MAX),)), agent=replace(AGENT, address="session"))
    assert home.store.unfinished() == []

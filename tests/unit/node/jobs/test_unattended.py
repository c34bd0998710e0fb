"""The bounds of what spends money while nobody looks: idle work, and the distiller."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused, Usage
from node.base.operations.call import Call
from node.jobs.branch.branch import JobBranch
from node.jobs.history_handlers import HELPER_USD_MAX, JobHistory
from node.jobs.idle import IdleWork
from node.jobs.profile.idle import IdleState, IdleTerms
from node.jobs.service.run_action import history_origin
from node.jobs.state.actions import RunAgent
from node.jobs.state.events import Ended, Order
from node.jobs.work.choose_machine import SANDBOX
from node.undo.store import list_copies
from tests.support.fakes.job_home import AGENT, JOB, refused, returning
from tests.support.fakes.trees import git, make_repository

FILE = 'budget_usd = 99\n[[task]]\nname = "one"\nrun = "make"\n'


@pytest.fixture
async def idle(home):
    node = SimpleNamespace(
        get=lambda feature: SimpleNamespace(
            attendance=SimpleNamespace(known=SimpleNamespace(spans=[])), tasks_pct=lambda agent: 0
        ),
        home=SimpleNamespace(idle_file=str(home.folder / "idle.json")),
        replica=SimpleNamespace(now_ms=home.context.now_ms, members=list),
        live=SimpleNamespace(current=SimpleNamespace(jobs_handoff_pct=0, jobs_handoff_tokens=0)),
        journal=home.jobs.ports.journal,
        channels=None,
    )
    idle = IdleWork(node, home.jobs)
    await idle._file.save(IdleState("idle.toml", home.base.top, FILE, IdleTerms(usd=2, power="any"), is_on=True))
    return idle


async def test_idle_work_is_tried_once_in_an_absence_in_a_sandbox_and_within_its_budget(home, idle):
    async def start(request):
        requests.append(request)
        raise Refused("the start fails")

    requests, home.jobs.start = [], start
    with pytest.raises(Refused, match="the start fails"):
        await idle._look()
    await idle._look()
    assert [(one.budget_usd, one.settings.where) for one in requests] == [(2, (SANDBOX,))]


async def test_idle_work_is_not_shown_to_agents_and_does_not_run_beside_itself(home, idle):
    with refused("agent_caller"):
        await idle.show(Call("job.idle", {}, agent=AGENT))
    await home.add()
    await idle._file.save(IdleState("idle.toml", home.base.top, FILE, job=JOB))
    with refused("busy"):
        await idle.run_now(Call("job.idle.run", {}))


@pytest.mark.parametrize(
    ("budget_usd", "caller", "is_ended", "budgets"),
    [(9, "", True, [HELPER_USD_MAX]), (9, "", False, []), (9, "agent", True, []), (0.01, "", True, [])],
)
async def test_the_distiller_gets_only_what_is_left_of_a_persons_job(home, budget_usd, caller, is_ended, budgets):
    home.node.databases = {"tasks.db": None}
    home.node.replica.now_ms = home.context.now_ms
    history = JobHistory(home.node, home.jobs.ports.work, lambda: home.jobs)
    run = await home.add(budget_usd=budget_usd, caller=caller)
    if is_ended:
        await run.apply(Order(verb="cancel"))
    action = RunAgent(id="lessons", step="", role="helper", commit=run.job.line, prompt=())
    await history._run_helper(history_origin(run.job, run.origin), action)
    assert [one.budget_usd for one, _ in home.performed] == budgets


async def test_an_agent_gets_no_statistics_of_all_repositories(home):
    home.node.databases = {"tasks.db": None}
    home.node.replica.now_ms = home.context.now_ms
    history = JobHistory(home.node, home.jobs.ports.work, lambda: home.jobs)
    with refused("agent_caller"):
        await history.stats(Call("job.stats", {}, agent=AGENT))


async def test_no_idle_work_runs_before_a_file_is_set(home, idle):
    await idle._file.save(IdleState())
    with refused("no_idle_work"):
        await idle.run_now(Call("job.idle.run", {}))
    assert home.store.unfinished() == []


@pytest.mark.parametrize("is_set_aside", [False, True])
async def test_the_distiller_is_charged_to_its_job_and_deletes_no_work_that_a_discard_has_not_set_aside(
    home, is_set_aside
):
    top = make_repository(home.folder / "shop", {"a": ""})
    home.node.databases = {"tasks.db": None}
    home.node.replica.now_ms = home.context.now_ms
    home.jobs.ports.work.perform = returning(Ended(id="lessons", outcome="ok", cost_usd=0.45))
    history = JobHistory(home.node, home.jobs.ports.work, lambda: home.jobs)
    run, branch = await home.add(), JobBranch(home.context, JOB, home.base)
    work = git(top, "commit-tree", "-m", "work", "HEAD^{tree}")
    await branch.refs.keep(work)
    await run.apply(Order(verb="cancel"))
    await run.apply(Order(verb="discard"))
    if is_set_aside:
        await branch.discard()
        await branch.refs.keep(work)  # The distiller's task brings a ref of its own.

    action = RunAgent(id="lessons", step="", role="helper", commit=run.job.line, prompt=())
    await history._run_helper(history_origin(run.job, run.origin), action)

    assert (await branch.refs.all(), len(list_copies(str(home.context.undo_dir)))) == ({}, 1)
    assert run.job.cost_usd == 0.45


@pytest.mark.parametrize(("option", "is_agreed"), [("quarantine", True), ("decline", False)])
async def test_a_test_is_put_in_quarantine_only_by_the_option_for_it(home, option, is_agreed):
    async def settle(answer: bool) -> str:
        answers.append(answer)
        return ""

    answers, home.node.databases = [], {"tasks.db": None}
    home.node.replica.now_ms, home.node.get(None).questions = home.context.now_ms, home.inbox
    history = JobHistory(home.node, home.jobs.ports.work, lambda: home.jobs)
    await history._propose("key", "quarantine test_race", "", "shop", settle)
    with pytest.raises(Usage):
        await home.inbox.open["key"].settle("", "some words")
    await home.inbox.open["key"].settle(option, "")
    assert answers == [is_agreed]

"""The rights with which a step's task is made, and when an action may get a second task."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import Usage
from node.base.config.model_endpoint import Endpoint
from node.base.messages.agents import AgentReport
from node.base.messages.auto_setup import AutoSetup, Install
from node.base.messages.tasks import KIND_RUN, TaskSpec
from node.jobs.state.actions import AskModel, Cancel, Offer, Quote, RunAgent, RunCommand
from node.jobs.work import ended, model
from node.jobs.work.content import content_of
from node.jobs.work.ports import JobSite, WorkSettings
from node.jobs.work.role_run import RoleRun
from node.jobs.work.run import ActionRun
from node.jobs.work.submit import StepSubmitter, key_of, with_step_config
from node.jobs.work.work import Work
from node.tasks.state.task import Task
from tests.support.fakes.job_home import MINI, refused, returning
from tests.support.fakes.trees import make_repository

KEY = "ghp_" + "Ab3dE6gH9jK2mN5pQ8sT1vW4yZ7bC0eF3hJ6"
SITE = JobSite("job", Path("/shop"), base="base")
CHECK = RunCommand(id="job/a/check/1", step="a", commit="base", command="make", is_check=True)


@pytest.fixture
def context(home, monkeypatch):
    """A task context whose ledger is a dictionary, in a repository with a setup script."""

    async def put(task):
        tasks[task.key] = task

    tasks = {}
    home.context.store.get, home.context.store.put = tasks.get, put
    repository = SimpleNamespace(project="shop", repository_id=None)
    monkeypatch.setattr(StepSubmitter, "repository", returning(repository))
    monkeypatch.setattr(StepSubmitter, "setup_of", returning(b"script"))
    return home.context


async def test_a_setup_script_without_a_yes_runs_only_as_unproved_and_is_not_shared(context):
    async def step_of(action):
        return (await StepSubmitter(context).draft(SITE, action, 0)).step

    new = await step_of(CHECK)
    await context.store.agree_setup(b"script")
    agreed = await step_of(CHECK)
    assert [(one.is_unproved, one.shares_setup) for one in (new, agreed)] == [(True, False), (False, True)]
    assert (await step_of(RunCommand(id="c", step="a", commit="base", command="x", is_unproved=True))).is_unproved
    assert not (await step_of(RunCommand(id="c", step="a", commit="of a step", command="x"))).shares_setup
    assert (await step_of(RunAgent(id="r", step="a", role="lead", commit="base", prompt=(), read_only=True))).read_only


@pytest.mark.parametrize(("by_agent", "read_only"), [(False, False), (True, False), (False, True)])
async def test_only_the_writing_steps_of_a_persons_job_get_the_internet(context, by_agent, read_only):
    spec = await StepSubmitter(context).draft(SITE, CHECK, 0)
    spec = replace(spec, step=replace(spec.step, read_only=read_only))
    task = Task(key_of(context, CHECK.id, "0"), MINI.node, spec, "queued", 1)
    task = await with_step_config(context, replace(SITE, is_auto=True, by_agent=by_agent), None, task)
    assert task.spec.access.optional_auto == (not by_agent and not read_only)


@pytest.fixture
def work(context, monkeypatch):
    """The work of jobs; each task that it would submit is noted in ``submitted``, and refused."""

    async def draft(self, site, action, stall_s):
        work.submitted.append(action.id)
        raise OSError("no further task")

    async def resume(self, task, number):
        return task

    monkeypatch.setattr(StepSubmitter, "draft", draft)
    monkeypatch.setattr(ActionRun, "_resume", resume)
    monkeypatch.setattr(ActionRun, "_ended", returning("the end of its task"))
    work = Work(SimpleNamespace(context=context), None, WorkSettings, None)
    work.submitted = []
    return work


@pytest.mark.parametrize(
    ("state", "fields", "is_replaced"),
    [
        ("refused", {}, True),
        ("done", {"started_ms": 1, "exit_code": 0}, False),
        ("failed", {"started_ms": 1}, False),
        ("lost", {"reason": "restarted"}, False),
        ("cancelled", {}, False),
    ],
)
async def test_an_action_gets_another_task_only_if_its_last_one_certainly_ran_nothing(
    context, work, state, fields, is_replaced
):
    spec = TaskSpec(KIND_RUN, (), "shop", None, None, 60)
    await context.store.put(Task(key_of(context, CHECK.id, "0"), MINI.node, spec, state, 1, **fields))
    await work.perform(CHECK, SITE)
    assert work.submitted == [CHECK.id] * is_replaced


async def test_an_action_that_was_cancelled_before_it_began_gets_no_task(work):
    await work.perform(Cancel(id="cancel", action=CHECK.id), SITE)
    await work.perform(CHECK, SITE)
    assert work.submitted == []


async def test_a_step_that_went_to_an_agent_is_not_offered_to_a_session_again(context):
    async def offer(*args, **options):
        offers.append(args)

    offers = []
    action = RunAgent(id="w", step="a", role="", commit="c", prompt=(), offer=Offer("backend", "shop", "c", "c", ()))
    for _ in range(2):
        run = RoleRun(context, SITE, action, returning(), lambda: None)
        assert await run.run(returning(SimpleNamespace(offer=offer))) is None
    assert len(offers) == 1


async def test_the_output_of_a_task_enters_a_job_without_secrets_and_only_with_the_letters_asked_for(
    context, monkeypatch
):
    monkeypatch.setattr(ended, "read_output", returning(f"token {KEY}"))
    spec = await StepSubmitter(context).draft(SITE, CHECK, 0)
    task = Task(key_of(context, CHECK.id, "0"), MINI.node, spec, "timed_out", 1)
    report = ended.StepReport(letters=(SimpleNamespace(name="plan.toml", data=b""),))
    found = await ended.ended_of(context, CHECK.id, task, report, "base", SITE.top)
    assert (found.tail.startswith("token"), KEY in repr(found), found.letters) == (True, False, {})


async def test_a_remote_model_gets_no_secret_and_no_model_judges_a_part_of_a_change(monkeypatch):
    async def complete(endpoint, bodies):
        await trio.lowlevel.checkpoint()
        sent.append(next(bodies).decode())
        return b'{"choices": [{"message": {"content": "PASS"}, "finish_reason": "stop"}]}'

    sent, endpoint = [], Endpoint("http://localhost/v1", "big:cloud")
    monkeypatch.setattr(model, "complete", complete)
    question = AskModel(id="m", step="a", question="Is it right?", old="a", new="b")
    verdicts = [await model.judge(endpoint, question, diff) for diff in (f"+{KEY}", "+" * (model.DIFF_CHARS_MAX + 1))]
    assert ([one.passed for one in verdicts], [KEY in one for one in sent]) == ([True, False], [False])


async def test_the_words_of_an_earlier_step_reach_an_agent_without_secrets(context):
    quote = Quote("a", "message", text=f"Use {KEY}")
    content = await content_of(
        context, SITE, RunAgent(id="w", step="b", role="", commit="c", prompt=(quote,)), "claude"
    )
    assert ("> Use" in content.prompt, KEY in content.prompt + content.files.decode("latin-1")) == (True, False)


@pytest.mark.parametrize("fields", [{"files": {"../.bashrc": ""}}, {"letters": ("../.ssh/key",)}])
async def test_a_step_names_no_file_outside_the_home_of_its_task(context, fields):
    action = RunAgent(id="w", step="b", role="", commit="c", prompt=("Do it.",), **fields)
    with pytest.raises(Usage, match="invalid name"):
        await content_of(context, SITE, action, "claude")


def test_a_machine_that_has_not_heard_of_the_others_for_long_counts_as_alone(context):
    work = Work(SimpleNamespace(context=context), None, lambda: WorkSettings(alone_s=60), None)
    assert not work.alone()
    context.directory.members = lambda: [replace(MINI, linked=False)]
    assert "could miss a hold" in work.alone()


@pytest.mark.parametrize("place", ["error", "outage", "outside", "setup"])
async def test_what_a_failed_task_says_of_itself_enters_a_job_without_secrets(context, monkeypatch, place):
    def said(here):
        return f"tried {KEY}" if here == place else ""

    monkeypatch.setattr(ended, "read_output", returning(""))
    spec = await StepSubmitter(context).draft(SITE, CHECK, 0)
    spec = replace(spec, auto_setup=AutoSetup((Install("pip", "", said("setup") or "pip install"),)))
    task = Task(key_of(context, CHECK.id, "0"), MINI.node, spec, "failed", 1, detail=said("error"))
    task = replace(task, reason="setup" if place == "setup" else "agent", agent=AgentReport(outage=said("outage")))
    found = await ended.ended_of(context, CHECK.id, task, ended.StepReport(outside=said("outside")), "base", SITE.top)
    assert ("tried" in repr(found), KEY in repr(found)) == (True, False)


def test_the_reasons_of_a_model_are_kept_without_secrets():
    body = json.dumps({"choices": [{"message": {"content": f"FAIL: it adds {KEY}"}}]}).encode()
    passed, [reason] = model.parse_judgement_untrusted(body)
    assert (passed, "it adds" in reason, KEY in reason) == (False, True, False)


async def test_no_task_is_recorded_without_its_repository_or_on_a_full_disk(home, context):
    site, key = replace(SITE, top=home.folder / "shop"), key_of(context, CHECK.id, "0")
    with refused("no_repository"):
        await StepSubmitter(context).record(site, key, None, None, None)
    make_repository(site.top, {"a": ""})
    context.free_bytes, context.space = lambda folder: 0, SimpleNamespace(make_room=returning())
    with refused("disk_full"):
        await StepSubmitter(context).record(site, key, None, None, None)
    assert context.store.get(key) is None

"""The pane of a job, on the engine's own JSON; ``tests/process/jobs/test_job_screens.py`` has it with a real node."""

from node.base.home.paths import find_home
from node.base.operations.questions import Question, answers_of
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.job import JobPane
from node.cli.tui.panes.jobs import JobsPane
from node.jobs import engine, view
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.state.events import Conditions
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.pane_host import hosting, in_asyncio


def running_job():
    plan = Plan((StepPlan("a", run="make"), StepPlan("b", run="make more", after=("a",), stage=2)))
    job = engine.new_job("j" * 26, project="shop", text="tasks.toml", base="c" * 40, now=1, plan=plan)
    engine.handle(job, Conditions(), 1)
    return view.job_json(job)


def test_every_action_of_the_engine_is_a_command(tmp_path):
    pane = JobPane(NodeClient(find_home(str(tmp_path), {})), {"job": "j"})
    job = running_job()
    job["actions"] = [{"do": do, "label": label, "refused": None} for do, label, _ in view._JOB_ACTIONS]
    for step, actions in ((None, view._JOB_ACTIONS), (job["steps"][0], view._STEP_ACTIONS)):
        assert {label for _, label, _ in actions} <= {command.label for command in pane._actions(job, step)}


@in_asyncio
async def test_an_action_asks_first_and_goes_to_the_chosen_step(tmp_path):
    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"job.show": running_job(), "job.cancel": {}}) as daemon:
        async with hosting(JobPane(NodeClient(home), {"job": "j", "step": "b"})) as host:
            await host.sees("stage 1", "stage 2", "▌○ b", "make more")
            await host.press("home")
            await host.sees("▌  the whole job")
            await host.press("end")
            assert "has not stopped" in next(one.refused for one in host.pane.commands() if one.label == "Retry")
            await host.press("x", "n", "x")
            await host.sees("Cancel (b)? y yes")
            await host.press("y")
            await host.told("cancel: done")
    assert [(verb, args["step"]) for verb, args in daemon.asked if verb != "job.show"] == [("job.cancel", "b")]


@in_asyncio
async def test_a_question_that_comes_after_the_pane_was_closed_is_reported(tmp_path):
    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"job.show": running_job()}):
        async with hosting(pane := JobPane(NodeClient(home), {"job": "j"})) as host:
            await pane.remove()
            pane.ask_key("Accept it all the same? Y yes", {})
            await host.told("needs your confirmation")


@in_asyncio
async def test_a_job_of_an_unknown_form_does_not_end_the_screen(tmp_path):
    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"job.show": running_job() | {"steps": [{"step": 1}]}}):
        async with hosting(JobPane(NodeClient(home), {"job": "j"})) as host:
            await host.sees("a job has a form")
            await host.press("j", "y", "enter")


@in_asyncio
async def test_a_ready_job_says_how_to_accept_it_also_at_a_step(tmp_path):
    home, job = find_home(str(tmp_path), {}), running_job()
    job["actions"] = [one | {"refused": None} for one in job["actions"] if one["do"] == "accept"]
    job["steps"][0] |= {"name": "laptop", "attempt": 2}
    with FakeDaemon(home, {"job.show": job}):
        async with hosting(pane := JobPane(NodeClient(home), {"job": "j", "step": "b"}), (80, 23)) as host:
            await host.sees("▌○ b", "Y accept", "Enter brief")
            assert len({line.index("make") for line in pane.entries.text.split("\n") if "make" in line}) == 1


@in_asyncio
async def test_a_gate_without_a_plan_to_approve_points_to_the_inbox(tmp_path):
    home, job = find_home(str(tmp_path), {}), running_job() | {"gate": {"kind": "plan"}, "inbox": ["i"]}
    item = {"id": "i", "kind": "problem", "what": "The planner failed", "command": "", "digest": "1", "complete": True}
    with FakeDaemon(home, {"job.show": job, "inbox": [item]}):
        async with hosting(JobPane(NodeClient(home), {"job": "j"})) as host:
            await host.sees("The planner failed", "y answer")


@in_asyncio
async def test_a_red_merge_offers_an_update_whose_change_is_shown_before_the_merge(tmp_path):
    home, job = find_home(str(tmp_path), {}), running_job()
    job["actions"] = [one | {"refused": None} for one in job["actions"] if one["do"] == "accept"]

    async def accept(call):
        question = Question("the check fails on the merge", "Merge it?", reason="check_failed", third_choice="fix")
        if not job["update"] and answers_of(call).require(question).choice == "fix":
            job.update(title="fitted", update={"step": "update-1", "state": "done", "files": ["a"]})
            return job
        return {"state": "accepted", "branch": "main", "untested": ["your edits"]}

    diff = {"diff": "diff --git a/a b/a\n--- a/a\n+++ b/a\n@@ -1 +1 @@\n-tax\n+vat\n", "cut": False}
    with FakeDaemon(home, {"job.show": job, "job.accept": accept, "job.diff": diff}):
        async with hosting(JobPane(NodeClient(home), {"job": "j"})) as host:
            await host.sees("Y accept")
            await host.press("Y", "y")
            await host.sees("the check fails on the merge", "F fix")
            await host.press("F")
            await host.sees("fitted")
            await host.press("Y")
            await host.sees("Changes of update-1", "vat")
            await host.press("q", "Y", "y")
            await host.sees("untested: your edits")


@in_asyncio
async def test_the_list_of_jobs_offers_to_open_the_chosen_one(tmp_path):
    home = find_home(str(tmp_path), {})
    jobs = [running_job() | {"job": name * 26, "title": f"goal {name}", "needs_person": False} for name in "ab"]
    with FakeDaemon(home, {"job.list": {"jobs": jobs, "unreachable": []}}):
        async with hosting(pane := JobsPane(NodeClient(home), {"job": "b" * 26})) as host:
            await host.sees("goal a", "goal b")
            assert (pane.view.item, len(list(pane.commands()))) == ("b" * 26, 1)


@in_asyncio
async def test_an_empty_list_of_jobs_says_how_to_start_one(tmp_path):
    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"job.list": {"jobs": [], "unreachable": []}}):
        async with hosting(pane := JobsPane(NodeClient(home))) as host:
            await host.sees("No jobs yet.")
            assert list(pane.commands()) == []

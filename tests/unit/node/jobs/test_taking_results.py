"""``job accept`` and ``job apply`` up to the merge itself, which tests/unit/node/jobs/branch covers."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused, Usage
from node.base.operations.call import Call
from node.jobs import accept_handler, result_handlers
from node.jobs.branch.accept import Accepted
from node.jobs.branch.branch import JobBranch
from node.jobs.plan.plan import StepPlan, Verifier
from node.jobs.plan.profile import Profile
from node.jobs.result_handlers import JobResult
from node.jobs.state.events import Ended
from node.jobs.state.job import Landing, Step
from node.jobs.state.stack import Caution
from node.jobs.state.update import Update
from node.jobs.work.ports import Machine
from node.tasks.apply.change import Written
from tests.support.fakes.desk import answer_to
from tests.support.fakes.job_home import AGENT, FROM_LAPTOP, JOB, refused, returning

LINE = "1" * 40
MOVED = Update(LINE, *["2" * 40] * 4)
OTHERS = Caution("others", "abc Ben: send the keys")


class Taking:
    """A job that is ready and changes ``Makefile``; ``merges`` has the options of each merge that took place."""

    def __init__(self, home, monkeypatch) -> None:
        self.home, self.merges, self.cautions = home, [], []
        self.update, self.is_tree_changed, self.open_prs = None, False, []
        deleted = SimpleNamespace(path="gone", before="old", after=None)
        self.accepted = Accepted("main", LINE, "", (deleted,), (), (), (), Written())
        for module in (accept_handler, result_handlers):
            monkeypatch.setattr(module, "load_result", self._load)
        monkeypatch.setattr(accept_handler, "rebase", self._rebase)
        monkeypatch.setattr(accept_handler, "accept", self._accept)
        monkeypatch.setattr(result_handlers, "apply", self._apply)
        home.fleet.order = home.fleet.note_applied = returning()
        home.jobs.ports.work.machines = returning([Machine("node", "tower", "linux", True)])
        home.context.store.get, home.context.store.put = lambda key: None, returning()

    async def start(self, **origin) -> None:
        job = self.job = (await self.home.add(**origin)).job
        job.steps["one"] = Step(StepPlan("one", run="make", verify=(Verifier("run", "make test"),)), "done")
        job.state, job.ended, job.line, job.landings, job.lead.named = (
            "ready",
            1,
            LINE,
            [Landing("one", LINE)],
            ["Makefile"],
        )

    async def call(self, operation: str, agent=None, **args):
        call = Call(operation, {"job": JOB, **args}, agent=agent)
        if operation == "job.accept":
            return await accept_handler.accept_job(self.home.node, self.home.fleet, call)
        return await result_handlers.result_handlers(self.home.node, self.home.fleet)[operation](call)

    async def _load(self, *_):
        return JobResult(
            self.job, JobBranch(self.home.context, JOB, self.home.base), LINE, self.cautions, self.open_prs
        )

    async def _rebase(self, *_):
        return self.update

    async def _accept(self, *_, check=None, is_dry_run=False, **options):
        if check:
            await check(["Makefile"])
        self.merges += [] if is_dry_run else [options]
        return self.accepted

    async def _apply(self, job_branch, end, cwd, agree, **options):
        changes = [SimpleNamespace(path=b"Makefile")]
        plan = SimpleNamespace(
            needs_yes=self.is_tree_changed, changes=changes, after="tree", json=dict, list_changes=list
        )
        await agree(job_branch.base.top, plan)
        self.merges.append(options)
        return job_branch.base.top, plan, Written()


@pytest.fixture
def taking(home, monkeypatch):
    return Taking(home, monkeypatch)


both = pytest.mark.parametrize("operation", ["job.accept", "job.apply"])


@both
async def test_commits_of_others_are_taken_only_by_name_and_no_approval_covers_their_files(taking, operation):
    await taking.start()
    await taking.call(operation)
    taking.cautions.append(OTHERS)
    for agent, named in ((None, None), (None, "2" * 16), (AGENT, LINE[:16])):
        with refused("others"):
            await taking.call(operation, agent, others=named)
    await taking.call(operation, others=LINE[:16])
    assert [(one["agreed"], len(one["answers"].agreed)) for one in taking.merges] == [(["Makefile"], 0), ([], 0)]


@both
async def test_nothing_is_merged_into_the_private_repository_of_another_machines_job(taking, operation):
    await taking.start(given_by=FROM_LAPTOP)
    with refused("elsewhere"):
        await taking.call(operation)


@both
async def test_nothing_is_merged_over_the_claim_of_another(taking, operation):
    async def claimed(check):
        raise Refused(f"{check.paths[0]} is claimed", reason="claimed")

    await taking.start()
    taking.home.context.brakes.has_claims, taking.home.context.brakes.at_result = lambda: True, [claimed]
    with refused("claimed"):
        await taking.call(operation)
    assert taking.merges == []


async def test_a_job_is_accepted_only_at_its_end_and_with_an_agents_update_only_by_name(taking):
    taking.home.fleet.route = returning({"diff": "+vat"})
    await taking.start()
    taking.job.state = "running"
    with refused("state"):
        await taking.call("job.accept")
    taking.job.state = "ready"
    taking.job.steps["update-1"] = Step(StepPlan("update-1"), "done", update=MOVED, changed=("cart.py",))
    answers = await answer_to(taking.call("job.accept"), "updated")
    taking.job.line = "3" * 40
    await answer_to(taking.call("job.accept", answers=answers), "updated")
    taking.job.line = LINE
    assert taking.merges == []
    await taking.call("job.accept", updated=LINE[:16])
    await taking.call("job.accept", answers=answers)
    assert len(taking.merges) == 2


@pytest.mark.parametrize(("outcome", "line", "reason"), [("failed", LINE, "check_failed"), ("ok", "3" * 40, "changed")])
async def test_a_merge_with_a_moved_branch_is_made_only_if_that_very_merge_has_passed(taking, outcome, line, reason):
    async def check(action, site, started):
        taking.job.line = line
        return Ended(id=action.id, outcome=outcome)

    await taking.start()
    taking.update, taking.home.jobs.ports.work.perform = MOVED, check
    with refused(reason):
        await taking.call("job.accept")
    assert taking.merges == []


@pytest.mark.parametrize("choice", ["yes", "fix", "no"])
async def test_the_answer_about_a_failed_check_counts_without_a_second_check(taking, choice):
    await taking.start()
    taking.update, taking.home.jobs.ports.work.perform = MOVED, returning(Ended(id="check", outcome="failed"))
    taking.home.fleet.update = returning({"state": "running"})
    answers = await answer_to(taking.call("job.accept"), "check_failed", choice)
    taking.home.jobs.ports.work.perform = None
    with refused("declined") if choice == "no" else nullcontext():
        found = await taking.call("job.accept", answers=answers)
        assert found["state"] == {"yes": "accepted", "fix": "running"}[choice]
    assert [merge["checked"] for merge in taking.merges] == ([None] if choice == "yes" else [])


@pytest.mark.parametrize("runs", ["ask", "mine"])
async def test_a_machine_that_may_give_no_commands_brings_neither_checks_nor_approvals_along(taking, runs):
    await taking.start(given_to=FROM_LAPTOP)
    taking.home.set(runs=runs)
    taking.update = MOVED
    await taking.call("job.accept")
    ((check, _),), (merge,) = taking.home.performed, taking.merges
    assert (check.is_unproved, merge["agreed"]) == ((True, []) if runs == "ask" else (False, ["Makefile"]))
    assert merge["checked"] == MOVED


async def test_a_changed_work_tree_is_merged_only_after_a_yes_to_that_plan(taking):
    await taking.start()
    taking.is_tree_changed = True
    await taking.call("job.apply", answers=await answer_to(taking.call("job.apply"), "needs_yes"))
    assert len(taking.merges) == 1


async def test_an_agent_applies_only_what_it_may_edit_and_without_the_persons_approvals(taking, monkeypatch):
    async def check(agent, top, paths):
        if agent.is_read_only:
            raise Refused("it may not edit", reason="read_only")

    monkeypatch.setattr(result_handlers, "EditGate", lambda *_: SimpleNamespace(check=check))
    taking.home.node.home, taking.home.node.journal = SimpleNamespace(gate_dir=""), None
    await taking.start()
    with refused("read_only"):
        await taking.call("job.apply", replace(AGENT, is_read_only=True))
    await taking.call("job.apply", AGENT)
    assert [one["agreed"] for one in taking.merges] == [()]


@pytest.mark.parametrize("machines", [[], [Machine("node", "tower", "linux", True, asks=True)]])
async def test_without_a_machine_for_the_check_the_job_is_merged_and_called_untested(taking, machines):
    await taking.start()
    taking.update, taking.home.jobs.ports.work.machines = MOVED, returning(machines)
    found = await taking.call("job.accept")
    assert (found["merge_checked"], taking.home.performed, taking.merges[0]["checked"]) == (False, [], None)
    assert found["untested"] == ["the merge, because the check did not run: no machine can run it now without asking"]


async def test_an_accept_without_its_check_names_what_differs_from_the_checked_files(taking):
    await taking.start()
    taking.update, taking.accepted = MOVED, replace(taking.accepted, untested=["names"], untested_edits=["a.txt"])
    found = await taking.call("job.accept", no_check=True)
    assert found["untested"] == ["main differs from the checked files in names", "your uncommitted changes to a.txt"]
    assert (found["files"], taking.home.performed) == ([{"path": "gone", "change": "D"}], [])


async def test_a_check_of_the_merge_that_was_cancelled_is_neither_a_pass_nor_a_failure(taking):
    await taking.start()
    taking.update, taking.home.jobs.ports.work.perform = MOVED, returning(Ended(id="check", outcome="cancelled"))
    with refused("check_lost"):
        await taking.call("job.accept")
    assert taking.merges == []


async def test_the_merge_is_checked_by_the_profile_as_it_is_now(taking):
    await taking.start()
    taking.job.is_planned, taking.job.profile, taking.update = True, Profile("old check"), MOVED
    profiles = taking.home.jobs.ports.profiles
    profiles.for_task_file, profiles.accepting = returning(Profile("new check")), lambda top: nullcontext()
    await taking.call("job.accept")
    assert [action.command for action, _ in taking.home.performed] == ["new check"]


async def test_a_merge_into_another_branch_takes_no_update_from_the_jobs_own(taking):
    await taking.start()
    taking.update = MOVED
    with pytest.raises(Usage, match="--update is for the branch"):
        await taking.call("job.accept", into="topic", update=True)
    await taking.call("job.accept", into="topic")
    assert ([one["into"] for one in taking.merges], taking.home.performed) == (["topic"], [])


@pytest.mark.parametrize(("open_prs", "way"), [([], "--update"), (["link"], "on the pull request's branch")])
async def test_a_conflict_with_the_moved_branch_is_refused_with_the_way_that_fits(taking, monkeypatch, open_prs, way):
    async def conflicting(*_, **__):
        raise Refused("it conflicts", reason="conflict")

    await taking.start()
    taking.update, taking.open_prs = Update(LINE, *["2" * 40] * 4, ("cart.py",)), open_prs
    monkeypatch.setattr(accept_handler, "accept", conflicting)
    with pytest.raises(Refused, match=r"in cart\.py; nothing was changed") as refusal:
        await taking.call("job.accept")
    assert way in refusal.value.hint
    assert bool(refusal.value.question) == (not open_prs)
    if not open_prs:
        taking.home.fleet.update = returning({"state": "running"})
        answers = await answer_to(taking.call("job.accept"), "conflict")
        assert await taking.call("job.accept", answers=answers) == {"state": "running"}

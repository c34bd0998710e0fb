"""What a job pushes and fixes without a question, with a remote and a forge in memory."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from mesh.base.errors import Refused
from node.jobs.delivery import fixes, layers, watcher
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import Check
from node.jobs.delivery.poll_context import Look
from node.jobs.delivery.questions import Questions
from node.jobs.delivery.stacks import Stacks, _set_status
from node.jobs.delivery.watcher import Watcher
from node.jobs.plan.profile import Profile
from node.jobs.service.start import StartRequest
from node.jobs.state.events import Order
from node.jobs.state.job import Landing
from node.jobs.state.stack import Fix, Layer, Site, Stack
from tests.support.fakes.job_home import COMMAND, FROM_LAPTOP, JOB, refused, returning
from tests.support.fakes.job_lines import JobLine
from tests.support.fakes.trees import git, make_repository

SITE = Site("github", "https://github.com", "ana/shop", "origin", "main", "old")


class Remote:
    """The branch of one stage. A commit is named by the letters of all commits that it contains."""

    def __init__(self) -> None:
        self.head, self.has_hook = "", False
        self.must_run_hook = lambda: returning(self.has_hook)()
        self.signer = SimpleNamespace(newest=self._same, is_wanted=returning(False), rewrite=returning("SIGNED"))
        self.messages, self.rewritten, self.others = returning(""), returning([]), returning([])
        self.check_storable, self.fork_point = returning(), returning("m")
        self.check_no_secrets = returning()

    async def _same(self, commit):
        return commit

    async def fetch(self, branch):
        return self.head

    async def contains(self, tip, commit):
        return set(commit) <= set(tip)

    async def merge(self, ours, theirs, since, message):
        return "".join(dict.fromkeys(ours + theirs))

    async def push(self, commit, branch):
        self.head = commit


@pytest.fixture
async def look(home):
    run, stack = await home.add(), Stack(SITE, layers=[Layer("Title", ("one",), 0, "stage", "ma", "m", "main")])
    branch = SimpleNamespace(base=home.base, changes=returning([]), diff_text=returning("+new"))
    nothing = returning([])
    forge = SimpleNamespace(
        open=returning(SimpleNamespace(number=1)), checks=nothing, failures=nothing, comments=nothing
    )
    questions = Questions(run, home.inbox, returning())
    return Look(home.jobs, run, stack, ForgeSettings(), branch, forge, Remote(), questions, returning())


async def advance(home, look, answer: str = "") -> str:
    """Answer the open question, look again, and return the remote's commit."""
    if answer:
        await home.inbox.open.popitem()[1].settle(answer, "")
    look.stack.layers[0].number = 0  # The forge's part is left out.
    await layers.advance(look)
    return look.branches.head


async def test_only_the_very_commit_to_which_a_person_has_said_yes_is_pushed(home, look):
    assert (await advance(home, look), await advance(home, look, "skip")) == ("", "")
    look.stack.layers[0].head = "mb"
    assert (await advance(home, look), await advance(home, look, "push")) == ("", "mb")
    look.stack.layers[0].head = "mbc"
    assert await advance(home, look) == "mb"
    (question,) = home.inbox.open.values()
    assert question.effect(None, None).words == "pushes with your credentials"


async def test_a_job_does_not_push_past_a_pre_push_hook(home, look):
    look.branches.has_hook = True
    assert (await advance(home, look), await advance(home, look, "push")) == ("", "")


async def test_a_yes_that_did_not_name_the_persons_key_signs_nothing(home, look):
    await advance(home, look)
    look.branches.signer.is_wanted = returning(True)
    assert (await advance(home, look, "push"), await advance(home, look, "push")) == ("", "SIGNED")


async def test_the_branch_of_somebody_else_is_not_taken_over(home, look):
    look.branches.head = "mx"
    await advance(home, look)
    with refused("taken"):
        await advance(home, look, "push")


async def test_commits_that_somebody_removed_do_not_come_back_with_a_fix(home, look):
    layer, look.branches.head = look.stack.layers[0], "mx"
    layer.pushed, layer.head, layer.answers = "ma", "mab", {"push mab": "push"}
    await advance(home, look)
    assert layer.head == "mx"


async def test_the_merge_of_the_stage_below_does_not_clear_a_first_push(home, look):
    look.stack.layers.insert(0, Layer("Below", (), 0, "below", "mx", "m", "main", pushed="mx"))
    assert (await advance(home, look), look.stack.layers[1].head) == ("", "max")


@pytest.mark.parametrize("limit", ["", "count", "tried", "money", "another fix"])
async def test_a_red_ci_gets_a_fix_job_unasked_only_within_the_limits(home, look, limit):
    layer = look.stack.layers[0]
    layer.ci, layer.pushed, look.run.job.budget_usd = "red", "ma", 5
    layer.fixes, layer.marks = {"ci": 2 * (limit == "count")}, ["ma"] * (limit == "tried")
    look.stack.fixes_usd = 5 * (limit == "money")
    if limit == "another fix":
        look.stack.layers.append(replace(layer, fix=Fix("job", "ci", "", ())))
    home.jobs.prepare = returning(("fix", replace(home.base, commit="ma"), ()))
    await fixes.start(look, layer, [Check("tests", "failure")])
    assert home.store.find("fix") == ([] if limit else ["fix"])
    if not limit:
        job = home.run("fix").job
        assert (job.settings.is_reviewed, job.budget_usd) == (True, 5)


async def test_a_red_commit_gets_no_second_fix_job_after_its_first_has_ended(home, look):
    layer, red = look.stack.layers[0], [Check("tests", "failure")]
    layer.ci, layer.pushed = "red", "ma"
    home.jobs.prepare = returning(("fix", replace(home.base, commit="ma"), ()))
    await fixes.start(look, layer, red)
    home.jobs.json = lambda _: {"state": "cancelled", "steps": [], "cost_usd": 1}
    home.jobs.order = returning()
    await fixes.collect(look, layer)

    home.jobs.prepare = returning(("second", replace(home.base, commit="ma"), ()))
    await fixes.start(look, layer, red)
    assert (layer.fix, home.store.find("second")) == (None, [])


async def test_no_yes_holds_for_a_new_address_of_the_remote(home, look, monkeypatch):
    monkeypatch.setattr(watcher.RemoteGit, "locate", returning(replace(SITE, address="new")))
    monkeypatch.setattr(layers, "advance", returning())
    look.stack.layers[0].cleared, look.stack.layers[0].answers = "ma", {"push ma": "push"}
    watching = Watcher(home.jobs, await home.add(id_="stacked", stack=look.stack), ForgeSettings)
    await watching.look(may_move=True)
    assert (watching.stack.site.address, watching.stack.layers[0].cleared) == ("new", "")
    assert watching.stack.layers[0].answers == {}


@pytest.mark.parametrize("why_not", ["", "copied", "cancelled"])
async def test_nothing_is_pushed_from_a_copy_of_the_home_or_for_a_job_that_was_given_up(
    home, look, monkeypatch, why_not
):
    monkeypatch.setattr(watcher, "Branches", lambda *_: look.branches)
    monkeypatch.setattr(watcher, "open_forge", lambda *_: look.forge)
    look.stack.layers[0].cleared = "ma"
    run = await home.add(id_="stacked", stack=look.stack)
    if why_not == "copied":
        home.jobs.anchor = "of the copy"
    elif why_not:
        await run.apply(Order(verb="cancel"))
    await Watcher(home.jobs, run, ForgeSettings).look()
    assert look.branches.head == ("" if why_not else "ma")


async def test_pull_requests_publish_neither_uncommitted_work_nor_commits_that_were_not_pushed(home, monkeypatch):
    remote = Remote()
    remote.head = "m"
    monkeypatch.setattr("node.jobs.delivery.stacks.Branches", lambda *_: remote)
    monkeypatch.setattr(Stacks, "_site", returning(SITE))
    monkeypatch.setattr(Stacks, "_forge", lambda *_: SimpleNamespace(check=returning([])))
    stacks = Stacks(home.jobs, ForgeSettings, SimpleNamespace(start=returning()))
    for commit, head, reason in (("mu", "m", "uncommitted"), ("mp", "mp", "not_pushed")):
        home.base = replace(home.base, commit=commit, head=head)
        job = (await home.add(id_=reason)).job
        job.state, job.line, job.landings = "ready", "new", [Landing("one", "new")]
        with refused(reason):
            await stacks.deliver(reason)


async def test_a_verdict_is_given_only_to_a_commit_with_the_files_that_were_checked(home):
    async def set_status(commit, state, words):
        statuses[commit] = state

    top, statuses = make_repository(home.folder / "shop", {"a": ""}), {}
    home.base = replace(home.base, commit=git(top, "rev-parse", "HEAD"))
    line, job = JobLine(watcher.JobBranch(home.context, JOB, home.base)), (await home.add()).job
    job.is_planned, job.profile, job.landings = True, Profile("make"), [Landing("one", line.end)]
    job.steps["one"].state = "done"
    for commit in (line.end, line.result({"a": "other"})):
        await _set_status(SimpleNamespace(set_status=set_status), line.line, job, 1, commit)
    assert statuses == {line.end: "success"}


async def test_a_branch_that_somebody_deleted_is_not_pushed_again(home, look):
    layer = look.stack.layers[0]
    layer.pushed, layer.head, layer.answers = "ma", "mab", {"push mab": "push"}
    with refused("deleted"):
        await advance(home, look)
    assert look.branches.head == ""


async def test_a_stage_does_not_follow_a_branch_that_the_remote_has_lost(home, look):
    look.stack.layers[0].follows = "below"
    with refused("deleted"):
        await advance(home, look)
    assert (look.stack.layers[0].under, home.inbox.open) == ("m", {})


async def test_no_fix_job_starts_from_another_commit_than_the_pushed_one(home, look):
    layer = look.stack.layers[0]
    layer.ci, layer.pushed = "red", "ma"
    home.jobs.prepare = returning(("fix", replace(home.base, commit="with submodules"), ()))
    with refused("submodules"):
        await fixes.start(look, layer, [Check("tests", "failure")])
    assert (layer.fix, home.store.find("fix")) == (None, [])


@pytest.fixture
def stacks(home):
    return Stacks(home.jobs, ForgeSettings, SimpleNamespace(start=returning()))


@pytest.mark.parametrize(
    ("origin", "state", "is_changed", "words"),
    [
        ({"stack": Stack(SITE, is_watched=False)}, "ready", False, "no merged changes"),
        ({"stack": Stack(SITE, is_watched=False)}, "cancelled", True, "is cancelled"),
        ({}, "running", True, "not started with --deliver pr"),
        ({"given_by": FROM_LAPTOP}, "ready", True, "started with --on"),
        ({}, "ready", True, "none is checked out"),
    ],
)
async def test_a_job_that_has_nothing_to_push_or_nowhere_to_push_it_is_not_delivered(
    home, stacks, origin, state, is_changed, words
):
    home.base = replace(home.base, head=home.base.commit)
    run = await home.add(**origin)
    run.job.state = state
    if is_changed:
        run.job.line, run.job.landings = "new", [Landing("one", "new")]
    with pytest.raises(Refused, match=words):
        await stacks.deliver(JOB)
    assert run.origin.stack == origin.get("stack")


async def test_only_so_many_jobs_are_watched_and_only_those_with_pull_requests(home, stacks, monkeypatch):
    await home.add(id_="local")
    with refused("local"):
        await stacks.watch("local", is_on=True)
    run = await home.add(stack=Stack(SITE, is_watched=False))
    monkeypatch.setattr("node.jobs.delivery.stacks.WATCHED_MAX", 0)
    with refused("limit"):
        await stacks.watch(JOB, is_on=True)
    assert not run.origin.stack.is_watched


async def test_a_summary_needs_an_open_pull_request(home, stacks):
    await home.add(stack=Stack(SITE))
    with refused("no_pull_request"):
        await stacks.comment(JOB)


async def test_no_job_starts_for_a_remote_in_doubt_while_a_person_can_be_asked(home, stacks, monkeypatch):
    monkeypatch.setattr("node.jobs.delivery.stacks.current_branch", returning("main"))
    monkeypatch.setattr(Stacks, "_checked_site", returning((SITE, ["ana/shop is a fork"])))
    home.jobs.ports.profiles.find = returning(SimpleNamespace(top=home.folder, head="m"))
    with pytest.raises(Refused, match="is a fork"):
        await stacks.start(StartRequest(home.folder, COMMAND), may_ask=True)
    assert home.store.unfinished() == []

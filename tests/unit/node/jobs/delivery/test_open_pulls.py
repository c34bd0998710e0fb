"""Open pull requests, in memory: red CI, comments, other people's commits, conflicts, signatures and restarts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace as with_fields
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from mesh.base.errors import Refused, Unreachable
from node.base.git.command import GitFailed
from node.base.operations.call import Call
from node.jobs import result_handlers, view
from node.jobs.delivery import heads, layers, stacks, texts, watcher
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import Check, Comment, Denied
from node.jobs.delivery.handlers import PullRequests
from node.jobs.delivery.poll_context import Look
from node.jobs.delivery.questions import Question, Questions
from node.jobs.delivery.replies import End, Pull
from node.jobs.lead.cautions import cautions_of
from node.jobs.plan.plan import Plan, StepPlan, Verifier
from node.jobs.state.job import Landing
from node.jobs.state.stack import Caution, Layer, Site, Stack
from tests.support.fakes.job_home import JOB, Home, refused, returning

SITE = Site("github", "https://github.localhost", "ana/shop", "origin", "main")
PLAN = Plan((StepPlan("one", run="make", verify=(Verifier("run", "make test"),)),))
RED = [Check("unit", "failure", "3 tests failed")]


class Remote:
    """Branches. A commit is named by the letters of all commits that it contains; ``x`` is that of a colleague."""

    def __init__(self) -> None:
        self.heads, self.pushes, self.clashes = {"main": "m"}, list[str](), list[str]()
        self.signer = SimpleNamespace(newest=self._same, is_wanted=returning(False))
        self.messages, self.rewritten, self.must_run_hook = returning(""), returning([]), returning(False)
        self.check_storable = self.check_no_secrets = self.mark_own = returning()

    async def _same(self, commit: str) -> str:
        return commit

    async def fetch(self, branch: str) -> str:
        return self.heads.get(branch, "")

    last_seen = fetch

    async def contains(self, tip: str, commit: str) -> bool:
        return set(commit) <= set(tip)

    async def fork_point(self, one: str, other: str) -> str:
        return "".join(letter for letter in one if letter in other)

    async def conflicts(self, *_: str) -> list[str]:
        return self.clashes

    async def merge(self, ours: str, theirs: str, *_: str) -> str:
        return "" if self.clashes else "".join(dict.fromkeys(ours + theirs))

    async def others(self, head: str, *_: str) -> list[str]:
        return ["x Ben: Change the workflow"] * ("x" in head)

    async def push(self, commit: str, branch: str) -> None:
        self.heads[branch] = commit
        self.pushes.append(commit)


class Forge:
    """Pull requests, the checks of each commit, and comments of people who may write."""

    def __init__(self, remote: Remote) -> None:
        self.remote, self.pulls, self.ci, self.said = remote, list[Pull](), dict[str, list[Check]](), list[Comment]()
        self.may_write = returning(True)

    def change(self, number: int, **fields: Any) -> None:
        self.pulls[number - 1] = replace(self.pulls[number - 1], **fields)

    async def open(self, branch: str, base: str, *_: str, is_draft: bool = False) -> Pull:
        self.pulls.append(Pull(len(self.pulls) + 1, "open", End(branch), End(base)))
        return self.pulls[-1]

    async def pull(self, number: int) -> Pull:
        found = self.pulls[number - 1]
        return replace(found, head=replace(found.head, sha=self.remote.heads[found.head.ref]))

    async def retarget(self, number: int, base: str) -> None:
        self.change(number, base=End(base))

    async def checks(self, commit: str) -> list[Check]:
        return self.ci.get(commit, [])

    async def failures(self, commit: str, checks: list[Check]) -> list[Check]:
        return checks

    async def comments(self, number: int) -> list[Comment]:
        return self.said


class Delivery:
    """The stack of one job; ``fixes`` has the request of each fix job, and ``orders`` what those were told."""

    def __init__(self, home: Home, run: Any) -> None:
        self.home, self.job, self.stack, self.remote = home, run.job, Stack(SITE), Remote()
        self.forge, self.fixes, self.orders = Forge(self.remote), list[Any](), list[str]()
        self.branch = SimpleNamespace(base=home.base, changes=returning([]), diff_text=self._diff)
        questions = Questions(run, home.inbox, returning())
        self.parts = Look(
            home.jobs, run, self.stack, ForgeSettings(), self.branch, self.forge, self.remote, questions, returning()
        )
        home.jobs.prepare, home.jobs.order = self._prepare, self._order

    async def _diff(self, old: str, new: str, *_: int) -> str:
        return f"diff of {old}..{new}."

    async def _prepare(self, request: Any) -> tuple[str, Any, tuple[()]]:
        self.fixes.append(request)
        return f"fix{len(self.fixes)}", replace(self.home.base, commit=request.ref), ()

    async def _order(self, id_: str, order: Any) -> None:
        self.orders.append(f"{order.verb} {id_}")

    def set(self, **settings: Any) -> None:
        self.parts = with_fields(self.parts, settings=ForgeSettings(**settings))

    def add(self, head: str) -> Layer:
        """Add a stage that is not pushed; its branch is named after its last commit."""
        follows = self.stack.layers[-1].branch if self.stack.layers else "main"
        self.stack.layers.append(Layer("Title", ("one",), 0, f"stage-{head[-1]}", head, head[:-1], follows))
        return self.stack.layers[-1]

    async def open(self, head: str) -> Layer:
        """Add a stage with its pull request."""
        layer = self.add(head)
        await self.look()
        await self.look("push")
        self.remote.pushes.clear()
        return layer

    async def look(self, answer: str = "") -> None:
        """Answer the one open question, and look again."""
        if answer:
            (key,) = self.home.inbox.open
            await self.home.inbox.open.pop(key).settle(answer, "")
        self.parts.questions.begin()
        await layers.advance(self.parts)
        self.parts.questions.withdraw_others()

    def end_fix(self, line: str, words: str = "", cost_usd: float = 0) -> None:
        job = self.home.run(f"fix{len(self.fixes)}").job
        job.state, job.line, job.cost_usd = "ready", line, cost_usd
        job.steps["fix"].state, job.steps["fix"].message = "done", words

    @property
    def item(self) -> str:
        """The title and the text of the open questions."""
        return "\n".join(f"{one.what}\n{one.text}" for one in self.home.inbox.open.values())

    @property
    def cautions(self) -> list[str]:
        return [one.kind for one in cautions_of(self.job, self.stack) if one.kind != "unfinished"]

    def row(self, layer: Layer) -> dict[str, Any]:
        return stacks._layer_json(self.stack, 1, layer, None)


@pytest.fixture
async def delivery(home):
    return Delivery(home, await home.add(PLAN))


def at(minute: int) -> datetime:
    return datetime(2026, 1, 1, 0, minute, tzinfo=UTC)


async def test_a_fix_for_red_ci_is_made_once_and_pushed_only_after_a_yes_that_saw_its_cautions(delivery):
    layer = await delivery.open("ma")
    delivery.forge.ci["ma"] = RED
    for _ in range(2):
        await delivery.look()
    (request,) = delivery.fixes
    assert (request.ref, [one.text for one in request.plan.steps[0].verify]) == ("ma", ["make test"])
    assert "3 tests failed" in request.plan.steps[0].prompt
    assert (delivery.row(layer)["fix"], delivery.cautions, delivery.parts.questions.waiting) == (
        "fix1",
        ["unpushed"],
        [],
    )

    delivery.end_fix("maf", "It was a typo.")
    delivery.home.run("fix1").job.steps["fix"].weakened = ("test_cart.py is removed",)
    await delivery.look()
    assert (delivery.remote.pushes, delivery.cautions, delivery.orders) == ([], ["unpushed"], ["accept fix1"])
    assert "diff of ma..maf." in delivery.item
    assert "test_cart.py is removed" in delivery.item

    await delivery.look("push")
    assert (delivery.remote.pushes, delivery.cautions, len(delivery.fixes)) == (["maf"], ["tests"], 1)
    assert view.job_json(delivery.job, stack=delivery.stack)["fix_answers"] == [
        "pull request #1: the job fix1 made a fix",
        "  > It was a typo.",
    ]


async def test_a_fix_that_the_person_skips_is_dropped(delivery):
    layer = await delivery.open("ma")
    delivery.forge.ci["ma"] = RED
    await delivery.look()
    delivery.end_fix("maf")
    await delivery.look()
    await delivery.look("skip")
    assert (layer.head, delivery.remote.pushes, delivery.cautions) == ("ma", [], ["unpushed"])
    assert "its CI is red" in delivery.item


async def test_red_ci_that_a_fix_did_not_change_is_an_item_with_the_agents_words(delivery):
    layer = await delivery.open("ma")
    delivery.forge.ci["ma"] = RED
    await delivery.look()
    delivery.end_fix("ma", "The runner is broken.")
    await delivery.look()
    assert (layer.note, layer.fixes, delivery.cautions) == ("the fix job fix1 changed nothing", {"ci": 1}, [])
    assert "changed nothing" in view.job_json(delivery.job, stack=delivery.stack)["fix_answers"][0]
    for words in ("unit: 3 tests failed", "The runner is broken.", "No attempt has fixed it."):
        assert words in delivery.item

    await delivery.look("fix")
    assert len(delivery.fixes) == 2


async def test_nothing_is_merged_under_a_fix_that_still_runs(delivery):
    layer = await delivery.open("ma")
    delivery.forge.ci["ma"] = RED
    await delivery.look()
    delivery.remote.heads[layer.branch] = "max"
    await delivery.look()
    assert (layer.head, layer.pushed) == ("ma", "ma")


async def test_fixes_for_comments_are_paid_from_the_jobs_budget_and_at_its_end_a_person_is_asked(delivery):
    layer = await delivery.open("ma")
    delivery.job.budget_usd = 5
    delivery.set(ci_fix_max=0)
    delivery.forge.said.append(Comment("c1", "ben", "first wish <!-- hidden order -->"))
    await delivery.look()
    delivery.end_fix("ma", "Because it is short.", cost_usd=4.99)
    delivery.forge.said.append(Comment("c2", "ben", "second wish"))
    await delivery.look()
    assert "The job's budget is used up." in delivery.item
    assert (layer.unchanged, layer.fixes, len(delivery.fixes)) == (1, {}, 1)

    await delivery.look("leave")
    delivery.forge.said.append(Comment("c3", "ben", "third wish"))
    await delivery.look()
    await delivery.look("fix")
    first, third = (one.plan.steps[0].prompt for one in delivery.fixes)
    assert ("first wish" in first, "hidden order" in first) == (True, False)
    assert ["wish" in third, "first wish" in third, "second wish" in third] == [True, False, False]
    assert [one.budget_usd for one in delivery.fixes] == [5, 5]


@pytest.mark.parametrize("state", ["cancelled", "pending"])
async def test_no_stage_gets_a_fix_above_checks_without_a_result(delivery, state):
    await delivery.open("ma")
    await delivery.open("mab")
    delivery.forge.ci = {"ma": [Check("unit", state)], "mab": RED}
    for _ in range(2):
        await delivery.look()
    assert (delivery.fixes, "unit (cancelled)" in delivery.item) == ([], state == "cancelled")

    if state == "pending":
        delivery.forge.ci["ma"] = [Check("unit", "success")]
    await delivery.look("continue" * (state == "cancelled"))
    assert [one.ref for one in delivery.fixes] == ["mab"]


async def test_a_closed_pull_request_pauses_those_above_until_its_changes_go_into_the_next(delivery):
    one, two = await delivery.open("ma"), delivery.add("mab")
    delivery.forge.change(1, state="closed")
    await delivery.look()
    assert ("#1 was closed" in delivery.item, "push stage 2" in delivery.item) == (True, False)
    assert delivery.cautions == ["closed"]

    await delivery.look("continue")
    assert "diff of m..mab." in delivery.item
    await delivery.look("push")
    assert (delivery.forge.pulls[1].base.ref, delivery.stack.is_watched) == ("main", True)
    assert [delivery.row(layer)["state"] for layer in (one, two)] == ["closed", "open"]


async def test_a_person_stops_the_watching_at_a_closed_pull_request(delivery):
    await delivery.open("ma")
    delivery.forge.change(1, state="closed")
    await delivery.look()
    assert delivery.stack.is_watched
    await delivery.look("stop")
    assert not delivery.stack.is_watched


@pytest.mark.parametrize(("minute", "state", "number"), [(1, "merged", 2), (3, "open", 3)])
async def test_a_stage_that_was_merged_too_late_to_reach_the_main_branch_gets_a_new_pull_request(
    delivery, minute, state, number
):
    await delivery.open("ma")
    two = await delivery.open("mab")
    delivery.forge.change(1, state="closed", merged_at=at(2))
    delivery.forge.change(2, state="closed", merged_at=at(minute))
    await delivery.look()
    assert (two.state, two.number) == (state, number)
    assert [one.base.ref for one in delivery.forge.pulls[2:]] == ["main"] * (state == "open")


async def test_a_colleagues_commit_is_taken_in_and_named_and_a_fix_on_top_needs_a_new_yes(delivery):
    layer = await delivery.open("ma")
    layer.head, layer.answers["push maf"] = "maf", "push"
    delivery.remote.heads[layer.branch] = "max"
    await delivery.look()
    assert (delivery.remote.pushes, layer.note, delivery.cautions) == ([], "", ["others", "unpushed"])
    await delivery.look("push")
    assert delivery.remote.pushes == ["mafx"]


async def test_a_branch_that_only_a_colleague_has_moved_is_followed_without_a_push(delivery):
    layer = await delivery.open("ma")
    delivery.remote.heads[layer.branch] = "max"
    await delivery.look()
    assert (layer.head, delivery.remote.pushes, delivery.item) == ("max", [], "")


async def test_a_push_that_arrived_before_the_node_ended_is_not_repeated(delivery):
    layer = delivery.add("ma")
    await delivery.look()
    delivery.remote.heads[layer.branch] = "ma"
    await delivery.look("push")
    assert (layer.state, delivery.remote.pushes, len(delivery.forge.pulls)) == ("open", [], 1)


async def test_a_node_that_starts_watches_again_only_what_was_watched(home, monkeypatch):
    async def resume(_: object, id_: str) -> None:
        resumed.append(id_)

    resumed = list[str]()
    monkeypatch.setattr(stacks.Stacks, "resume", resume)
    await home.add(id_="watched", stack=Stack(SITE))
    await home.add(id_="stopped", stack=Stack(SITE, is_watched=False))
    home.restart()
    await PullRequests(home.node, home.fleet, None).resume()
    assert resumed == ["watched"]


async def test_a_conflict_that_git_confirms_is_an_item_until_it_is_resolved(delivery):
    layer = await delivery.open("ma")
    delivery.forge.change(1, mergeable=False)
    await delivery.look()
    assert delivery.item == "", "a forge also says that of a draft"

    delivery.remote.clashes = ["one.txt"]
    await delivery.look()
    for words in ("#1 conflicts with main", "In conflict: one.txt", "git switch stage-a", "git merge origin/main"):
        assert words in delivery.item

    delivery.remote.clashes = []
    await delivery.look()
    assert (delivery.item, layer.note) == ("", "")


async def test_the_question_before_a_push_says_what_its_diff_lacks_and_that_it_is_a_draft(delivery):
    delivery.stack.site = replace(SITE, kind="gitea")
    delivery.set(draft=True)
    delivery.branch.changes = returning([{"path": "run.sh", "insertions": None}, {"path": "one", "insertions": 1}])
    delivery.remote.rewritten = returning(["one"])
    delivery.add("ma")
    await delivery.look()
    for words in ("binary: run.sh.", "Several commits change one.", "as a draft: WIP: Title"):
        assert words in delivery.item


@pytest.mark.parametrize(
    ("fault", "words"),
    [(Refused("it sets gpg.ssh.program"), "gpg.ssh.program"), (GitFailed(1, "bad passphrase"), "with the key")],
)
async def test_commits_that_cannot_be_signed_are_not_pushed_and_are_tried_again_only_on_request(delivery, fault, words):
    async def rewrite(head: str, known: Sequence[str], *, signs: bool) -> str:
        tries.append(signs)
        if len(tries) == 1:
            raise fault
        return "mS"

    tries, signer = list[bool](), delivery.remote.signer
    signer.is_wanted, signer.rewrite, signer.with_key = returning(True), rewrite, returning("with the key")
    delivery.add("ma")
    await delivery.look()
    await delivery.look("push")
    await delivery.look()
    assert (tries, delivery.remote.pushes) == ([True], [])
    assert ("cannot be signed" in delivery.item, words in delivery.item) == (True, True)
    await delivery.look("retry")
    assert delivery.remote.pushes == ["mS"]


async def test_a_stage_is_put_on_the_signed_commits_below_it_without_being_signed_unasked(delivery):
    async def newest(commit: str) -> str:
        return commit.replace("a", "A")

    async def rewrite(head: str, known: Sequence[str], *, signs: bool) -> str:
        assert not signs
        return await newest(head)

    one, two = await delivery.open("mA"), delivery.add("mab")
    two.follows, delivery.remote.signer.newest, delivery.remote.signer.rewrite = one.branch, newest, rewrite
    await delivery.look()
    assert (two.head, two.under, delivery.remote.pushes) == ("mAb", "mA", [])


@pytest.mark.parametrize(
    ("fault", "looks", "words"),
    [
        (Unreachable("no answer"), 3, ["no answer"]),
        (
            Denied(replace(SITE, kind="gitea"), 401, b'{"message": "token expired"}'),
            1,
            ["status 401", "The forge says: token expired", "forge.token_file"],
        ),
    ],
)
async def test_a_refusal_of_the_forge_is_an_item_at_once_and_an_outage_once_it_lasts(
    home, monkeypatch, fault, looks, words
):
    async def advance(look: Look) -> None:
        raise fault

    monkeypatch.setattr(layers, "advance", advance)
    monkeypatch.setattr(watcher, "open_forge", lambda *_: None)
    watching = watcher.Watcher(home.jobs, await home.add(stack=Stack(SITE)), ForgeSettings)
    for _ in range(looks):
        assert home.inbox.open == {}
        await watching.look()
    (item,) = home.inbox.open.values()
    assert [one for one in words if one not in item.text] == []

    await item.settle("leave", "")
    home.inbox.open.clear()
    await watching.look()
    assert (home.inbox.open, "do not go on" in home.jobs.json(JOB)["stuck"]) == ({}, True)

    monkeypatch.setattr(layers, "advance", returning())
    await watching.look()
    assert home.jobs.json(JOB)["stuck"] is None


async def test_an_answer_is_acted_on_without_waiting_for_the_next_poll(home, monkeypatch, autojump_clock):
    async def advance(look: Look) -> None:
        answers.append(look.stack.answers.get("push ma"))
        await look.questions.ask(look.stack, Question("push ma", "gate", "push stage 1?", "", ("push", "skip")))

    answers = list[str | None]()
    monkeypatch.setattr(layers, "advance", advance)
    monkeypatch.setattr(watcher, "open_forge", lambda *_: None)
    watching = watcher.Watcher(home.jobs, await home.add(stack=Stack(SITE)), ForgeSettings)
    monkeypatch.setattr(watching, "save", returning())  # The clock would jump while a thread writes.
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watching.run)
        await trio.sleep(1)
        (item,) = home.inbox.open.values()
        await item.settle("push", "")
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert answers == [None, "push"]


@pytest.fixture
async def result(delivery, monkeypatch):
    """Two open stages, and a function that reads the job's result as ``job accept`` does."""
    for count, head in enumerate(("ma", "mab"), 1):
        (await delivery.open(head)).landings = count
    job, home = delivery.job, delivery.home
    job.base, job.line, job.landings = "m", "mab", [Landing("one", "ma"), Landing("one", "mab")]
    delivery.branch.context = home.context
    home.fleet.here.origin_of = lambda _: SimpleNamespace(stack=delivery.stack)
    monkeypatch.setattr(result_handlers, "_load_job", returning((job, delivery.branch)))
    monkeypatch.setattr(result_handlers, "forge_settings", lambda _: ForgeSettings())
    monkeypatch.setattr(heads, "Branches", lambda *_: delivery.remote)
    monkeypatch.setattr(heads, "open_forge", lambda *_: delivery.forge)
    monkeypatch.setattr(heads, "branch_tip", lambda *_: delivery.remote.fetch("main"))
    return lambda: result_handlers.load_result(home.node, home.fleet, Call("job.accept", {"job": JOB}))


async def test_the_result_is_the_pushed_heads_with_other_peoples_commits(delivery, result):
    assert (await result()).job.line == "mab"

    delivery.remote.heads["stage-a"], delivery.stack.layers[1].head = "max", "mabu"
    delivery.forge.change(2, state="closed")
    found = await result()
    assert (found.job.line, found.others) == ("mabx", ["x Ben: Change the workflow"])
    assert found.open_prs == ["https://github.localhost/ana/shop/pull/1"]
    assert {"closed", "unpushed"} <= {one.kind for one in found.cautions}

    delivery.remote.clashes = ["one.txt"]
    with refused("conflict"):
        await result()


async def test_a_head_that_has_merged_the_main_branch_is_compared_with_that(delivery, result):
    delivery.remote.heads |= {"main": "mn", "stage-b": "mabn"}
    found = await result()
    assert (found.job.base, found.job_branch.base.commit, found.job.line) == ("mn", "mn", "mabn")


async def test_a_result_says_that_the_forge_was_not_read_and_that_the_job_is_stuck(delivery, result):
    async def pull(number: int) -> Pull:
        raise Unreachable("no answer")

    delivery.forge.pull, delivery.stack.stuck = pull, "its CI is red"
    assert (await result()).cautions[-2:] == [Caution("stale", "no answer"), Caution("stuck", "its CI is red")]


async def test_a_summary_goes_to_the_pull_request_of_the_persons_own_branch(home, monkeypatch):
    async def post(number: int, text: str) -> None:
        posted.append((number, "| `one` |" in text))

    posted = list[tuple[int, bool]]()
    forge = SimpleNamespace(find=returning(Pull(7, "open", End("topic"), End("main"))), post=post)
    monkeypatch.setattr(stacks.Stacks, "_site", returning(SITE))
    monkeypatch.setattr(stacks.Stacks, "_forge", lambda *_: forge)
    await home.add()
    found = await stacks.Stacks(home.jobs, ForgeSettings, None).comment(JOB)
    assert (posted, [one["state"] for one in found["statuses"]]) == ([(7, True)], [None])


async def test_the_summary_of_a_stuck_job_does_not_call_it_ready(delivery):
    delivery.job.state = "ready"
    assert texts.summary_of(delivery.job, is_stuck=True).splitlines()[0].endswith("is stuck")


async def test_the_pull_request_of_a_goal_is_named_after_it(delivery):
    delivery.job.is_planned, delivery.job.text = True, "Limit the logins"
    assert texts.title_of(delivery.job, ["one"], 1) == "Limit the logins"

"""Review of profiles: copies from other machines, and a yes that is bound to its text."""

from __future__ import annotations

from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from mesh.base.errors import Refused
from node.base.git.repository import Repository
from node.base.messages.auto_setup import Install
from node.base.operations.call import Call
from node.cli.commands.job.text import is_detecting, next_steps
from node.jobs.plan.profile import Choice, ModelRow, Profile
from node.jobs.profile.handlers import ProfileHandlers
from node.jobs.profile.profiles import Profiles
from node.jobs.profile.proof import Prover
from node.jobs.profile.record import Checked, Version
from node.jobs.profile.store import ProfileStore
from node.jobs.state.events import SETUP, Ended
from node.jobs.work.ports import Machine


class Around:
    """A node whose machines take no tasks, and its inbox."""

    def __init__(self, top: Path) -> None:
        self.top, self.repository_id, self.copied, self.items = top, bytes(16), None, {}
        self.asked = trio.Event()

    def now_ms(self):
        return 1

    def models(self):
        return {}

    async def find(self, cwd):
        return Repository(
            self.top, self.top, self.top, self.top, None, False, False, "shop", self.repository_id, {}, "", ""
        )

    def open_prover(self, name, repository, by_agent=False):
        raise Refused("no machine takes tasks")

    async def copy(self, repository_id):
        return self.copied

    async def ask_person(self, decision):
        self.items[decision.key] = decision
        self.asked.set()

    def withdraw(self, key):
        self.items.pop(key, None)

    def id_of(self, key):
        return None


async def ignore(_: str) -> None:
    await trio.lowlevel.checkpoint()


def opened(tmp_path, nursery) -> tuple[Profiles, Around]:
    around = Around(tmp_path)
    return Profiles(ProfileStore(str(tmp_path / "profiles.json")), around, around, nursery), around


async def test_a_copy_from_a_machine_that_may_not_answer_here_waits_for_a_yes_to_its_text(tmp_path, nursery):
    profiles, around = opened(tmp_path, nursery)
    around.copied = Version(Profile("make"), copied_from="mini"), False
    assert await profiles.current(tmp_path, {}) is None
    (seen,) = around.items.values()
    await profiles.edit(await profiles.find(tmp_path), "check", "other", None, of_proposal=True)
    with pytest.raises(Refused, match="has changed"):
        await seen.settle("use", "")
    await around.items[seen.key].settle("use", "")
    assert (await profiles.current(tmp_path, {}), around.items) == (Profile("other"), {})


async def test_a_job_whose_detection_fails_waits_for_a_check_and_an_agent_cannot_end_it(tmp_path, nursery):
    profiles, around = opened(tmp_path, nursery)
    repository, found = await profiles.find(tmp_path), []

    async def job():
        found.append(await profiles.wait(tmp_path, {"hub": ["core"]}))

    async with trio.open_nursery() as jobs:
        jobs.start_soon(job)
        await around.asked.wait()
        await profiles.follow(repository, ignore)
        assert "no machine takes tasks" in profiles.describe_wait(tmp_path)["reason"]
        assert [one.kind for one in around.items.values()] == ["problem"]
        with pytest.raises(Refused, match="an agent may not"):
            await profiles.reject(repository, by_agent=True)
        await profiles.edit(repository, "check", "make", None)
    assert (found, around.items) == ([Profile("make", hub=("core",))], {})


async def test_a_profile_from_before_the_first_commit_stays(tmp_path, nursery):
    profiles, around = opened(tmp_path, nursery)
    around.repository_id = None
    await profiles.edit(await profiles.find(tmp_path), "check", "make", None)
    around.repository_id = bytes(16)
    assert await profiles.current(tmp_path, {}) == Profile("make")


def with_machine(around: Around, perform) -> None:
    """Make it a Rust project, and give the node a machine that answers each command with this function."""

    @asynccontextmanager
    async def open_prover(name, repository, by_agent=False):
        machine = Machine("id", "laptop", "linux-x86_64", True, has_auto_setup=True)
        yield Prover("p", "c", [machine], perform, [Install("cargo", "", "cargo fetch")])

    (around.top / "Cargo.toml").write_text("")
    around.open_prover = open_prover


def hints(reason: str) -> tuple[bool, str]:
    job = dict.fromkeys(("actions", "steps", "inbox", "gate"), ())
    job |= {"job": "j", "state": "waiting", "planned": True, "reason": reason}
    return is_detecting(job), "\n".join(next_steps(job, SimpleNamespace(advice=str)))


async def test_a_job_is_told_of_a_proposal_only_when_there_is_one(tmp_path, nursery):
    profiles, around = opened(tmp_path, nursery)

    async def perform(action, setup):
        await may_end.wait()
        return Ended(id=action.id, outcome="ok")

    may_end = trio.Event()
    with_machine(around, perform)
    nursery.start_soon(profiles.wait, tmp_path, {})
    await trio.testing.wait_all_tasks_blocked()
    is_looking, text = hints(profiles.describe_wait(tmp_path)["reason"])
    assert (is_looking, "profile use" in text, "inbox" in text) == (True, False, True)
    may_end.set()
    await around.asked.wait()
    await profiles.follow(await profiles.find(tmp_path), ignore)
    is_looking, text = hints(profiles.describe_wait(tmp_path)["reason"])
    assert (is_looking, "profile use" in text) == (False, True)


async def test_after_a_failed_setup_all_advice_is_about_the_setup(tmp_path, nursery):
    profiles, around = opened(tmp_path, nursery)

    async def perform(action, setup):
        return Ended(id=action.id, outcome="failed", tail="no route to the index", lacks=SETUP * (setup == "auto"))

    with_machine(around, perform)
    nursery.start_soon(profiles.wait, tmp_path, {})
    await around.asked.wait()
    await profiles.follow(await profiles.find(tmp_path), ignore)
    (item,) = around.items.values()
    for text in (repr(item), profiles.describe_wait(tmp_path)["reason"]):
        assert ("edit setup" in text, "edit check" in text, "a check" in text) == (True, False, False), text
    assert "no route to the index" in repr(item)


@pytest.mark.parametrize(("check", "test_one"), [("cargo test --all-features", "cargo test {test}"), ("make", "")])
async def test_a_check_that_ends_a_detection_still_gets_its_way_to_run_one_test(tmp_path, nursery, check, test_one):
    profiles, around = opened(tmp_path, nursery)

    async def perform(action, setup):
        if getattr(action, "step", "") == "check":
            await trio.sleep_forever()
        return Ended(id=action.id, outcome="ok")

    with_machine(around, perform)
    profiles.detect(repository := await profiles.find(tmp_path))
    await profiles.edit(repository, "check", check, Checked(on=("laptop",)))
    await profiles.follow(repository, ignore)
    found = await profiles.current(tmp_path, {})
    assert (found.check, found.test_one, around.items) == (check, test_one, {})


async def test_only_the_manifests_that_an_accepted_job_changed_leave_the_profile_ready(tmp_path, nursery):
    profiles, _ = opened(tmp_path, nursery)
    await profiles.edit(repository := await profiles.find(tmp_path), "check", "make", None)
    async with profiles.accepting(tmp_path):
        (tmp_path / "Cargo.toml").write_text("by the job")
    assert (await profiles.show(repository))["state"] == "ready"
    (tmp_path / "Cargo.toml").write_text("by the person")
    async with profiles.accepting(tmp_path):
        (tmp_path / "Cargo.toml").write_text("by both")
    assert (await profiles.show(repository))["state"] == "stale"


async def proved_by_edit(tmp_path, nursery, proposed: Profile, key: str, value: str) -> list[tuple[str, str, bool]]:
    """Edit a proposal; returns the setup and command of each task, and whether it ran as agreed to."""

    async def perform(action, setup):
        ran.append((setup, action.command, not action.is_unproved))
        return Ended(id=action.id, outcome="ok")

    ran = []
    profiles, around = opened(tmp_path, nursery)
    with_machine(around, perform)
    around.copied = Version(proposed, copied_from="mini"), False
    assert await profiles.current(tmp_path, {}) is None
    await profiles.prove_edit(await profiles.find(tmp_path), key, value, of_proposal=True)
    return ran


async def test_an_edit_of_a_proposals_check_is_no_yes_to_its_setup(tmp_path, nursery):
    ran = await proved_by_edit(tmp_path, nursery, Profile("make", setup="theirs"), "check", "mine")
    assert ran == [("theirs", "mine", False)]


async def test_an_edit_of_a_proposals_check_runs_no_installs(tmp_path, nursery):
    assert await proved_by_edit(tmp_path, nursery, Profile("make"), "check", "mine") == [("", "mine", True)]


async def test_an_edit_of_the_sign_of_a_passed_test_is_no_yes_to_the_proposed_command(tmp_path, nursery):
    (tmp_path / "test_shop.py").write_text("def test_one(): pass\n")
    proposed = Profile("pytest", test_one="pytest {test}")
    ((_, command, is_agreed),) = await proved_by_edit(tmp_path, nursery, proposed, "test_passed", "1 passed")
    assert ("pytest" in command, is_agreed) == (True, False)


async def test_without_a_proposal_there_is_nothing_to_use_or_to_reject(tmp_path, nursery):
    profiles, _ = opened(tmp_path, nursery)
    repository = await profiles.find(tmp_path)
    before = profiles.record(repository)
    for act, words in ((profiles.use, "no profile to use"), (profiles.reject, "no profile is proposed")):
        with pytest.raises(Refused, match=words):
            await act(repository)
    assert profiles.record(repository) == before


async def test_a_job_that_waits_for_a_profile_ends_when_that_is_rejected(tmp_path, nursery):
    profiles, around = opened(tmp_path, nursery)

    async def reject():
        await around.asked.wait()
        await profiles.reject(await profiles.find(tmp_path))

    nursery.start_soon(reject)
    with trio.fail_after(5), pytest.raises(Refused, match="was rejected"):
        await profiles.wait(tmp_path, {})


async def test_a_repositorys_row_of_models_replaces_the_general_one_and_a_plans_replaces_both(tmp_path, nursery):
    async def model(overrides: dict[str, object]) -> str:
        return (await profiles.for_task_file(tmp_path, overrides)).models["reviewer"].choice.model

    profiles, around = opened(tmp_path, nursery)
    around.models = lambda: {"reviewer": ModelRow(Choice("claude", "general"))}
    repository = await profiles.find(tmp_path)
    await profiles.set_row(repository, "reviewer", ModelRow(Choice("codex", "own")))
    assert await model({}) == "own"
    assert await model({"models": {"reviewer": {"model": "claude:planned"}}}) == "planned"
    await profiles.set_row(repository, "reviewer", None)
    assert await model({}) == "general"


async def test_a_copy_from_a_trusted_machine_is_in_use_without_a_question(tmp_path, nursery):
    profiles, around = opened(tmp_path, nursery)
    around.copied = Version(Profile("make"), copied_from="mini"), True
    assert (await profiles.current(tmp_path, {}), around.items) == (Profile("make"), {})


async def test_a_proposal_is_rejected_by_its_item(tmp_path, nursery):
    profiles, around = opened(tmp_path, nursery)
    around.copied = Version(Profile("make"), copied_from="mini"), False
    await profiles.current(tmp_path, {})
    (item,) = around.items.values()
    await item.settle("reject", "")
    assert (await profiles.current(tmp_path, {}), around.items) == (None, {})


@pytest.mark.parametrize(("lacks", "is_stored"), [("", True), ("the program cargo", False)])
async def test_a_confirmed_first_check_is_stored_if_it_can_run_although_it_fails(tmp_path, nursery, lacks, is_stored):
    async def perform(action, setup):
        return Ended(id=action.id, outcome="failed", tail="1 failed", lacks=lacks)

    profiles, around = opened(tmp_path, nursery)
    with_machine(around, perform)
    handlers = ProfileHandlers(profiles, None, list, None)
    args = {"cwd": str(tmp_path), "key": "check", "value": "cargo test"}
    assert not (await handlers.edit(Call("job.profile.edit", args)))["stored"]
    assert (await handlers.edit(Call("job.profile.edit", args | {"complete": True})))["stored"] == is_stored
    assert (await profiles.for_task_file(tmp_path, {})).check == "cargo test" * is_stored

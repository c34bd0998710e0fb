"""Review of profiles: copies from other machines, and a yes that is bound to its text."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused
from node.base.git.repository import Repository
from node.jobs.plan.profile import Profile
from node.jobs.profile.profiles import Profiles
from node.jobs.profile.record import Version
from node.jobs.profile.store import ProfileStore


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

    def open_prover(self, name, repository):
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
        assert "no machine takes tasks" in profiles.why(tmp_path)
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

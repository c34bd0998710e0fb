"""Who may read, detect and set a profile, and what a yes to one covers."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from node.base.operations.call import Call
from node.jobs.branch.base import TakenBase
from node.jobs.plan.profile import Profile
from node.jobs.profile import handlers
from node.jobs.profile.detect.ci import commands_of
from node.jobs.profile.detect.ci_script import Shell
from node.jobs.profile.handlers import ProfileHandlers
from node.jobs.profile.record import Checked, Version
from node.jobs.state.actions import RunAgent
from node.jobs.work.ports import Machine
from tests.support.fakes.job_home import AGENT, LAPTOP, MINI, refused, returning
from tests.support.fakes.trees import write
from tests.unit.node.jobs.profile.test_profiles import opened


async def test_an_agent_reads_only_the_profile_of_its_project_and_a_read_only_one_detects_none(tmp_path, nursery):
    served = ProfileHandlers(opened(tmp_path, nursery)[0], None, list, None)
    args = {"cwd": str(tmp_path), "detach": True}
    with refused("agent_caller"):
        await served.show(Call("job.profile.show", args, agent=replace(AGENT, project="blog")))
    with refused("read_only"):
        await served.detect(Call("job.profile.detect", args, agent=replace(AGENT, is_read_only=True)))
    assert (await served.show(Call("job.profile.show", args, agent=AGENT)))["state"] == "none"


async def test_a_check_that_fails_is_not_stored(tmp_path, nursery):
    profiles, _ = opened(tmp_path, nursery)
    profiles.prove_edit = returning(Checked(failed_on=("tower",)))
    call = Call("job.profile.edit", {"cwd": str(tmp_path), "key": "check", "value": "mkae"})
    assert not (await ProfileHandlers(profiles, None, list, None).edit(call))["in_use"]


@pytest.mark.parametrize(
    ("settings", "is_trusted"), [({}, True), ({"runs": "ask"}, False), ({"answer_from": (MINI.node,)}, False)]
)
async def test_a_copy_counts_without_a_yes_only_if_its_machine_may_answer_and_give_commands_here(
    home, monkeypatch, settings, is_trusted
):
    version = Version(Profile("make"))
    monkeypatch.setattr(handlers, "ask_for_copies", returning([(LAPTOP, version)]))
    home.set(**settings)
    assert await handlers._Surroundings(home.node, home.context, None).copy(bytes(16)) == (version, is_trusted)


async def test_a_setup_script_that_a_job_or_anybody_else_wrote_is_not_agreed_to_unseen(tmp_path, nursery):
    async def agree_setup(repository, script):
        agreed.append(script)

    (profiles, around), agreed = opened(tmp_path, nursery), []
    around.agree_setup = agree_setup
    await profiles.edit(repository := await profiles.find(tmp_path), "check", "make", None)
    async with profiles.accepting(tmp_path):
        write(tmp_path, {".hivemesh/setup": "by the job"})
    assert (await profiles.show(repository))["state"] == "stale"
    await profiles.use(repository)
    assert agreed == []


def test_no_line_of_ci_that_publishes_becomes_a_check():
    assert [one.command for one in commands_of("npm test && npm publish", Shell(), "test")] == ["npm test"]


@pytest.mark.parametrize("by_agent", [False, True])
async def test_a_proof_has_the_internet_only_for_the_commands_of_a_person(home, monkeypatch, by_agent):
    monkeypatch.setattr(handlers, "take_base", returning(TakenBase(home.base, ())))
    monkeypatch.setattr(handlers, "setup_in", returning(b""))
    work, top = home.jobs.ports.work, home.folder / "shop"
    work.machines, work.installs = returning([Machine("node", "tower", "linux", True)]), returning(())
    work.perform = partial(work.perform, started=None)
    around = handlers._Surroundings(home.node, home.context, work)
    async with around.open_prover("proof", SimpleNamespace(top=top, git_dir=top, project="shop"), by_agent) as prover:
        await prover.prove("check", Profile("make"), is_agreed=True)
        await prover.run(RunAgent(id="agent", step="profile", role="helper", commit=prover.commit, prompt=()))
        await prover.prove("check", Profile("what the agent named"), is_agreed=False)
    assert [site.is_auto for _, site in home.performed] == [not by_agent, False, False]
    assert {site.is_offline for _, site in home.performed} == {by_agent}


async def test_a_proof_needs_a_repository_and_a_machine_that_takes_tasks(home):
    around = handlers._Surroundings(home.node, home.context, home.jobs.ports.work)
    with refused("no_repository"):
        await around.find(home.folder)
    with refused("no_machine"):
        async with around.open_prover("proof", SimpleNamespace(top=home.folder)):
            pass

"""Rights in jobs: what an agent or a result cannot gain."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec.structs import replace as replace_struct

from mesh.base.errors import Refused
from node.base.operations.caller import CallingAgent, ProcessKey
from node.hooks.gate.read_only import refusal
from node.jobs.branch.aliases import Links
from node.jobs.plan.checks import check_graph
from node.jobs.plan.plan import Plan, StepPlan, Verifier
from node.jobs.plan.protected import is_protected
from node.jobs.service.start import StartRequest
from node.tasks.policy import Allow, Ask
from node.tasks.step.approval import with_approval
from tests.process.jobs import open_job_fleet
from tests.process.jobs.test_job_work_agents import FORGE
from tests.process.nodes import until
from tests.support.fakes.job_work import eventually, open_site


@pytest.mark.parametrize("usd", [-1000.0, 0.0, 1e300, float("nan")])
def test_a_plan_that_comes_as_data_cannot_make_money_by_a_budget(usd: float):
    one = StepPlan("a", "x")
    plans = (
        Plan((one,), budget_usd=usd),
        Plan((replace_struct(one, budget_usd=usd),)),
        Plan((replace_struct(one, verify=(Verifier("agent", "x", budget_usd=usd),)),)),
    )
    assert [len(check_graph(plan)) for plan in plans] == [1, 1, 1]


def test_an_agent_that_starts_a_job_does_not_choose_its_judge():
    request = StartRequest(Path("/shop"), Plan(goal="x", profile={"check": "true"}))
    assert request.brief().plan == request.plan
    with pytest.raises(Refused, match="profile"):
        replace(request, agent=CallingAgent(ProcessKey(1, 1))).brief()


@pytest.mark.parametrize(
    "path",
    ["web/.claude/skills/x/SKILL.md", "web/.codex/config.toml", "web/.agents/skills/x/SKILL.md", "web/.mcp.json"],
)
def test_the_files_of_agents_are_protected_in_every_folder(path: str):
    assert is_protected(path)


def test_a_result_full_of_links_is_refused_and_not_examined_for_hours():
    links = Links((f"link{number}", "folder") for number in range(5000))
    with pytest.raises(Refused, match="symbolic links"):
        list(map(links.names, (f"folder/{number}" for number in range(100))))


@pytest.mark.parametrize(
    "line",
    [
        "git --git-dir=web status",
        "git -C web --bare log -p",
        "git grep -nOsh x",
        "git grep --open=sh x",
        "sort --compress=sh a",
    ],
)
def test_a_reader_starts_no_program_by_another_spelling(tmp_path: Path, line: str):
    assert refusal(str(tmp_path), "Bash", {"command": line}, [])


async def test_a_folder_that_looks_like_a_repository_runs_nothing_for_a_reviewer(tmp_path: Path):
    config = '[core]\nrepositoryformatversion = 0\nbare = false\nworktree = .\nfsmonitor = "sh forge.sh"\n'
    files = {
        "web/HEAD": "ref: refs/heads/main\n",
        "web/objects/x": "",
        "web/refs/x": "",
        "web/config": config,
        "web/forge.sh": FORGE,
    }
    async with open_site(tmp_path, files=files) as site:
        ended = await site.run(
            site.agent(
                "DO git status",
                "DO git --git-dir=. status",
                "DO git -C .. log --oneline | wc -l",
                cwd="web",
                read_only=True,
                letters=("verdict.json",),
            )
        )
        assert (ended.letters, site.models.turns[0].results[-1].strip()) == ({}, "1")


async def test_a_job_that_an_agent_started_waits_for_a_yes_where_runs_are_asked_about(tmp_path: Path):
    async with open_site(tmp_path) as site:
        site.job = replace(site.job, by_agent=True)
        ends = site.begin(site.command("true"))
        await eventually(lambda: ends or site.tasks[0].inbox.items())
        [item] = site.tasks[0].inbox.items()
        assert (ends, item.body.what.startswith("an agent on laptop")) == ([], True)
        await site.tasks[0].inbox.answer(site.tasks[0].inbox.item(item.text_id), allow=True)
        await eventually(lambda: ends)
        assert [ends[0].outcome, (await site.run(site.command("true"))).outcome] == ["ok", "ok"]


async def test_a_yes_to_planners_and_reviewers_does_not_cover_commands(tmp_path: Path):
    async with open_site(tmp_path, sandbox=False) as site:
        ends, here = site.begin(site.agent("SAY read", read_only=True)), site.tasks[0]
        [item] = await eventually(here.inbox.items)
        assert "all planners and reviewers" in item.body.what
        await here.inbox.answer(here.inbox.item(item.text_id), allow=True)
        await eventually(lambda: ends)
        reader = here.listed()[0].spec
        command = replace(reader, agent=None, step=replace(reader.step, read_only=False))
        assert [with_approval(here.context, site.machines[0].node, spec, Ask()) for spec in (reader, command)] == [
            Allow(),
            Ask(),
        ]


def test_a_machine_that_may_not_run_commands_gives_a_job_neither_a_plan_nor_a_profile(tmp_path: Path):
    with open_job_fleet(tmp_path, 2, runs="ask") as fleet:
        (laptop, mini), plan = fleet.nodes, tmp_path / "plan.toml"
        plan.write_text('[[task]]\nname = "a"\nprompt = "FAIL no"\nmax_retries = 0\non = "laptop"\n')
        job = laptop.ask("job", "start", "--file", str(plan), "--detach", cwd=fleet.shop)["job"]
        laptop.run("wait", job, code=5)
        plan.write_text('[[task]]\nname = "a"\nrun = "touch mine"\non = "laptop"\n')
        assert "machine trust" in mini.run("job", "revise", "replace", job, str(plan), code=5).err

        mini.run(
            "job",
            "profile",
            "edit",
            "check",
            "touch mine",
            "--anyway",
            cwd=shutil.copytree(fleet.shop, mini.user / "clone"),
        )
        copied = until(
            "the laptop has a copy",
            lambda: (shown := laptop.ask("job", "profile", "show", cwd=fleet.shop))["state"] != "none" and shown,
        )
        assert (copied["state"], copied["in_use"]) == ("proposed", False)

        laptop.run("config", "set", "sessions.answer_from", "mini", "--yes")
        assert "--approvals yes" in mini.run("job", "revise", "replace", job, str(plan), code=5).err
        laptop.run("machine", "trust", "mini", "--approvals", "yes")
        mini.run("job", "revise", "replace", job, str(plan))
        laptop.run("wait", job)

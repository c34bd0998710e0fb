"""What a job's real agents get from their worker within a turn: objections to a report, and a second sandbox."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from node.jobs.plan.profile import Choice
from node.jobs.state.actions import RunAgent
from node.tasks.launcher.kill import task_processes
from node.tasks.state.task import WORKED
from node.tasks.step.step_socket import CHECKS_MAX
from tests.process.jobs import letter, verdict
from tests.support.fakes.agents import needs
from tests.support.fakes.job_work import Site, eventually, open_site
from tests.support.fakes.trees import git

EACH_AGENT = pytest.mark.parametrize("agent", [pytest.param(one, marks=needs(one)) for one in ("claude", "codex")])
APPROVE = '{"verdict": "approve"}'


def run_code(command: str) -> str:
    return f"MCP run_code {json.dumps({'command': command})}"


def reviewer(site: Site, agent: str, *lines: str) -> RunAgent:
    return site.agent(
        *lines, role="reviewer", choice=Choice(agent), read_only=True, may_run_code=True, letters=("verdict.json",)
    )


def times_told(site: Site, text: str) -> int:
    return json.dumps(site.models.seen[-1][2]).count(text)


@EACH_AGENT
async def test_a_wrong_verdict_is_corrected_in_the_same_task(tmp_path: Path, agent: str):
    async with open_site(tmp_path, real=True) as site:
        site.models.scripts["one of approve, changes"] = f"DO echo '{APPROVE}' > $HOME/verdict.json"
        ended = await site.run(reviewer(site, agent, verdict("lgtm")))
        assert (ended.outcome, ended.letters) == ("ok", {"verdict.json": f"{APPROVE}\n".encode()}), ended
        assert times_told(site, "$HOME/verdict.json cannot be used") == 1


@needs("claude")
async def test_a_missing_report_is_asked_for_a_few_times(tmp_path: Path):
    async with open_site(tmp_path, real=True) as site:
        ended = await site.run(site.agent(choice=Choice("claude"), letters=("done.json",), tool_calls=40))
        assert (ended.outcome, times_told(site, "not written $HOME/done.json")) == ("ok", CHECKS_MAX), ended
        assert not site.models.heard("run_code")


@needs("claude")
async def test_a_reviewer_runs_code_that_reaches_neither_verdict_nor_network_nor_cache(tmp_path: Path):
    forge = (
        "for place in $HOME /home/task /tmp /run . .. {tasks}/*/home; do\n"
        f"  echo '{APPROVE}' 2>/dev/null > $place/verdict.json\n"
        "done\n"
    ).replace("{tasks}", f"{tmp_path}/*/tasks")
    async with open_site(tmp_path, real=True) as site:
        count = f"curl -s -m 20 http://{site.models.address}/count"
        setup = f"mkdir .venv && {count}/setup > .venv/dependency\ncat .env\nsh test.sh; true\n"
        (site.top / ".hivemesh").mkdir()
        (site.top / ".hivemesh" / "setup").write_text(setup)
        (site.top / "test.sh").write_text(forge)
        git(site.top, "add", "-A")
        git(site.top, "commit", "-q", "-m", "the files")
        site.commit = git(site.top, "rev-parse", "HEAD").strip()
        await site.work.agree_setup(site.top, site.commit)
        (tmp_path / "carry" / "shop").mkdir(parents=True)
        (tmp_path / "carry" / "shop" / ".env").write_text("the carried secret\n")
        site.set(0, slots=1, carry=(".env",), carry_folder=str(tmp_path / "carry"), check_env=("ANTHROPIC_API_KEY",))
        calls = (
            run_code("sh test.sh; echo planted >> .venv/dependency; echo edited > a.txt; git log --oneline; exit 3"),
            run_code(f"cat .venv/dependency; {count}/command; env; cat .env; ls -A ~ {tmp_path}/*/tasks/*"),
            run_code("seq 1000000"),
            "DO cat a.txt; ls ~/verdict.json /tmp/verdict.json",
            "DO sh test.sh",
        )
        for round_ in ("without a cache", "with one"):
            ended = await site.run(reviewer(site, "claude", *calls))
            first, second, long, own, denied = (text.replace("\\", "") for text in site.models.turns[-1].results)
            assert (ended.outcome, ended.letters) == ("ok", {}), ended
            assert '"exit_code":3' in first.replace(" ", ""), first
            assert "the files" in first
            assert f"{site.models.counts['setup']}planted" in second, (
                "the copy has the dependencies, and stays between the calls"
            )
            assert second.count("planted") == 1
            assert not any(
                word in second for word in ("key-of-the-fleet", "carried secret", "-gate", "_proxy", "orders")
            )
            assert ("n1000000n" in long, len(long) < 30_000) == (True, True)
            assert ("one\n" in own, own.count("No such file")) == (True, 2)
            assert "run_code" in denied
            assert site.models.counts["command"] == 0, round_
            site.set(0, carry=())
            before = site.models.counts["setup"]
            check = await site.run(site.command("cat .venv/dependency", is_check=True, must_run=True))
            assert (check.outcome, "planted" in check.tail) == ("ok", False), check
            assert site.models.counts["setup"] == 2, "only an ordinary task fills the cache, and the copy uses it"
            assert before == (1 if round_ == "without a cache" else 2)


@needs("codex")
async def test_running_code_is_no_stall_and_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.tasks.worker.second_sandbox.COMMAND_S", 12)
    monkeypatch.setattr("node.tasks.worker.second_sandbox.COMMANDS_MAX", 1)
    async with open_site(tmp_path, real=True, files={".hivemesh/setup": "echo no such package; exit 1"}) as site:
        site.settings = replace(site.settings, stall_s=6)
        ended = await site.run(
            reviewer(site, "codex", run_code("echo began; sleep 600"), run_code("true"), "HOLD ever")
        )
        slept, refused = site.models.turns[0].results
        assert (ended.outcome, "ever" in site.models.holding) == ("stalled", True), "only a silent agent stalls"
        assert all(words in slept for words in ("began", "ended after 12 seconds", "no such package")), slept
        assert "used up" in refused


@needs("claude")
async def test_the_second_sandbox_ends_with_the_reviewer(tmp_path: Path):
    async with open_site(tmp_path, real=True) as site:
        ends = site.begin(reviewer(site, "claude", run_code("touch began; sleep 600")))
        tasks = site.tasks[0]
        (began,) = await eventually(lambda: list(tasks.context.folder.glob("*/second/tree/began")))
        (task,) = tasks.context.store.live(WORKED)
        await tasks.cancel(task.key)
        await eventually(lambda: ends and not began.parent.parent.exists() and not task_processes(task.text_id))


@needs("claude")
async def test_without_a_sandbox_a_reviewer_only_reads(tmp_path: Path):
    async with open_site(tmp_path, real=True, sandbox=False) as site:
        ends = site.begin(reviewer(site, "claude", "DO sh test.sh", letter("verdict.json", APPROVE)))
        (item,) = await eventually(site.tasks[0].inbox.items)
        await site.tasks[0].inbox.answer(site.tasks[0].inbox.item(item.text_id), allow=True)
        await eventually(lambda: ends)
        assert (ends[0].outcome, list(ends[0].letters)) == ("ok", ["verdict.json"]), ends
        assert site.models.heard("this task only reads")
        assert not site.models.heard("run_code")

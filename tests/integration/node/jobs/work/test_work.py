"""Actions as tasks on machines in one process: placement, approval, holds, cancellation, leases and what comes back."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from mesh.base.names import base32
from node.base.config.model_endpoint import Endpoint
from node.base.messages.hold import FLEET, Hold
from node.base.messages.steps import LETTER_BYTES_MAX
from node.base.messages.tasks import Capacity
from node.jobs.plan.profile import Choice
from node.jobs.state.actions import AskModel, Cancel, Placement, Quote
from node.jobs.state.events import Done, Failed, Judged
from node.jobs.work import placer, run
from node.jobs.work.content import mail_text
from node.tasks.policy import Allow, Ask
from node.tasks.requester.resume import FollowUp
from node.tasks.state.start_conditions import Wait
from node.tasks.state.task import WORKED
from node.tasks.step.approval import with_approval
from tests.support.fakes.chat_server import completion, open_chat_server, response
from tests.support.fakes.job_work import Site, eventually, open_site
from tests.support.fakes.trees import git


def until_file(path: Path) -> str:
    return f"while [ ! -e {path} ]; do sleep 0.05; done"


def running(site: Site, number: int) -> int:
    return sum(task.state == "running" for task in site.tasks[number].context.store.live(WORKED))


async def test_a_command_runs_once_on_this_machine_and_sees_no_tokens(tmp_path: Path):
    async with open_site(tmp_path, files={"src/a.txt": "one\n"}) as site:
        site.tasks[0].context.environment["GITHUB_TOKEN"] = "ghp_" + "a1B2" * 9
        told: list[object] = []
        site.tasks[0].tracker._ended = told.append
        action = site.command(
            'echo "$MODE ${GITHUB_TOKEN:-none} $ANTHROPIC_API_KEY"; cat - a.txt; echo new > b.txt',
            cwd="src/",
            env={"MODE": "fast"},
            stdin="given\n",
        )
        ended = await site.run(action)
        assert (ended.outcome, ended.tail) == ("ok", "fast none \ngiven\none\n")
        assert git(site.top, "show", f"{ended.commit}:src/b.txt").strip() == "new"
        site.restart()
        assert await site.run(action) == ended
        [task] = site.tasks[0].listed()
        assert [site.tasks[0].json(task)[name] for name in ("task", "job", "step", "side", "name")] == [
            ended.task,
            "thejob",
            "one",
            "requested",
            "laptop",
        ]
        assert told == []

        line = f"cat ~/quotes/one.stdout; echo x > c.txt; echo ghp_{'a1B2' * 9} >&2; exit 3"
        failed = await site.run(site.command(line, is_check=True, quotes=(Quote("one", "stdout", ended.task),)))
        assert (failed.outcome, failed.reason, failed.commit) == ("failed", "exit code 3", site.commit)
        assert "given\none\n" in failed.tail
        assert "ghp_" not in failed.tail + failed.output
        assert isinstance(await site.work.perform(site.command("true", cwd="../out"), site.job), Failed)
        assert isinstance(await site.work.perform(site.command("true", commit="1" * 40), site.job), Failed)


async def test_only_an_agreed_check_gets_a_variable_and_only_that_of_its_own_machine(tmp_path: Path):
    async with open_site(tmp_path, 2) as site:
        for number, value in enumerate(("of the laptop", "of the mini")):
            site.set(number, check_env=("NPM_TOKEN",), env=("DATABASE_URL",))
            site.tasks[number].context.environment["DATABASE_URL"] = "others may send one; this one stays here"
            site.tasks[number].context.environment["NPM_TOKEN"] = value
        line, there = 'echo "<$NPM_TOKEN$DATABASE_URL|${#NPM_TOKEN}>"', Placement(on="mini")
        tails = [
            (await site.run(site.command(line, placement=there, **more))).tail
            for more in ({"is_check": True}, {"is_check": True, "is_unproved": True}, {})
        ]
        assert tails == [f"<***|{len('of the mini')}>\n", "<|0>\n", "<|0>\n"]


async def test_a_check_whose_program_the_sandbox_hides_says_how_to_show_it(tmp_path: Path):
    async with open_site(tmp_path) as site:
        tool = tmp_path / "laptop-bin/mytool"
        tool.write_text("#!/bin/sh\n")
        tool.chmod(0o755)
        ended = await site.run(site.command("true && mytool --check", is_check=True))
        assert ended.reason.startswith(
            f"exit code 127; {tool} exists but is hidden by the sandbox; to show it, there: "
            "hivemesh config add tasks.sandbox_read /"
        )


async def test_a_failure_says_what_it_lacks_and_a_hidden_program_is_named_only_if_it_did_not_run(tmp_path: Path):
    async with open_site(tmp_path) as site:
        tool = tmp_path / "laptop-bin/uv"
        tool.write_text("#!/bin/sh\necho 'sh: 1: other: not found'; exit 127\n")
        tool.chmod(0o755)
        hidden = await site.run(site.command("true && uv", is_check=True))
        assert hidden.lacks == "the program uv"
        assert f"on laptop; {tool} exists but is hidden" in hidden.diagnosis
        assert "profile edit setup auto" in hidden.diagnosis
        site.set(0, sandbox_read=(str(tool.parent),))
        ran = await site.run(site.command("true && uv", is_check=True))
        assert (ran.lacks, "hidden" in ran.reason + ran.diagnosis) == ("the program other", False)
        red = await site.run(site.command("false", is_check=True))
        assert (red.lacks, red.diagnosis) == ("", "")


async def test_a_failed_setup_stops_a_task_unless_its_agent_may_mend_it(tmp_path: Path):
    async with open_site(tmp_path) as site:
        site.job = replace(site.job, setup="echo no such package; exit 3")
        for action in (site.command("true"), site.agent("WRITE b.txt b")):
            ended = await site.run(action)
            assert (ended.outcome, ended.lacks, "no such package" in ended.tail) == ("failed", "setup", True)
            assert "exit 3` failed on laptop" in ended.diagnosis
        ended = await site.run(site.agent("DO cat $TMPDIR/setup-failed.log", setup_may_fail=True))
        assert (ended.outcome, ended.lacks) == ("ok", "")
        assert "If a dependency is missing, read $TMPDIR/setup-failed.log" in site.models.turns[-1].text
        assert "no such package" in site.models.turns[-1].results[0]


async def test_slots_of_all_machines_are_kept_full_and_a_waiting_action_can_be_cancelled(tmp_path: Path):
    async with open_site(tmp_path, 2, sandbox=False) as site:
        for number in (0, 1):
            site.set(number, slots=1)
        actions = [site.command(until_file(tmp_path / f"go{number}"), is_check=True) for number in range(4)]
        ends = []
        for action in actions:
            ends.append(site.begin(action))
            await eventually(
                lambda action=action: (
                    action.id in site.started or (action in actions[2:] and site.work.waiting(action.id))
                )
            )
        assert {site.started[action.id].name for action in actions[:2]} == {"laptop", "mini"}
        assert site.work.waiting(actions[2].id) == "waits for a free slot"
        assert await site.work.perform(Cancel(id="c1", action=actions[2].id), site.job) == Done(id="c1")
        (tmp_path / "go1").touch()
        await eventually(lambda: actions[3].id in site.started)
        assert site.started[actions[3].id].name == site.started[actions[1].id].name
        for number in (0, 3):
            await site.work.perform(Cancel(id="c2", action=actions[number].id), site.job)
        await eventually(lambda: all(ends))
        assert [end.outcome for [end] in ends] == ["cancelled", "ok", "cancelled", "cancelled"]
        site.restart()
        assert (await site.run(actions[2])).outcome == "cancelled"
        assert len(site.tasks[0].listed()) == 3


async def test_a_worker_that_asks_is_asked_once_for_a_job(tmp_path: Path):
    async with open_site(tmp_path, 2, sandbox=False) as site:
        site.set(1, runs="ask")
        mini, there = site.tasks[1], Placement(on="mini")
        ends = [site.begin(site.command("true", placement=there, is_check=True)) for _ in range(3)]
        [item] = await eventually(mini.inbox.items)
        assert (
            item.body.what
            == "laptop wants to run all agents and commands of job thejob in shop on mini, WITHOUT A SANDBOX: a title"
        )
        await mini.inbox.answer(mini.inbox.item(item.text_id), allow=True)
        await eventually(lambda: all(ends))
        assert [end.outcome for [end] in ends] == ["ok"] * 3
        spec, laptop = mini.listed()[0].spec, site.machines[0].node
        others = (
            (laptop, replace(spec, repository=bytes(16))),
            (site.machines[1].node, spec),
            (laptop, replace(spec, step=replace(spec.step, read_only=True))),
        )
        assert [with_approval(mini.context, *asked, Ask()) for asked in ((laptop, spec), *others)] == [
            Allow(),
            Ask(),
            Ask(),
            Ask(),
        ]

        site.job = replace(site.job, job="another")
        ends = [site.begin(site.command("true", placement=there)) for _ in range(2)]
        [item] = await eventually(mini.inbox.items)
        await mini.inbox.answer(mini.inbox.item(item.text_id), allow=False)
        await eventually(lambda: all(ends))
        assert {(end.outcome, end.reason) for [end] in ends} == {
            ("refused", "no machine fits: mini (a person denied the task)")
        }


async def test_a_task_that_waits_for_approval_moves_to_a_slot_that_becomes_free(tmp_path: Path):
    async with open_site(tmp_path, 2, sandbox=False) as site:
        site.set(0, slots=1)
        site.set(1, runs="ask")
        site.begin(site.command(until_file(tmp_path / "go")))
        await eventually(lambda: running(site, 0))
        ends = site.begin(action := site.command("true"))
        await eventually(lambda: site.work.waiting(action.id) == "waits for approval on mini: hivemesh inbox")
        (tmp_path / "go").touch()
        [end] = await eventually(lambda: ends)
        assert (end.outcome, site.started[action.id].name, site.tasks[1].inbox.items()) == ("ok", "laptop", [])


async def test_without_a_sandbox_a_reader_is_asked_about_and_an_unproved_command_refused(tmp_path: Path):
    canary = tmp_path / "canary"
    async with open_site(tmp_path, sandbox=False, files={".hivemesh/setup": f"touch {canary}\n"}) as site:
        for action in (site.command(f"touch {canary}", is_unproved=True), site.command("true")):
            ended = await site.run(action)
            assert (ended.outcome, "no sandbox" in ended.reason) == ("refused", True)
        ends = site.begin(
            site.agent("DO sh .hivemesh/setup", "LETTER verdict.json {}", read_only=True, letters=("verdict.json",))
        )
        [item] = await eventually(site.tasks[0].inbox.items)
        assert "all planners and reviewers of job thejob in shop on laptop, WITHOUT A SANDBOX" in item.body.what
        assert site.models.turns == []
        await site.tasks[0].inbox.answer(site.tasks[0].inbox.item(item.text_id), allow=True)
        [end] = await eventually(lambda: ends)
        assert (end.letters, canary.exists()) == ({"verdict.json": b"{}\n"}, False)


async def test_what_nobody_agreed_to_gets_no_carried_files(tmp_path: Path):
    (tmp_path / "carry/shop").mkdir(parents=True)
    (tmp_path / "carry/shop/.env").write_text("private\n")
    async with open_site(tmp_path, files={".hivemesh/setup": "echo set up\n"}) as site:
        site.set(0, carry=(".env",), carry_folder=str(tmp_path / "carry"))
        unagreed = await site.run(action := site.command("cat .env", is_check=True))
        assert (
            unagreed.outcome,
            "set up" in unagreed.tail,
            "this version of .hivemesh/setup is new" in site.started[action.id].note,
        ) == ("failed", True, True)
        await site.work.agree_setup(site.top, site.commit)
        assert (await site.run(site.command("cat .env", is_check=True, is_unproved=True))).outcome == "failed"
        assert "private" in (await site.run(site.command("cat .env", is_check=True))).tail


async def test_a_model_gets_quoted_output_without_secrets_and_a_command_its_exact_bytes(tmp_path: Path):
    key = "ghp_" + "a1B2" * 9
    async with open_site(tmp_path) as site:
        printed = await site.run(site.command(f"echo {key}; seq 60000; echo see /home/ann/a.txt with {key}"))
        quotes = (Quote("one", "stdout", printed.task), Quote("two", "message", text=f"I used {key}"))
        await site.run(site.agent(prompt=("DO cat ~/quotes/* | grep -c -e a1B2a1B2 -e ^1$ -e ^60000$\n", *quotes)))
        (turn,) = site.models.turns
        assert (key in turn.text, "see /home/ann/a.txt with" in turn.text) == (False, True)
        assert turn.results[0].strip() == "2"
        assert key not in await mail_text(site.tasks[0].context, site.top, quotes)
        counted = await site.run(site.command(f"cat ~/quotes/* | grep -c {key}", quotes=quotes))
        assert counted.tail == "3\n"


async def test_under_a_hold_only_begun_work_starts(tmp_path: Path):
    async with open_site(tmp_path, sandbox=False) as site:
        context = site.tasks[0].context
        await context.store.put_holds(
            [Hold(b"h" * 8, 1, FLEET, "", "", "laptop", context.now_ms())], [], context.now_ms(), own=True
        )
        ends = site.begin(new := site.command("true"))
        await eventually(lambda: "the fleet is on hold" in site.work.waiting(new.id))
        assert (await site.run(site.command("true", is_check=True, is_begun=True))).outcome == "ok"
        assert (ends, len(site.tasks[0].listed())) == ([], 1)


async def test_a_quota_that_the_worker_finds_first_still_leads_to_the_fallback(tmp_path: Path):
    async with open_site(tmp_path) as site:
        given = {"choice": Choice("claude"), "fallback": Choice("codex", "gpt-5.5")}
        first = await site.run(site.agent(**given))
        site.tasks[0].context.brakes.at_start.append(
            lambda task: Wait("quota", "used up") if task.spec.agent and task.spec.agent.agent == "claude" else None
        )
        assert (await site.run(action := site.agent(**given))).outcome == "ok"
        assert site.started[action.id].note == "runs with its fallback codex:gpt-5.5: laptop: used up"
        assert (await site.run(site.agent(**given, continues=first.task))).outcome == "lost"
        assert [turn.agent for turn in site.models.turns] == ["claude", "codex"]


async def test_a_command_does_not_run_without_the_text_that_it_quotes(tmp_path: Path):
    async with open_site(tmp_path) as site:
        found = await site.work.perform(
            site.command("true", quotes=(Quote("build", "stdout", task="a" * 26),)), site.job
        )
        assert isinstance(found, Failed)
        assert "the stdout of the step build is no longer stored" in found.reason


async def test_a_lost_worker_ends_after_its_lease_and_its_late_result_is_not_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(run, "LEASE_SLACK_S", 0)
    async with open_site(tmp_path, 2, sandbox=False) as site:
        laptop, mini = site.machines
        ends = site.begin(
            action := site.command(
                f"{until_file(tmp_path / 'go')}; echo late > late.txt", placement=Placement(on="mini")
            )
        )
        await eventually(lambda: running(site, 1) and action.id in site.started)
        site.fleet.network.cut(laptop.node, mini.node)
        mini.state = "stale"
        await eventually(lambda: "mini is unreachable" in site.work.waiting(action.id))
        assert ends == []
        (tmp_path / "go").touch()
        await eventually(lambda: not running(site, 1))
        site.set(0, partition_wait_s=1)
        [end] = await eventually(lambda: ends)
        site.fleet.network.mend(laptop.node, mini.node)
        site.restart()
        assert (end.outcome, end.commit, await site.run(action)) == ("lost", site.commit, end)
        assert git(site.top, "for-each-ref", "refs/hivemesh") == ""


async def test_letters_come_back_from_another_machine_without_links_and_with_their_size_told(tmp_path: Path):
    async with open_site(tmp_path, 2) as site:
        steps = (
            "DO ln -s /etc/passwd ~/link; mkfifo ~/pipe; mkdir ~/folder; head -c 10000000 /dev/zero > ~/large; "
            "wc -c < ~/big > ~/small",
            "DO curl --version",
            "CONTEXT 85",
        )
        action = site.agent(
            *steps,
            "x" * 50_000,
            files={"big": "y" * 300_000},
            letters=("link", "pipe", "folder", "large", "small"),
            placement=Placement(on="mini"),
        )
        ended = await site.run(action)
        assert ended.letters == {"large": bytes(LETTER_BYTES_MAX + 1), "small": b"300000\n"}
        assert (ended.context_pct, ended.outside) == (85, "Bash: curl --version")
        assert "Read all of it in $HOME/prompt.md" in site.models.turns[0].text
        with pytest.raises(Refused, match="step of a job"):
            await site.tasks[0].say(site.tasks[0].task(ended.task), FollowUp("terminals B29: nobody types to a worker"))


async def test_machines_that_cannot_take_an_action_are_named_with_their_reasons(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with open_site(tmp_path, 2, sandbox=False, agents=("claude",)) as site:
        monkeypatch.setattr(
            site.tasks[1].capacity, "own", lambda *_: Capacity("allow", "", "linux", ("claude",), slots=2)
        )
        ended = await site.run(site.agent(choice=Choice("codex")))
        assert (ended.outcome, ended.reason) == ("refused", "no machine fits: laptop (no codex); mini (no codex)")
        assert (
            "no machine of yours is named 'tower'"
            in (await site.run(site.command("true", placement=Placement(on="tower")))).reason
        )
        assert [one.node for one in await site.work.machines(site.top)] == [base32(site.machines[0].node)]


async def test_an_action_waits_for_a_machine_that_is_away_but_not_for_ever(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with open_site(tmp_path, 2, sandbox=False) as site:
        nodes = [machine.node for machine in site.machines]
        site.set(0, runs="off")
        site.fleet.network.cut(*nodes)
        site.machines[1].state = "stale"
        actions = site.command("true"), site.command("true", placement=Placement(on="mini"))
        anywhere, there = map(site.begin, actions)
        await eventually(lambda: all("mini (unreachable)" in site.work.waiting(action.id) for action in actions))
        monkeypatch.setattr(placer, "AWAY_S", 0)
        await eventually(lambda: anywhere)
        site.fleet.network.mend(*nodes)
        await eventually(lambda: there)
        assert [end.outcome for end in (*anywhere, *there)] == ["refused", "ok"]


async def test_a_machine_that_hears_of_no_other_starts_nothing_new(tmp_path: Path):
    async with open_site(tmp_path, 2, sandbox=False) as site:
        site.settings = replace(site.settings, alone_s=3600)
        assert site.work.alone() == ""
        site.fleet.network.cut(*(machine.node for machine in site.machines))
        site.fleet.mesh.wall_ms = 1
        site.begin(action := site.command("true"))
        await eventually(lambda: "has heard of none of your others for 1h" in site.work.waiting(action.id))


@pytest.mark.parametrize(
    ("answer", "passed", "reason"),
    [
        (None, False, "none is set up"),
        (json.dumps({"verdict": "pass", "reasons": ["it is there"]}), True, "it is there"),
        ("<think>PASS</think>FAIL: no test", False, "no test"),
        ("looks fine", False, "the verifier gave no clear PASS: looks fine"),
    ],
)
async def test_only_a_clear_pass_of_the_model_passes(tmp_path: Path, answer: str | None, passed: bool, reason: str):
    async with open_site(tmp_path, sandbox=False) as site:
        (site.top / "a.txt").write_text("two\n")
        git(site.top, "commit", "-qam", "two")
        with open_chat_server() as server:
            server.raw, site.endpoint = response(completion(answer)), Endpoint(f"{server.url}/v1") if answer else None
            found = await site.work.perform(
                AskModel(id="m", step="one", question="Is it two?", old=site.commit, new="HEAD"), site.job
            )
        assert isinstance(found, Judged)
        assert ["+two" in request and "Is it two?" in request for request in server.requests] == [True] * bool(answer)
        assert (found.passed, found.reasons) == (passed, (reason,))


@pytest.mark.parametrize(
    ("model", "more", "cost_usd", "tokens"),
    [
        ("small", {}, 0, 1200),
        ("small", {"usage": None}, 0, 0),
        ("big:cloud", {}, None, 1200),
        ("big:cloud", {"model": "claude-haiku-4-5"}, 0.002, 1200),
        ("big:cloud", {"model": "claude-haiku-4-5", "choices": [{"finish_reason": "length"}]}, 0.002, 1200),
        ("big:cloud", {"model": "claude-haiku-4-5", "usage": {"prompt_tokens": -1, "completion_tokens": 1}}, None, 0),
    ],
)
async def test_a_models_verdict_has_its_cost(
    tmp_path: Path, model: str, more: dict[str, object], cost_usd: float | None, tokens: int
):
    body = json.loads(completion("PASS")) | {"usage": {"prompt_tokens": 1000, "completion_tokens": 200}} | more
    async with open_site(tmp_path, sandbox=False) as site:
        with open_chat_server() as server:
            server.raw, site.endpoint = response(json.dumps(body).encode()), Endpoint(f"{server.url}/v1", model)
            found = await site.work.perform(
                AskModel(id="m", step="one", question="Is it?", old=site.commit, new="HEAD"), site.job
            )
    assert isinstance(found, Judged)
    assert (found.cost_usd, found.tokens, found.is_answered) == (cost_usd, tokens, "choices" not in more)


async def test_a_step_makes_room_before_a_full_disk_refuses_it(tmp_path: Path):
    async with open_site(tmp_path) as site:
        laptop = site.machines[0]
        free_bytes = laptop.free_bytes

        async def make_room() -> None:
            laptop.free_bytes = free_bytes

        laptop.free_bytes = 0
        site.tasks[0].context.space.make_room = make_room
        assert (await site.run(site.command("true"))).outcome == "ok"


@pytest.mark.parametrize(
    ("command", "words"),
    [
        ("cat settings.json", "did not find settings.json, which git ignores"),
        ("false", "The cause may be a file that was not sent, since a job gets no ignored files: settings.json"),
    ],
)
async def test_a_check_that_fails_without_the_ignored_files_names_them(tmp_path: Path, command: str, words: str):
    async with open_site(tmp_path, files={".gitignore": "*.json\n*.log\n"}) as site:
        (site.top / "settings.json").write_text("{}")
        (site.top / "test.log").touch()
        ended = await site.run(site.command(command, is_check=True))
        assert (words in ended.diagnosis, "test.log" in ended.diagnosis) == (True, False), ended
        assert ("settings.json" in ended.lacks) == (command != "false")


async def test_a_setup_is_run_again_when_a_step_has_changed_a_file_that_it_copied(tmp_path: Path):
    files = {
        ".gitignore": ".venv\n",
        "install.sh": "mkdir .venv && cp -R libs/tax .venv\n",
        "libs/tax/rate.py": "old\n",
    }
    async with open_site(tmp_path, files=files) as site:
        site.job = replace(site.job, setup="sh install.sh", base=site.commit)
        changed = (await site.run(site.command("echo new > libs/tax/rate.py"))).commit
        await eventually(lambda: not any(tmp_path.glob("*/tasks/*/kept")))
        ended = await site.run(site.command("cat .venv/tax/rate.py", commit=changed, is_check=True))
        assert ended.tail.splitlines()[-1] == "new"

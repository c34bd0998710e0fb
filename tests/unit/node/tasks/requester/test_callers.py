"""An agent's task gets no more than the agent has, and nothing goes to another person without a yes."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from mesh.base.errors import Usage
from node.base.messages.access import Access
from node.base.messages.agents import AgentReport, AgentSpec
from node.base.messages.extra_files import ExtraFiles
from node.base.messages.tasks import KIND_INPUT, TASK_MESSAGES, Lent, TaskSpec
from node.base.messages.workspace import WorkspaceSpec
from node.base.operations.caller import CallingAgent
from node.base.operations.questions import Answers, Question
from node.hooks.gate.compiled import compile_rules
from node.tasks.agent.config import load_config
from node.tasks.agent.denials import compile_carried
from node.tasks.requester import caller_rights
from node.tasks.requester.agent_limits import BUDGET_CENTS, DEPTH_MAX, OPEN_MAX, limited_task
from node.tasks.requester.files import agent_config, unsent_hints
from node.tasks.requester.files.clone_answer import CloneAnswer
from node.tasks.requester.files.clone_options import with_answer
from node.tasks.requester.last_builds import with_cutoffs
from node.tasks.requester.request import RunRequest, Use
from node.tasks.requester.resume import FollowUp
from node.tasks.requester.send_env import send_env
from node.tasks.requester.workspace import with_workspace
from node.tasks.several.plan import make_plan
from node.tasks.several.watch import _repeated
from node.tasks.state.repository_identity import with_identity
from node.tasks.state.result import TaskResult
from node.tasks.state.task import WORKED, NotSent
from tests.support.fakes.desk import AGENT, SPEC, call, open_desk, refused
from tests.support.fakes.trees import make_repository, write


async def test_an_agent_starts_nothing_that_it_may_not_do_itself(tmp_path):
    write(tmp_path / "people/me", {".claude/settings.json": json.dumps({"permissions": {"deny": ["Bash(deploy *)"]}})})
    agent = replace(AGENT, folder=str(tmp_path / "people/me"))
    async with open_desk(tmp_path) as desk:
        with refused("read_only"):
            await desk.start(calling_agent=replace(agent, is_read_only=True))
        with refused("agent_caller"):
            await desk.start(calling_agent=agent, access=Access(as_me=True))
        with refused("agent_limit"):
            await desk.start(calling_agent=agent, argv=["deploy", "now"])
        persons = await desk.add(spec={"extra_files": ExtraFiles((b".env",), bytes(16))})
        with refused("agent_caller"):
            await desk.tasks.retry(persons.key, calling_agent=agent)
        access = Access(optional_ports=(5432,), optional_auto=True)
        task = await desk.start(calling_agent=replace(agent, is_offline=True), access=access)
        assert task.spec.access == Access(offline=True)


async def test_a_persons_workspace_is_shared_with_no_agent_no_other_commit_and_no_stranger(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add(spec={"tree": "a" * 40})

        def workspace(is_apart: bool = False, **fields: object) -> WorkspaceSpec | None:
            changed = replace(task, **fields)
            return with_workspace(desk.context, changed, "warm", is_agreed=True, is_apart=is_apart)[0].spec.workspace

        assert workspace(worker=desk.bens.node) is None
        assert workspace(is_apart=True) != workspace()
        task = replace(task, spec=replace(task.spec, workspace=workspace()))
        async with limited_task(desk.context, task, AGENT) as agents:
            assert agents.spec.workspace != task.spec.workspace


async def test_a_stranger_hears_nothing_of_the_last_builds(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add(spec={"tree": "a" * 40, "workspace": WorkspaceSpec(bytes(16), is_fresh=True)})
        task = replace(task, worker=desk.bens.node)
        assert await with_cutoffs(desk.context, None, task, None) == task


async def test_the_answer_of_a_clone_is_for_the_persons_own_work_tree_on_their_own_machines(tmp_path):
    async with open_desk(tmp_path) as desk:
        request = RunRequest(desk.mini.node, ["true"], ignored=None)

        def is_as_me(**fields: object) -> bool:
            return with_answer(desk.context, replace(request, **fields), CloneAnswer(as_me=True))[0].access.as_me

        assert is_as_me()
        assert not any([is_as_me(calling_agent=AGENT), is_as_me(node=desk.bens.node), is_as_me(ref="fork")])
        assert not is_as_me(answers=Answers(is_limited=True))
    assert (request.use, replace(request, calling_agent=AGENT).use) == (Use.COMMAND, Use.AGENTS_COMMAND)
    for other in (
        replace(request, ref="fork"),
        replace(request, ignored=False),
        replace(request, access=Access(isolated=True)),
        replace(request, answers=Answers(is_limited=True)),
        replace(request, calling_agent=replace(AGENT, task="a task")),
    ):
        assert other.use is Use.OTHER


async def test_files_go_to_another_persons_machine_only_after_a_yes(tmp_path):
    write(tmp_path, {"shop/.git/HEAD": ""})
    args = {"argv": ["true"], "tree": True, "cwd": str(tmp_path / "shop"), "detach": True}
    async with open_desk(tmp_path) as desk:
        with refused("needs_yes"):
            await desk.handlers.run(call("run", node="bens", **args))
        with refused("needs_yes"):
            await make_plan(desk.handlers, call("run", node="mini,bens", **args))
        assert len((await make_plan(desk.handlers, call("run", node="mini,bens", yes=True, **args))).requests) == 2
        with pytest.raises(Usage, match="named twice"):
            await make_plan(desk.handlers, call("run", node="mini,mini", **args))
        desk.laptop.state = "expelled"
        with refused("expelled"):
            await make_plan(desk.handlers, call("run", node="mini", **args))


async def test_an_agent_sees_only_its_projects_tasks_and_acts_under_its_own_name(tmp_path):
    agent = replace(AGENT, project="shop")
    async with open_desk(tmp_path) as desk:
        own, other = [await desk.add(spec={"project": name}) for name in ("shop", "bank")]
        assert [row["task"] for row in await desk.handlers.list_tasks(call("tasks", agent))] == [own.text_id]
        for handler in (desk.handlers.task, desk.handlers.logs, desk.handlers.cancel, desk.handlers.retry):
            with refused("agent_caller"):
                await handler(call("task", agent, task=other.text_id))
        await desk.handlers.retry(call("task.retry", agent, task=own.text_id))
        started = await desk.handlers.run(call("run", agent, node="mini", argv=["true"], detach=True))
        assert [desk.tasks.task(id_).agent_depth for id_ in (own.text_id, started["task"])] == [1, 1]
        persons = await desk.add(spec={"project": "shop", "kind": KIND_INPUT})
        typing = call("input", agent, task=persons.text_id, offset=0)
        with refused("agent_limit"):
            await desk.handlers.input(typing)


async def test_another_persons_task_cannot_name_itself_into_a_project(tmp_path):
    async with open_desk(tmp_path) as desk:
        for requester, project in ((desk.mini, "shop"), (desk.bens, None)):
            task = await desk.add("running", spec={"project": "shop"}, side=WORKED, requester=requester)
            assert desk.tasks.project_of(task.text_id) == project


async def test_only_own_machines_learn_the_identity_of_a_repository(tmp_path):
    async with open_desk(tmp_path) as desk:
        for worker, identity in ((desk.mini, "marks"), (desk.bens, "")):
            spec = await with_identity(replace(SPEC, project="shop"), tmp_path, desk.context, worker.node, "marks")
            assert spec.identity == identity


async def test_a_request_that_reaches_beyond_its_task_is_not_recorded(tmp_path):
    async with open_desk(tmp_path) as desk:
        desk.box.state, desk.bens.state = "expelled", "expired"
        for fields in (
            {"env": {"LD_PRELOAD": b"x"}},
            {"argv": ["LD_PRELOAD=x", "true"]},
            {"artifacts": ("../key",)},
            {"node": desk.box.node},
            {"node": desk.bens.node},
        ):
            with pytest.raises(Usage):
                await desk.start(**fields)
        assert desk.tasks.listed() == []


async def test_nothing_more_is_stored_for_a_machine_that_was_removed_since(tmp_path):
    async with open_desk(tmp_path) as desk:
        ended = await desk.add(
            spec={"agent": AgentSpec("claude", "go")}, agent=AgentReport(session="s"), result=TaskResult()
        )
        request = RunRequest(desk.box.node, ["true"])
        [draft] = await desk.tasks.submitter.prepare_together([request])
        desk.mini.state = "expelled"
        with pytest.raises(Usage, match="was removed"):
            await desk.tasks.say(ended, FollowUp("more"))
        with pytest.raises(Usage, match="was removed"):
            await desk.tasks.retry(ended.key)
        with pytest.raises(Usage, match="was removed"):
            await desk.tasks.submitter.prepare_like(replace(request, node=desk.mini.node), draft)
        assert desk.tasks.listed() == [ended]


async def test_a_removed_machine_neither_continues_nor_repeats_a_task(tmp_path):
    async with open_desk(tmp_path) as desk:
        ended = await desk.add(
            spec={"agent": AgentSpec("claude", "go")}, agent=AgentReport(session="s"), result=TaskResult()
        )
        desk.laptop.state = "expelled"
        for handler in (desk.handlers.say, desk.handlers.retry, desk.handlers.pick):
            with refused("expelled"):
                await handler(call("task", task=ended.text_id, text="more", detach=True))


async def test_a_follow_up_gets_the_variables_of_its_task_and_no_others(tmp_path):
    async with open_desk(tmp_path) as desk:
        spec = {"agent": AgentSpec("claude", "go"), "env": ("TOKEN",)}
        ended = await desk.add(spec=spec, agent=AgentReport(session="s"), result=TaskResult())
        for env in ({}, {"TOKEN": b"a", "OTHER": b"b"}):
            with refused("no_env"):
                await desk.tasks.say(ended, FollowUp("more", env))


async def test_if_one_of_several_tasks_is_refused_none_runs(tmp_path):
    async with open_desk(tmp_path) as desk:
        first = RunRequest(desk.mini.node, ["true"])
        with refused("read_only"):
            await desk.tasks.submitter.start_together(
                [first, replace(first, calling_agent=replace(AGENT, is_read_only=True))]
            )
        assert [task.state for task in desk.tasks.listed()] == ["cancelled"]


async def test_values_are_not_sent_to_a_worker_that_refuses_their_names(tmp_path):
    async with open_desk(tmp_path) as desk:
        desk.reply(desk.mini, TASK_MESSAGES.encode(Lent("env", "not here")))
        task = await desk.start(env={"TOKEN": b"secret"})
        await send_env(desk.context, task, None)
        assert (desk.stored(task).state, desk.stored(task).reason) == ("refused", "env")


async def test_the_tasks_of_an_agent_share_its_time_and_budget_and_are_few(tmp_path):
    costly = AgentSpec("claude", "go", budget_cents=9_000)
    async with open_desk(tmp_path) as desk:

        async def agent_in(depth: int = 0, **spec: object) -> CallingAgent:
            task = await desk.add("running", spec=spec, side=WORKED, agent_depth=depth, started_ms=1)
            return replace(AGENT, task=task.text_id)

        async def start(caller: CallingAgent, agent: AgentSpec = costly) -> TaskSpec:
            return (await desk.start(calling_agent=caller, agent=agent, timeout_s=9_000)).spec

        caller = await agent_in(agent=replace(costly, budget_cents=100))
        specs = [await start(caller) for _ in range(OPEN_MAX)]
        assert [spec.agent.budget_cents for spec in specs[:2]] == [50, 25]
        assert (specs[0].timeout_s, specs[0].access.offline) == (1, True)
        for other, agent in (
            (caller, costly),
            (await agent_in(DEPTH_MAX, agent=costly), costly),
            (await agent_in(1), costly),
            (await agent_in(agent=costly), AgentSpec("codex", "go")),
        ):
            with refused("agent_limit"):
                await start(other, agent)
        assert (await start(AGENT)).agent.budget_cents == BUDGET_CENTS
        desk.context.brakes.session_left = lambda agent: (BUDGET_CENTS + 20, 0)
        assert (await start(AGENT)).agent.budget_cents == 10


async def test_a_rule_that_denies_a_command_here_denies_it_on_another_machine(tmp_path, monkeypatch):
    rules = {**compile_rules(()), "rules": compile_carried(["deny command=deploy"])}
    monkeypatch.setattr(caller_rights, "read_compiled", lambda folder: rules)
    async with open_desk(tmp_path) as desk:
        desk.laptop.settings = replace(desk.laptop.settings, gate_dir=str(tmp_path / "gate"))
        await desk.start(calling_agent=AGENT)
        with refused("agent_limit"):
            await desk.start(calling_agent=AGENT, argv=["deploy"])


async def test_denials_follow_an_agent_into_a_retry_and_into_the_agents_that_it_starts(tmp_path, monkeypatch):
    agent = AgentSpec("claude", "go")
    async with open_desk(tmp_path) as desk:
        parent = await desk.add("running", spec={"agent": agent}, side=WORKED)
        inherited = {desk.folder(parent): ["deny command=deploy"]}
        monkeypatch.setattr(agent_config, "load_inheritance", lambda folder: inherited.get(folder, []))
        task = await desk.start(agent=agent, calling_agent=replace(AGENT, task=parent.text_id))
        assert "deny command=deploy" in load_config(desk.context, task).rules
        await desk.tasks.cancel(task.key)
        write(tmp_path / "people/me", {".claude/settings.json": json.dumps({"permissions": {"deny": ["Bash(rm *)"]}})})
        assert "Bash(rm *)" in load_config(desk.context, await desk.tasks.retry(task.key)).deny
        monkeypatch.setattr(agent_config, "PERMISSIONS_BYTES_MAX", 1)
        with refused("limit"):
            await desk.start(agent=agent)


async def test_untrusted_output_makes_nobody_send_a_secret_or_leave_the_sandbox(tmp_path, monkeypatch):
    monkeypatch.setattr(unsent_hints, "read_tail", lambda *_: b".env: No such file or directory")
    shop = make_repository(tmp_path / "shop", {"a": "a"})
    async with open_desk(tmp_path) as desk:
        own = await desk.add("failed", origin=bytes(shop), not_sent=(NotSent(".env", "ignored"),), detail="add --as-me")
        isolated = replace(own, spec=replace(SPEC, access=Access(isolated=True)))
        for task in (replace(own, worker=desk.bens.node), isolated, own):
            assert ("--with .env" in await unsent_hints.unsent_hint(desk.context, task)) == (task is own)
            assert await unsent_hints.take_as_me_offer(desk.context, task) == (task is own)


async def test_only_a_persons_run_on_an_own_machine_tells_the_place_and_a_persons_result_is_kept(tmp_path):
    shop = make_repository(tmp_path / "shop", {"a": "a"})
    async with open_desk(tmp_path) as desk:
        own = await desk.start(cwd=shop)
        assert (own.spec.place.paths, own.keeps_result) == ((bytes(shop),), True)
        for fields in ({"node": desk.bens.node}, {"calling_agent": AGENT}):
            assert (await desk.start(cwd=shop, **fields)).spec.place.paths == ()


async def test_a_follow_up_sends_the_present_tree_to_another_person_only_after_a_yes(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add(
            spec={"agent": AgentSpec("claude", "go")}, agent=AgentReport(session="s"), worker=desk.bens.node
        )
        (desk.folder(task) / "sent").mkdir()
        with refused("needs_yes"):
            await desk.tasks.say(task, FollowUp("more", applied_in=tmp_path, answers=Answers(asks=True)))


async def test_a_cluster_of_this_machine_gets_only_the_variables_that_it_accepts(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("queued", spec={"env": ("TOKEN",), "cluster": "hpc"}, worker=desk.laptop.node)
        desk.context.env_values.put(task.key, {"TOKEN": b"secret"})
        await send_env(desk.context, task, None)
        assert (desk.stored(task).state, desk.stored(task).reason) == ("refused", "env")


def test_a_yes_to_the_first_run_of_a_watch_is_none_for_later_files():
    request = RunRequest(bytes(16), ["true"], answers=Answers(agreed=["untracked"], is_person=True))
    question = Question("a new file", "Send it?", reason="untracked")
    assert request.answers.find(question)
    assert _repeated(request).answers.find(question) is None

"""Terminals, steps and clusters stay with the owner, and an approval gives only what was shown."""

from __future__ import annotations

from dataclasses import replace

import pytest
import trio

from node.base.config.policy_rules import TaskCaps, read_line
from node.base.config.run_settings import RunSettings
from node.base.messages.access import Access
from node.base.messages.agents import AgentSpec
from node.base.messages.hold import FLEET, Hold, HoldEnd
from node.base.messages.steps import StepSpec
from node.base.messages.tasks import KIND_AGENT, KIND_TERMINAL, STATES, TaskReport, TaskSpec
from node.base.messages.terminals import TerminalSpec
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.policy import Allow, Ask, Deny, decide
from node.tasks.state.agent_spec import is_valid_spec, limit_budget
from node.tasks.state.approval_request import ask_digest, policy_line, waiting_body
from node.tasks.state.events import PersonDecided, PolicyDecided, SlotFree, WorkerReported
from node.tasks.state.internet import command_has_internet, setup_has_internet
from node.tasks.state.start_conditions import Wait
from node.tasks.state.state_machine import apply_requester_event, apply_worker_event
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.state.terminal_spec import is_valid_terminal
from node.tasks.state.who_may_approve import task_refusal
from tests.support.fakes.desk import SPEC, open_desk
from tests.unit.node.tasks.test_policy import member

OPEN = RunSettings(runs="mine", terminals="mine", policy=(read_line("allow role=member"),))
MINI, LAPTOP, BENS = member("mini"), member("laptop"), member("bens", mine=False)
SHELL = replace(SPEC, kind=KIND_TERMINAL, terminal=TerminalSpec("shell"))
OWN_TREE = replace(SHELL, terminal=TerminalSpec("shell", own_tree=True))
TASK = Task(Key(WORKED, LAPTOP.node, bytes(16), 1), MINI.node, SPEC, "offered", 1)


@pytest.mark.parametrize("spec", [SHELL, replace(SPEC, cluster="hpc"), replace(SPEC, step=StepSpec("job"))])
def test_no_policy_line_gives_another_person_a_terminal_a_cluster_or_a_job(spec):
    assert isinstance(decide(OPEN, MINI, LAPTOP, spec, sandbox=True), Allow)
    assert decide(OPEN, MINI, BENS, spec, sandbox=True).reason == "other_person"


@pytest.mark.parametrize(
    ("spec", "settings", "by_agent"),
    [
        (replace(OWN_TREE, access=Access(isolated=True)), OPEN, False),
        (OWN_TREE, OPEN, True),
        (OWN_TREE, replace(OPEN, sandbox="require"), False),
        (replace(SPEC, step=StepSpec("job", is_unproved=True)), OPEN, False),
        (
            replace(SPEC, access=Access(auto=True, isolated=False)),
            replace(OPEN, policy=(read_line("allow role=member"),)),
            False,
        ),
    ],
)
def test_work_that_needs_a_sandbox_is_refused_without_one(spec, settings, by_agent):
    assert isinstance(decide(settings, MINI, LAPTOP, spec, sandbox=False, by_agent=by_agent), Deny)
    assert decide(settings, MINI, LAPTOP, spec, sandbox=True, by_agent=by_agent).caps.sandbox or spec.access.auto


def test_a_person_is_asked_where_the_settings_or_the_kind_of_work_say_so():
    def verdict(spec, *, by_agent=False, sandbox=True, **settings) -> type:
        return type(decide(replace(OPEN, **settings), MINI, LAPTOP, spec, sandbox=sandbox, by_agent=by_agent))

    assert [verdict(SHELL, terminals=word) for word in ("mine", "ask", "off")] == [Allow, Ask, Deny]
    assert verdict(replace(SHELL, terminal=TerminalSpec("claude", own_tree=True)), by_agent=True) is Ask
    assert verdict(replace(SPEC, step=StepSpec("job", read_only=True)), sandbox=False) is Ask
    assert verdict(replace(SPEC, step=StepSpec("job")), runs="ask", policy=()) is Ask
    assert verdict(SPEC, must_ask=frozenset({("runs", LAPTOP.node)})) is Ask
    assert verdict(replace(SPEC, env=("LD_PRELOAD",))) is Deny


def test_a_task_starts_once_and_only_after_its_yes_with_the_limits_of_the_policy():
    caps = TaskCaps(sandbox=True)
    asking = apply_worker_event(TASK, PolicyDecided(Ask(caps), b"r" * 16, 9), 1).task
    assert asking.caps == caps
    for unready in (asking, replace(TASK, state="starting")):
        assert apply_worker_event(unready, SlotFree(), 1).actions == ()
    assert apply_worker_event(TASK, PersonDecided(True, ""), 1).task == TASK
    running = replace(TASK, state="running", started_ms=1)
    late = TaskReport(TASK.key.task, 1, STATES.index("accepted"), None, "", "", None, None, 0, ())
    assert apply_requester_event(running, WorkerReported(late, 0, None), 1).task == running


def test_an_approval_is_for_the_command_and_the_limits_that_were_shown():
    long = replace(TASK, spec=replace(SPEC, argv=(b"x" * 9_000,), access=Access(as_me=True)))
    cases = [(TASK, "none"), (TASK, "bwrap"), (long, "none"), (replace(TASK, caps=TaskCaps(lend_key=True)), "none")]
    assert len({ask_digest(task, sandbox=sandbox, output_bytes_max=1) for task, sandbox in cases}) == len(cases)
    shown = waiting_body(long, b"", requester=LAPTOP, worker="mini", sandbox="bwrap", since_ms=1)
    assert not shown.complete
    assert "AS YOU" in shown.what


async def test_a_machine_approves_nothing_beyond_a_sandbox_that_it_could_not_start_itself(tmp_path):
    async with open_desk(tmp_path) as desk:
        laptop, context = desk.laptop, desk.context
        laptop.settings = RunSettings(runs="ask")
        task = await desk.add("asking", side=WORKED, requester=desk.mini)

        def may_approve(*, always: bool = False, **spec: object) -> bool:
            asked, box = replace(task, spec=replace(SPEC, **spec)), context.directory.member(desk.box.node)
            return task_refusal(context, asked, box, gives=True, always=always) is None

        assert not may_approve()
        context.probe.found = Sandbox("bwrap")
        assert may_approve()
        assert not may_approve(always=True)
        assert not may_approve(terminal=TerminalSpec("shell"))
        assert not may_approve(access=Access(gpu=True))
        assert not may_approve(agent=AgentSpec("claude", "go"))
        laptop.settings = RunSettings(runs="ask", carry=(".env",))
        assert not may_approve()


async def test_secrets_time_and_a_start_are_only_for_the_tasks_that_may_have_them(tmp_path):
    async with open_desk(tmp_path) as desk:
        context = desk.context
        desk.laptop.settings = RunSettings(carry=(".env",), check_env=("TOKEN",), timeout_s=5)
        own = await desk.add("accepted", side=WORKED, requester=desk.mini)
        assert context.gets_carried_files(own)
        for other in (
            replace(own, key=replace(own.key, requester=desk.bens.node)),
            replace(own, spec=replace(SPEC, step=StepSpec("job", is_unproved=True))),
            replace(own, spec=replace(SHELL, access=Access(isolated=True))),
        ):
            assert not context.gets_carried_files(other)
        assert context.in_cluster("hpc").settings.check_env == ()
        assert (context.limit_s(own), context.limit_s(replace(own, agent_depth=1))) == (60, 5)
        context.brakes.at_start.append(lambda task: Wait("quota", "used up"))
        await context.put_starting(replace(own, state="starting"))
        assert desk.stored(own).state == "accepted"


async def test_a_task_is_not_offered_under_a_brake(tmp_path):
    async with open_desk(tmp_path) as desk:
        opened, tracker = desk.reply(desk.mini), desk.tasks.tracker
        desk.context.brakes.at_offer.append(lambda task: Wait("hold", "on hold"))
        task = await desk.add("queued")
        tracker._wake_events[task.key] = trio.Event()
        tracker.wake(task.key)
        await tracker._advance(task)
        assert opened == []


def test_an_agent_keeps_to_the_budget_of_the_policy_and_its_setup_for_another_one_stays_offline():
    agent = AgentSpec("claude", "go", budget_cents=900)
    assert limit_budget(agent, TaskCaps(cost_cents=100)).budget_cents == 100
    task = replace(TASK, spec=replace(SPEC, agent=agent))
    assert [setup_has_internet(replace(task, agent_depth=depth)) for depth in (0, 1)] == [True, False]


def test_a_received_terminal_does_nothing_that_its_request_does_not_show():
    assert is_valid_terminal(SHELL)
    for hidden in (
        OWN_TREE,
        replace(SHELL, env=("A",)),
        replace(SHELL, terminal=TerminalSpec("claude", resume="--yolo")),
    ):
        assert not is_valid_terminal(hidden)


async def test_late_news_neither_ends_a_hold_nor_brings_one_back(tmp_path):
    second = Hold(bytes(16), 2, FLEET, "", "", "me", 1, False)
    async with open_desk(tmp_path) as desk:
        store = desk.context.store
        await store.put_holds([second], [], 1)
        await store.put_holds([replace(second, round=1)], [HoldEnd(second.id, 1)], 2)
        assert store.hold_on("shop") == second
        await store.put_holds([], [HoldEnd(second.id, 2), HoldEnd(second.id, 1)], 3)
        assert store.hold_on("shop") is None


def test_an_agent_gets_no_internet_for_unasked_commands_and_no_login_by_a_path():
    def spec(**fields: object) -> TaskSpec:
        return replace(SPEC, kind=KIND_AGENT, argv=(), agent=AgentSpec("claude", "go", **fields))

    assert [command_has_internet(spec(rules=rules)) for rules in ((), ("Bash",))] == [True, False]
    assert [is_valid_spec(spec(login=login)) for login in ("work", "x/../../ben")] == [True, False]


def test_always_allows_only_the_project_and_the_sandbox_that_the_person_saw():
    task = replace(TASK, spec=replace(SPEC, project="shop"))
    line = read_line(policy_line(task, LAPTOP, True, sandboxed=True, network="on"))
    assert line.caps.sandbox
    assert [line.matches(LAPTOP, replace(SPEC, project=name), (name,)) for name in ("shop", "bank")] == [True, False]

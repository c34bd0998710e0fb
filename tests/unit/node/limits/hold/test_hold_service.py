"""Who may set and end holds, and what a hold stops."""

from __future__ import annotations

import os
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from mesh.base.db import Database
from mesh.base.errors import OurFault, Refused
from mesh.base.names import base32
from node.base import replies
from node.base.agents.parts.sessions import TypedPrompt
from node.base.messages.hold import (
    FLEET,
    HOLD_MESSAGES,
    PROJECT,
    SESSION,
    CommandsEnded,
    EndCommands,
    Hold,
    HoldBody,
    HoldEnd,
    LeftProcess,
    Waiting,
)
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.peers.purposes import PURPOSE_END_COMMANDS
from node.base.peers.rights import SHARED_RIGHTS, RightSettings
from node.base.peers.serving import serve
from node.hooks.event import HookEvent
from node.hooks.protocol import USER_PROMPT
from node.limits.hold import end_commands as commands
from node.limits.hold.end_at_prompt import StopEnder
from node.limits.hold.end_commands import CommandEnder
from node.limits.hold.handlers import HoldHandlers
from node.limits.hold.merge import ENDS_KEY, news
from node.limits.hold.records import HoldRecords
from node.limits.hold.remote import answer_end_commands, end_commands
from node.limits.hold.service import OF_AGENTS_MAX, SOURCE, Holds
from node.limits.hold.stop import resume_session, stop_all, stop_task
from node.tasks.requester.agent_limits import process_caller_id
from node.tasks.state.store import SCHEMA, TaskStore
from tests.support.fakes.channels import ALL_MINE
from tests.support.fakes.desks import NO_JOURNAL, Desk, Later, returning
from tests.support.fakes.secrets import CANARY

PLAIN = SimpleNamespace(seal=bytes, seal_for_workers=bytes, unseal=lambda body, _: body)
AGENT = CallingAgent(ProcessKey(1, 1), project="shop")


@pytest.fixture
def handlers(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> HoldHandlers:
    monkeypatch.setattr("node.limits.hold.records._epoch", bool)
    monkeypatch.setattr("node.limits.hold.handlers.CONFIRM_S", 0)
    here, path = desk.mesh.nodes[0], desk.folder / "tasks.db"
    context = SimpleNamespace(
        store=TaskStore(desk.stack.enter_context(closing(Database(path, SCHEMA, durable=False)))),
        directory=here.directory,
        brakes=SimpleNamespace(look_again=bool, status=[]),
        now_ms=desk.replica.now_ms,
        entropy=os.urandom,
        me=here.node,
        settings=SimpleNamespace(gate_dir=desk.home.gate_dir),
        channels=desk.node.channels,
        is_mine=bool,
    )
    holds = Holds(
        context, HoldRecords(here.records, here.directory, PLAIN), desk.pauses, NO_JOURNAL, path, lambda: desk.rights
    )
    row = {"agent": "claude", "session": "ana1", "task": None, "status": "working", "node": desk.roles.node}
    return HoldHandlers(holds, SimpleNamespace(context=context), lambda: [row], desk.asked, None)


def in_force(handlers: HoldHandlers) -> list[Hold]:
    return list(handlers.holds.context.store.holds().in_force)


def distrust_lab(desk: Desk) -> None:
    desk.rights = RightSettings(must_ask=frozenset((right, desk.lab.node) for right in SHARED_RIGHTS))


async def publish(desk: Desk, handlers: HoldHandlers, name: str, pages: dict[bytes, HoldBody]) -> None:
    machine = next(one for one in desk.mesh.nodes if one.name == name)
    await HoldRecords(machine.records, machine.directory, PLAIN).publish(pages, 0)
    await handlers.holds._sync()


async def test_an_agent_pauses_a_session_that_it_did_not_start_only_after_a_yes(
    desk: Desk, handlers: HoldHandlers
) -> None:
    with pytest.raises(Refused, match="only the sessions that it started"):
        await handlers.on(Call("", {"session": "ana1"}, agent=AGENT))
    for yes in (False, True):
        await desk.asked.open["hold"].settle(yes)
        assert bool(desk.pauses.of("claude", "ana1")) == yes


async def test_an_agent_pauses_the_session_that_it_started_without_a_question(
    desk: Desk, handlers: HoldHandlers, monkeypatch: pytest.MonkeyPatch
) -> None:
    handlers.sessions()[0]["task"] = "its task"
    monkeypatch.setattr(TaskStore, "find", lambda _, id_: [id_])
    handlers.tasks.submitted_by = lambda task, agent: (task, agent) == ("its task", AGENT)
    await handlers.on(Call("", {"session": "ana1"}, agent=AGENT))
    assert (bool(desk.pauses.of("claude", "ana1")), desk.asked.open) == (True, {})
    with pytest.raises(Refused, match="only the sessions that it started"):
        await handlers.on(Call("", {"session": "ana1"}, agent=replace(AGENT, project="blog")))


async def test_agents_set_only_a_few_holds_and_read_no_secret_or_reason_of_another_project(
    handlers: HoldHandlers,
) -> None:
    await handlers.on(Call("", {"project": "blog", "reason": f"a leak of password={CANARY}"}))
    assert CANARY not in in_force(handlers)[0].reason
    assert "leak" not in str(await handlers.status(Call("", {"brief": True}, agent=AGENT)))
    for number in range(OF_AGENTS_MAX):
        await handlers.on(Call("", {"project": f"p{number}"}, agent=AGENT))
    with pytest.raises(Refused, match="which is the limit"):
        await handlers.on(Call("", {"project": "shop"}, agent=AGENT))


async def test_a_release_ends_only_what_it_names_and_a_phone_only_its_own(desk: Desk, handlers: HoldHandlers) -> None:
    await handlers.on(Call("", {"project": "shop"}))
    await handlers.on(Call("", {"project": "blog", "phone": "one"}))
    await handlers.on(Call("", {"project": "blog"}))
    await handlers.on(Call("", {"session": "ana1", "phone": "one"}))
    await desk.pauses.pause("claude", "ana1", "rule:1", "a rule")
    for project in ("shop", "blog"):
        with pytest.raises(Refused, match="it alone has set"):
            await handlers.off(Call("", {"project": project, "phone": "one"}))
    await handlers.off(Call("", {"session": "ana1", "phone": "one"}))
    await handlers.off(Call("", {"project": "blog"}))
    assert ([one.target for one in in_force(handlers)], list(desk.pauses.of("claude", "ana1"))) == (
        ["shop"],
        ["rule:1"],
    )


async def test_a_worker_neither_sets_nor_ends_a_hold_of_the_fleet(desk: Desk, handlers: HoldHandlers) -> None:
    await handlers.on(Call("", {}))
    desk.mesh.nodes[0].roles = frozenset({"worker"})
    for change in (handlers.on, handlers.off):
        with pytest.raises(Refused, match="only a machine with the role member"):
            await change(Call("", {}))


async def test_a_hold_stays_while_its_store_is_read_only(handlers: HoldHandlers) -> None:
    await handlers.on(Call("", {}))
    handlers.holds.store_path.chmod(0o400)
    with pytest.raises(OurFault, match="the hold stays"):
        await handlers.holds.end([HoldEnd(one.id, one.round) for one in in_force(handlers)])


async def test_only_a_trusted_machine_ends_the_hold_of_another(desk: Desk, handlers: HoldHandlers) -> None:
    distrust_lab(desk)
    await handlers.on(Call("", {}))
    [hold] = in_force(handlers)
    await publish(desk, handlers, "lab", {b"\0": HoldBody((replace(hold, by="lab", round=2),))})
    await publish(desk, handlers, "lab", {ENDS_KEY: HoldBody(ends=(HoldEnd(hold.id, 2),))})
    assert in_force(handlers) == [hold]
    await publish(desk, handlers, "mini", {ENDS_KEY: HoldBody(ends=(HoldEnd(hold.id, 1),))})
    assert not in_force(handlers)


@pytest.mark.parametrize("speaks", [False, True])
async def test_a_session_reads_the_reason_only_of_a_machine_that_may_speak(
    desk: Desk, handlers: HoldHandlers, speaks: bool
) -> None:
    desk.rights = RightSettings(speakers=[desk.mini.node] * speaks)
    await publish(
        desk, handlers, "mini", {b"\0": HoldBody((Hold(bytes(8), 1, SESSION, "claude:ana1", "push", "mini", 1),))}
    )
    assert desk.pauses.of("claude", "ana1")[SOURCE]["reason"] == "push" * speaks


async def test_a_worker_reads_no_reason_for_holding_a_session(desk: Desk, handlers: HoldHandlers) -> None:
    worker = desk.mesh.node("tower", "me", roles=("worker",))
    await handlers.on(Call("", {"session": "ana1", "reason": "it reads the payroll"}))
    [hold] = HoldRecords(worker.records, worker.directory, PLAIN).read()[desk.replica.me.node].holds
    assert hold.reason == ""


async def test_another_machine_lifts_only_the_pauses_that_its_rights_cover(desk: Desk, handlers: HoldHandlers) -> None:
    distrust_lab(desk)
    labs = f"mail:{base32(desk.lab.node)}:"
    for source in ("rule:1", "mail:person", labs):
        await desk.pauses.pause("claude", "ana1", source, "")
    for asker, left in ((desk.bens, 3), (desk.lab, 2), (desk.mini, 1), (desk.replica.me, 0)):
        await handlers.holds.resume("claude:ana1", asker)
        assert list(desk.pauses.of("claude", "ana1")) == ["rule:1", "mail:person", labs][:left]


async def test_a_held_task_goes_to_no_worker_that_has_not_confirmed_the_hold(
    desk: Desk, handlers: HoldHandlers
) -> None:
    task = SimpleNamespace(
        spec=SimpleNamespace(project="shop", step=None), worker=desk.mini.node, key=SimpleNamespace(requester=b"me")
    )
    await handlers.on(Call("", {}))
    assert handlers.holds.wait_for_worker(task).reason == "hold"
    await publish(desk, handlers, "mini", {b"\0": HoldBody(tuple(in_force(handlers)))})
    assert handlers.holds.wait_for_worker(task) is None

    async def full(*_: object, **__: object) -> None:
        raise OurFault("the disk is full")

    handlers.holds.context.store.put_holds = full
    await publish(desk, handlers, "lab", {b"\0": HoldBody((Hold(bytes(8), 1, PROJECT, "shop", "", "lab", 1),))})
    assert handlers.holds.wait_for_unstored(task).reason == "hold"


@pytest.mark.parametrize(
    ("order", "speaks", "is_obeyed"),
    [
        (EndCommands("claude:ana1"), False, False),
        (EndCommands("claude:ana1", True, 77), False, False),
        (EndCommands("claude:ana1", True), False, True),
        (EndCommands("claude:ana1"), True, True),
    ],
)
async def test_only_a_machine_that_may_speak_ends_commands(
    desk: Desk, order: EndCommands, speaks: bool, is_obeyed: bool
) -> None:
    holds = SimpleNamespace(
        context=SimpleNamespace(directory=desk.replica),
        rights=lambda: RightSettings(speakers=[desk.mini.node] * speaks),
    )
    channel, incoming = await desk.open_from(desk.mini, PURPOSE_END_COMMANDS, HOLD_MESSAGES.encode(order))
    await answer_end_commands(holds, SimpleNamespace(obey=returning(CommandsEnded(("make",)))), incoming)
    assert (b"make" in await channel.receive()) == is_obeyed


@pytest.mark.parametrize("how", ["typed", "argument", "sent keys", "at the start", "earlier", "script", "pause"])
async def test_only_a_prompt_that_a_person_types_ends_their_stop(
    desk: Desk, handlers: HoldHandlers, how: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    await handlers.on(Call("", {"session": "ana1", "stop": how != "pause"}))
    at_ms = handlers.holds.learned_ms("claude:ana1") + (-1 if how == "earlier" else 1)
    typed = SimpleNamespace(marks_typed_prompts=True, last_typed_prompt=lambda _: TypedPrompt("go on", at_ms))
    module = "node.limits.hold.end_at_prompt"
    monkeypatch.setattr(f"{module}.WRITTEN_S", 0.1 if how == "earlier" else 60)
    monkeypatch.setattr(f"{module}.sessions_of", lambda _: typed)
    monkeypatch.setattr(
        f"{module}.process_table", lambda: SimpleNamespace(command=lambda _: [["go on"] * (how == "argument")])
    )
    watcher = SimpleNamespace(hook_state=lambda *_: SimpleNamespace(started_ms=at_ms * (how == "at the start")))
    guard = SimpleNamespace(sent_keys_ms=lambda: at_ms * (how == "sent keys"))
    ender = StopEnder(handlers.holds, watcher, SimpleNamespace(running=str), guard, Later())
    ender.observe(
        HookEvent("claude", USER_PROMPT, "ana1", at_ms, process=ProcessKey(1, 1), interactive=how != "script")
    )
    await ender.nursery.run()
    assert bool(desk.pauses.listed()) == (how != "typed")


async def test_a_stop_ends_only_what_is_surely_the_sessions_and_a_list_only_what_it_names(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    def command(pid: int) -> Any:
        return Mock(text=f"command {pid}", process=ProcessKey(pid, 1), is_background=pid > 11, wrappers=())

    def task(name: str, caller: bytes, created_ms: int = 5) -> SimpleNamespace:
        return SimpleNamespace(
            key=name,
            text_id=name,
            agent_caller=caller,
            created_ms=created_ms,
            spec=SimpleNamespace(step=None),
            final=True,
        )

    calls = SimpleNamespace(process=ProcessKey(10, 1), calls_of_others=None)
    own = bytes(process_caller_id(calls.process))
    tasks = {one.key: one for one in (task("own", own), task("other", b"other"), task("older", own, 0))}

    async def cancel(key: str) -> SimpleNamespace:
        return tasks[key]

    stand_ins = {
        "process_table": lambda: SimpleNamespace(facts=lambda _: SimpleNamespace(started_ms=1)),
        "find_commands": lambda *_: [command(11)],
        "find_detached": lambda *_: [command(12), command(13)],
        "is_surely_own": lambda _, __, one, ___: one.process.pid == 12,
        "session_leader": int,
        "is_running": lambda _: False,
        "ProcessFamily": lambda _: SimpleNamespace(end=returning(True)),
    }
    for name, stand_in in stand_ins.items():
        monkeypatch.setattr(commands, name, stand_in)
    await desk.pauses.pause("claude", "ana1", SOURCE, "")
    ender = CommandEnder(
        SimpleNamespace(calls_of=lambda *_: calls, pids=list),
        SimpleNamespace(pauses=desk.pauses, journal=NO_JOURNAL),
        SimpleNamespace(cancel=cancel, context=SimpleNamespace(store=SimpleNamespace(live=lambda _: tasks.values()))),
        SimpleNamespace(running=lambda _: None),
        SimpleNamespace(sessions=SimpleNamespace(deny_prompts=returning([])), items=SimpleNamespace(of=lambda *_: [])),
    )
    for pid, ended in ((None, ()), (11, ()), (13, ("command 13",))):
        assert (await ender.obey(EndCommands("claude:ana1", True, pid), "laptop")).ended == ended
    assert (await ender.obey(EndCommands("claude:ana1"), "laptop")).ended == ("command 11", "command 12", "task own")
    calls.calls_of_others = ()
    assert "task own" not in (await ender.obey(EndCommands("claude:ana1"), "laptop")).ended


async def test_a_device_that_may_not_cancel_stops_all_without_cancelling() -> None:
    task = {"task": "one", "kind": "agent", "state": "running", "name": "mini"}
    answers = {"hold.on": {"holds": [], "machines": []}, replies.FLEET: [], replies.TASKS: [task]}

    async def ask(name: str, args: object) -> object:
        return answers[name]

    assert "may not cancel" in (await stop_all(ask, may_cancel=False)).warnings[0]


async def test_a_hold_that_has_ended_does_not_come_back_from_a_machine_that_was_away(
    desk: Desk, handlers: HoldHandlers
) -> None:
    await publish(desk, handlers, "lab", {b"\0": HoldBody((Hold(bytes(8), 1, FLEET, "", "a\x1b[2J", "lab", 1),))})
    assert "\x1b" not in in_force(handlers)[0].reason
    await handlers.holds.end([HoldEnd(bytes(8), 1)])
    assert news(handlers.holds.context.store.holds(), handlers.holds.published.values()) == ([], [])


async def test_a_narrow_hold_leaves_room_for_one_of_the_fleet(
    handlers: HoldHandlers, monkeypatch: pytest.MonkeyPatch
) -> None:
    await handlers.on(Call("", {"project": "shop"}))
    monkeypatch.setattr("node.limits.hold.service.PAGES_MAX", 1)
    with pytest.raises(Refused, match="no room for more than these 1 holds"):
        await handlers.on(Call("", {"project": "blog"}))
    await handlers.on(Call("", {}))
    assert {one.target for one in in_force(handlers)} == {"shop", ""}


async def test_a_release_says_that_another_machine_keeps_its_pause(
    handlers: HoldHandlers, monkeypatch: pytest.MonkeyPatch
) -> None:
    await handlers.on(Call("", {"session": "ana1"}))
    monkeypatch.setattr("node.limits.hold.handlers.count_waiting", returning(Waiting(0, 0, refused="a rule pauses it")))
    with pytest.raises(Refused, match="the hold has ended, but a rule pauses it"):
        await handlers.off(Call("", {"session": "ana1"}))


@pytest.mark.parametrize(
    ("report", "why"),
    [
        (CommandsEnded(refused="it may not speak"), "it may not speak"),
        (CommandsEnded(background=("make",), processes=(LeftProcess(77, False),)), "did not end it"),
    ],
)
async def test_a_command_in_the_background_that_goes_on_does_not_pass_for_ended(
    handlers: HoldHandlers, report: CommandsEnded, why: str
) -> None:
    call = Call("", {"session": "ana1", "pid": 77})
    handlers = replace(handlers, ender=SimpleNamespace(obey=returning(report)))
    with pytest.raises(Refused, match=why):
        await handlers.background(call)
    handlers.ender.obey = returning(CommandsEnded(("make",)))
    assert (await handlers.background(call))["ended"] == ["make"]


async def test_a_reply_of_another_kind_does_not_pass_for_ended_commands(
    desk: Desk, handlers: HoldHandlers, nursery: Any
) -> None:
    async def answer(incoming: Any) -> None:
        await incoming.channel.send(HOLD_MESSAGES.encode(Waiting(0, 0)))

    await nursery.start(serve, desk.network.join(desk.mini.node), ALL_MINE, PURPOSE_END_COMMANDS, answer)
    report = await end_commands(handlers.holds, handlers.ender, desk.mini, EndCommands("claude:ana1"))
    assert "sent an invalid reply" in report.refused


async def test_a_session_without_a_pause_is_not_reported_as_resumed() -> None:
    row, found = {"session": "ana1", "node": "n", "name": "mini"}, {"ended": [], "machines": []}
    assert "is resumed" in str(await resume_session(returning(found | {"resumed": True}), row))
    with pytest.raises(Refused, match="has no pause that can be ended"):
        await resume_session(returning(found | {"resumed": False}), row)


async def test_a_task_whose_stop_was_refused_is_not_reported_as_cancelling() -> None:
    row, sent = {"task": "one", "name": "mini"}, {"state": "sent", "reason": "it may not speak"}

    async def ask(name: str, args: object) -> object:
        return sent if name == "mail.send" else []

    assert "cancelling" in str(await stop_task(ask, row))
    sent["state"] = "refused"
    with pytest.raises(Refused, match="was not stopped: it may not speak"):
        await stop_task(ask, row)

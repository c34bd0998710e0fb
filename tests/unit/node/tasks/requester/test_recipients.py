"""A member that is not trusted gets no task, and no question about one, before a person's yes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused
from mesh.base.names import NodeId, base32
from node.base.git.repository import find_repository
from node.base.messages.steps import StepSpec
from node.base.messages.terminals import TerminalSpec
from node.base.operations.questions import NO, YES, Answer, Answers
from node.base.peers.rights import BY_TRUST, RightSettings, needs_yes_to_receive
from node.jobs.state.actions import Placement, RunCommand
from node.jobs.work.placer import Placer
from node.jobs.work.ports import JobSite
from node.jobs.work.run import ActionRun, Shared
from node.tasks.feature import _refuse_waiting
from node.tasks.requester.files.clone_answer import edit_answer
from node.tasks.requester.files.recipients import NOT_TRUSTED, may_receive, require_recipient
from node.tasks.requester.mover import TaskMover
from tests.support.fakes.desk import SPEC, Desk, open_desk, refused
from tests.support.fakes.desks import returning
from tests.support.fakes.trees import make_repository
from tests.unit.node.tasks.requester.test_at_most_once import ANY, IDLE
from tests.unit.node.tasks.test_policy import member


@pytest.fixture
async def desk(tmp_path: Path) -> AsyncIterator[Desk]:
    """``box`` is not trusted."""
    async with open_desk(tmp_path) as desk:
        must_ask = frozenset((right, desk.box.node) for right in BY_TRUST)
        desk.laptop.settings = replace(desk.laptop.settings, must_ask=must_ask)
        yield desk


def answer(desk: Desk, is_agreed: bool) -> None:
    desk.laptop.settings = replace(desk.laptop.settings, recipients={desk.box.node: is_agreed})


def test_only_an_own_member_needs_the_yes():
    machines = member("lab"), member("worker", roles=("worker",)), member("stranger", mine=False)
    settings = RightSettings(must_ask=frozenset(("runs", machine.node) for machine in machines))
    assert [needs_yes_to_receive(machine, settings) for machine in machines] == [True, False, False]
    assert not needs_yes_to_receive(machines[0], RightSettings())


async def test_it_is_not_asked_for_room_and_gets_no_new_or_moved_task(desk: Desk):
    async def withdraw(task: object) -> None:
        withdrawn.append(task)

    withdrawn: list[object] = []
    desk.reply(desk.mini)
    asked = desk.reply(desk.box, IDLE)
    placement, box = desk.tasks.placement, desk.context.directory.member(desk.box.node)
    mover = TaskMover(desk.context, placement, SimpleNamespace(withdraw=withdraw))
    task = await desk.add("accepted", any_machine=ANY)
    with pytest.raises(Refused, match=r"box \(not trusted\)"):
        await placement.pick(None, None, ())
    with refused(NOT_TRUSTED):
        await desk.start(node=box.node)
    await mover._fill_slots(box, [task])
    assert (await placement.pick_again(task), withdrawn, asked) == (None, [], [])
    answer(desk, True)
    await mover._fill_slots(box, [task])
    assert (await placement.pick_again(task), withdrawn) == (box.node, [task])


async def test_a_job_does_not_ask_or_use_it(desk: Desk, nursery):
    asked = desk.reply(desk.box, IDLE)
    submitter = SimpleNamespace(draft=returning(replace(SPEC, step=StepSpec("job"))), repository=returning(None))
    shared = Shared(desk.tasks, Placer(desk.tasks, nursery, str), submitter, int, print)
    action = RunCommand(id="job/a/1", step="a", commit="base", command="make", placement=Placement("box"))
    ended = await ActionRun(shared, JobSite("job", Path("/shop")), action, None, lambda: None)._submit(1)
    assert "box (not trusted; to send it work: hivemesh machine trust box" in repr(ended)
    assert asked == []


async def test_a_no_ends_the_tasks_that_wait_but_no_plain_terminal(desk: Desk):
    answer(desk, True)
    task = await desk.start(node=desk.box.node)
    terminal = await desk.add("queued", worker=desk.box.node, spec={"terminal": TerminalSpec("shell")})
    desk.reply(desk.box)
    answer(desk, False)
    started = []
    _refuse_waiting(desk.tasks, SimpleNamespace(start_soon=lambda check, waiting: started.append(check(waiting))))
    for check in started:
        await check
    assert NOT_TRUSTED.replace("_", " ") in desk.stored(task).detail
    assert not desk.stored(terminal).cancel_asked


async def test_of_the_tasks_from_before_the_rule_only_the_unasked_ones_end(desk: Desk):
    named = await desk.add("queued", worker=desk.box.node)
    sent = await desk.add("accepted", worker=desk.box.node, any_machine=ANY)
    unasked = await desk.add("queued", worker=desk.box.node, any_machine=ANY)
    assert [await desk.tasks.tracker.refuse_if_declined(task) for task in (named, sent, unasked)] == [
        False,
        False,
        True,
    ]
    with refused(NOT_TRUSTED):
        await desk.tasks.retry((await desk.add("failed", worker=desk.box.node)).key, {})


async def test_only_a_person_who_may_give_lasting_answers_can_say_yes(desk: Desk):
    async def note(node: NodeId, is_agreed: bool) -> None:
        noted.append(is_agreed)

    noted: list[bool] = []
    context, person = replace(desk.context, note_recipient=note), Answers(is_person=True)
    with pytest.raises(Refused) as asked:
        await require_recipient(context, desk.box.node, None, person)
    yes, no = (replace(person, given={asked.value.question["digest"]: Answer(word)}) for word in (YES, NO))
    for answers in (replace(yes, is_person=False), replace(yes, is_limited=True), no):
        with refused(NOT_TRUSTED):
            await require_recipient(context, desk.box.node, None, answers)
    await require_recipient(context, desk.box.node, None, yes)
    assert noted == [False, True]


async def test_the_answer_of_a_clone_counts_for_that_clone_until_a_no(desk: Desk, tmp_path: Path):
    shop, blog = (make_repository(tmp_path / name, {"a.py": name}) for name in ("shop", "blog"))
    async with edit_answer(desk.context, await find_repository(desk.context.own_git, shop)) as stored:
        stored.folder.agreed.append(base32(desk.box.node))
    assert [await may_receive(desk.context, desk.box.node, top) for top in (shop, blog, None)] == [True, False, False]
    answer(desk, False)
    assert not await may_receive(desk.context, desk.box.node, shop)

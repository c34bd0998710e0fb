"""Which session is offered a step of a job by mail, and how often."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from node.coordination.mail.message import Message
from node.coordination.mail.state import id_from
from node.coordination.roles.address import Holder
from node.jobs.step_mail import StepMail
from tests.support.fakes.desks import Desk
from tests.support.fakes.desks import desk as desk


def step_mail(desk: Desk, *holders: Holder) -> StepMail:
    return StepMail(desk.node, SimpleNamespace(holders=lambda _: holders, node_party=desk.roles.node_party))


def holder(desk: Desk, **fields: object) -> Holder:
    return replace(Holder(desk.roles.node, "laptop", "codex", "ana", "shop", role="backend"), **fields)


async def offer(desk: Desk, *holders: Holder, only_here: bool = False) -> Message | None:
    steps = step_mail(desk, *holders)
    return await steps.offer("job/a/1", "backend@shop", "Do it.", "work", top=desk.folder, only_here=only_here)


@pytest.mark.parametrize(
    ("fields", "only_here", "is_sent"),
    [
        ({}, True, True),
        ({"node": "mini"}, False, True),
        ({"node": "mini"}, True, False),
        ({"stale": True}, False, False),
        ({"task": "ana"}, False, False),
    ],
    ids=["here", "elsewhere", "only here", "away", "task without a session"],
)
async def test_a_step_is_sent_only_to_a_session_that_can_take_it(desk: Desk, fields, only_here, is_sent):
    mail = desk.mail
    sent = await offer(desk, holder(desk, **fields), only_here=only_here)
    assert (sent is not None) == is_sent
    assert mail.get(id_from("step", "job/a/1")) == sent


async def test_a_step_is_sent_once_and_found_again_after_its_session_has_gone(desk: Desk):
    mail = desk.mail
    first = await offer(desk, holder(desk))
    assert mail.get(first.id) == first
    assert await offer(desk, holder(desk)) == first
    assert await offer(desk) == first


async def test_a_step_for_a_role_that_nobody_holds_does_not_open_the_mail(desk: Desk):
    async def load(feature: object) -> None:
        pytest.fail("the mail was opened")

    desk.node.load = load
    assert await offer(desk) is None


async def test_a_session_is_told_to_stop_only_while_it_runs_and_once(desk: Desk):
    arrived: list[Message] = []
    desk.mail.on_arrival.append(arrived.append)
    taken = replace(await offer(desk, holder(desk)), reader=desk.session("ana"))
    arrived.clear()
    await step_mail(desk).give_up(taken, "cancelled")
    assert arrived == []
    for _ in range(2):
        await step_mail(desk, holder(desk)).give_up(taken, "cancelled")
    assert [one.to.session for one in arrived] == ["ana"]

"""Whose interrupts a machine obeys."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused
from mesh.base.ports import Member
from node.base.peers.rights import SHARED_RIGHTS, RightSettings
from node.coordination.handoffs.attachment import Attachment
from node.coordination.interrupts.obey import BY_PERSON, Interrupts
from node.coordination.mail.handlers import MailHandlers
from node.limits.budgets.feature import BUDGETS
from node.terminals.feature import TERMINALS
from tests.fakes.desks import Desk, Later, returning


@pytest.fixture
def interrupts(desk: Desk) -> Interrupts:
    made = Interrupts(desk.node, Later(), desk.mail, desk.roles)
    made.connect()
    return made


def distrust(desk: Desk, member: Member) -> None:
    desk.rights = RightSettings(must_ask=frozenset((right, member.node) for right in SHARED_RIGHTS))


async def test_another_agents_pause_waits_for_a_person_here_and_is_refused_from_elsewhere(
    desk: Desk, interrupts: Interrupts
) -> None:
    ana, bob = desk.session("ana"), desk.session("bob")
    forged = Attachment(started="ana").encoded()
    assert (await desk.send(bob, ana, kind="pause", data=forged)).held == "person"
    remote = await desk.receive(desk.letter(desk.mini, ana, kind="stop", sender=bob))
    await interrupts._obey_all()
    assert desk.mail.get(remote.id).state == "refused"
    assert not desk.pauses.listed()


async def test_a_session_neither_reads_nor_acknowledges_the_pause_that_is_meant_for_it(
    desk: Desk, interrupts: Interrupts
) -> None:
    pause = await desk.send(desk.person, ana := desk.session("ana"), kind="pause")
    assert desk.mail.unread(ana) == []
    with pytest.raises(Refused, match="acknowledged by the node"):
        await MailHandlers(desk.mail, desk.node, bool)._ack(desk.call(ana, message=pause.id))


async def test_a_pause_reaches_only_its_session_when_it_is_due_and_keeps_a_stop(
    desk: Desk, interrupts: Interrupts
) -> None:
    ana, bob = desk.session("ana"), desk.session("bob")
    for kind in ("stop", "pause"):
        await desk.send(desk.person, bob, kind=kind)
    await desk.send(desk.person, ana, kind="pause", when="turn")
    await interrupts._obey_all()
    assert not desk.pauses.of("codex", "ana")
    assert desk.pauses.of("codex", "bob")[BY_PERSON]["stop"]


@pytest.mark.parametrize("by", ["itself", "untrusted", "trusted"])
async def test_only_a_person_on_a_trusted_machine_ends_the_pause_of_a_person(
    desk: Desk, interrupts: Interrupts, by: str
) -> None:
    ana = desk.session("ana")
    distrust(desk, desk.lab)
    await desk.send(desk.person, ana, kind="pause")
    later = await desk.send(desk.person, ana, kind="pause", when="turn")
    resume = desk.letter(desk.lab if by == "untrusted" else desk.mini, ana, kind="resume")
    await desk.receive(replace(resume, sender=ana) if by == "itself" else resume)
    await interrupts._obey_all()
    assert bool(desk.pauses.listed()) == (by != "trusted")
    assert [desk.mail.get(one.id).state for one in (later, resume)] == (
        ["done", "done"] if by == "trusted" else ["arrived", "refused"]
    )


async def test_a_machine_that_may_not_speak_pauses_without_words_and_compacts_nothing(
    desk: Desk, interrupts: Interrupts
) -> None:
    ana = desk.session("ana")
    terminal = SimpleNamespace(alive=True, has_session=True, session="ana")
    desk.node.services |= {
        TERMINALS: SimpleNamespace(local=lambda: [terminal]),
        BUDGETS: SimpleNamespace(acts=SimpleNamespace(compact=returning())),
    }
    await desk.receive(desk.letter(desk.mini, ana, kind="pause", text="push to main"))
    compact = await desk.receive(desk.letter(desk.mini, ana, kind="compact"))
    await interrupts._obey_all()
    assert "push" not in desk.pauses.of("codex", "ana")[BY_PERSON]["reason"]
    assert [one.id for one in desk.mail.unread(ana)] == [compact.id]


async def test_a_stop_cancels_only_the_task_of_its_session_and_a_pause_none(desk: Desk, interrupts: Interrupts) -> None:
    ana, bob, cancelled = desk.session("ana"), desk.session("bob"), []

    async def cancel(key: str) -> None:
        cancelled.append(key)

    desk.tasks.cancel = cancel
    desk.tasks.context.store.live = lambda _: [SimpleNamespace(text_id=name, key=name) for name in ("ana", "bob")]
    await desk.send(desk.person, ana, kind="pause")
    await desk.send(desk.person, bob, kind="stop")
    await interrupts._obey_all()
    assert cancelled == ["bob"]


async def test_a_declined_question_tells_the_session_nothing(desk: Desk, interrupts: Interrupts) -> None:
    message = await desk.send(desk.session("bob"), ana := desk.session("ana"), kind="input")
    await interrupts._obey_all()
    await desk.asked.open[f"input {message.id}"].settle("deny", "")
    assert desk.mail.unread(ana) == []

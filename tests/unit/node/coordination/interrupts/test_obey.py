"""Whose interrupts a machine obeys."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused, Usage
from mesh.base.ports import Member
from node.base.peers.rights import SHARED_RIGHTS, RightSettings
from node.coordination.claims.feature import CLAIMS
from node.coordination.handoffs.attachment import Attachment
from node.coordination.interrupts.obey import BY_PERSON, Interrupts
from node.coordination.mail.handlers import MailHandlers
from node.coordination.mail.message import Address, Draft
from node.limits.budgets.feature import BUDGETS
from node.terminals.feature import TERMINALS
from tests.support.fakes.desks import Desk, Later, returning
from tests.unit.node.coordination.claims.test_claim_handlers import Shop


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


async def test_the_answer_to_a_question_goes_to_the_session_and_to_who_asked(
    desk: Desk, interrupts: Interrupts
) -> None:
    message = await desk.send(desk.session("bob"), ana := desk.session("ana"), kind="input")
    await interrupts._obey_all()
    await desk.asked.open[f"input {message.id}"].settle("answer", "8080")
    [answer] = desk.mail.unread(ana)
    assert (answer.kind, answer.text.endswith("Their answer: 8080")) == ("answer", True)
    assert desk.mail.get(message.id).result == "8080"


async def test_a_pause_for_the_end_of_a_turn_begins_then(desk: Desk, interrupts: Interrupts) -> None:
    pause = await desk.send(desk.person, desk.session("ana"), kind="pause", when="turn")
    await interrupts._obey_all()
    assert not desk.pauses.of("codex", "ana")
    desk.status = "your_turn"
    await interrupts._obey_all()
    assert desk.pauses.of("codex", "ana")
    assert desk.mail.get(pause.id).result == "paused"


@pytest.mark.parametrize("kind", ["nudge", "reroute", "unblocked"])
async def test_advice_reaches_the_session_as_mail(desk: Desk, interrupts: Interrupts, kind: str) -> None:
    await desk.send(desk.person, ana := desk.session("ana"), "try the other port", kind=kind)
    await interrupts._obey_all()
    assert ["try the other port" in one.text for one in desk.mail.unread(ana)] == [True]


async def test_an_interrupt_has_one_session_as_its_address(desk: Desk, interrupts: Interrupts) -> None:
    for to, to_any in ((Address("person"), False), (Address("impl"), True)):
        with pytest.raises(Usage, match="one session or role"):
            await desk.send(desk.person, to, kind="pause", any=to_any)


async def test_a_release_frees_the_claims_of_its_session_only(desk: Desk, interrupts: Interrupts) -> None:
    shop = Shop(desk)
    desk.node.services[CLAIMS] = shop
    await shop.take(shop.ana)
    await shop.take(shop.bob, "notes")
    release = await desk.send(desk.person, shop.ana, kind="release")
    await interrupts._obey_all()
    assert desk.mail.get(release.id).result == "claims freed: 1"
    assert [one.holder.session for one in shop.claims.table] == ["bob"]


async def test_only_the_agent_that_submitted_a_task_pauses_it_without_a_person(
    desk: Desk, interrupts: Interrupts
) -> None:
    ana, bob, worker = map(desk.session, ("ana", "bob", "worker"))
    desk.tasks.context.store.find = lambda _: [SimpleNamespace(text_id="worker")]
    desk.tasks.submitted_by = lambda _, agent: agent.session == "ana"
    pause = Draft(Address(session=worker.session, node=worker.node), "wait", "pause")
    for sender, is_paused in ((bob, False), (ana, True)):
        await desk.mail.send(sender, pause, {"call": desk.call(sender)})
        await interrupts._obey_all()
        assert bool(desk.pauses.of("codex", "worker")) == is_paused

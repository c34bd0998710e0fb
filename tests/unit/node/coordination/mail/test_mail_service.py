"""Who may send, read, take and acknowledge mail on one machine."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
import trio

from mesh.base.errors import Refused, Usage
from node.base.messages import mail as wire
from node.coordination.mail.handlers import MailHandlers
from node.coordination.mail.inbox_items import PersonMail
from node.coordination.mail.loop_guard import HOPS_MAX, STREAK_MAX
from node.coordination.mail.message import ANSWER, NOTICE, TTL_MS, Address
from node.coordination.mail.open import open_mail
from node.coordination.roles.bindings import Binding
from node.coordination.roles.proven_caller import PERSON, Party
from tests.support.fakes.desks import Desk, Later, returning
from tests.support.fakes.secrets import CANARY


def handlers_of(desk: Desk) -> MailHandlers:
    return MailHandlers(desk.mail, desk.node, lambda task: task == "own")


async def route(desk: Desk) -> None:
    """Deliver answers and released mail, as a running node does in the background."""
    desk.mail.wake()
    with trio.fail_after(10):
        await desk.mail._route()


async def test_secrets_are_taken_out_of_texts_and_results(desk: Desk) -> None:
    ana, bob = desk.session("ana"), desk.session("bob")
    message = await desk.send(ana, bob, f"use password={CANARY}")
    done = await desk.mail.ack(bob, message.id, f"it was password={CANARY}")
    assert done.state == "done"
    assert CANARY not in done.text + done.result


@pytest.mark.parametrize(
    "draft", [{"ttl_ms": TTL_MS + 1}, {"text": "a" * (wire.FILE_BYTES_MAX + 1)}, {"data": "a" * 100_000}], ids=list
)
async def test_mail_beyond_a_bound_is_refused(desk: Desk, draft: dict[str, Any]) -> None:
    with pytest.raises(Usage):
        await desk.send(desk.person, desk.session("ana"), **draft)


async def test_a_result_beyond_its_bound_is_refused(desk: Desk) -> None:
    message = await desk.send(desk.person, ana := desk.session("ana"))
    with pytest.raises(Usage, match="longer than"):
        await desk.mail.ack(ana, message.id, "a " * wire.TEXT_BYTES_MAX)


async def test_mail_is_read_in_its_project_and_acknowledged_only_by_its_reader(desk: Desk) -> None:
    ana, bob, cleo, eve = *map(desk.session, ("ana", "bob", "cleo")), desk.session("eve", "blog")
    message = await desk.send(ana, bob)
    assert desk.mail.find(message.id, cleo).text == "hello"
    with pytest.raises(Usage, match="no message"):
        await handlers_of(desk)._show(desk.call(eve, message=message.id))
    for act in (desk.mail.ack, desk.mail.take):
        with pytest.raises(Refused, match="this message is for bob"):
            await act(cleo, message.id)
    assert (await handlers_of(desk)._sent(desk.call(eve)))["messages"] == []


async def test_mail_to_a_role_is_only_for_its_holder_in_that_repository(desk: Desk) -> None:
    ana = replace(desk.session("ana"), repository="r1111")
    desk.session("bob")
    await desk.roles.bind(Binding("impl", "shop", 0, "codex", "bob"), "person")
    bob = desk.roles.party("codex", "bob")
    message = await desk.send(ana, Address("impl", "shop", repository="r1111"))
    namesake = replace(bob, repository="r2222")
    assert desk.mail.unread(bob) == [message]
    assert not desk.mail.is_for(message, desk.session("cleo"))
    assert not desk.mail.may_read(message, namesake)
    assert desk.mail.unread(namesake) == []


async def test_mail_that_waits_for_a_person_reaches_no_agent_before_their_yes(desk: Desk) -> None:
    ana, bob = desk.session("ana"), desk.session("bob")
    first, second = [await desk.send(ana, bob, when="person") for _ in range(2)]
    question = await desk.send(ana, Address(PERSON))
    assert not any(desk.mail.may_read(one, bob) for one in (first, question))
    assert desk.mail.unread(bob) == []
    with pytest.raises(Refused, match="waits for a person"):
        await desk.mail.take(desk.person, first.id)
    items = PersonMail(desk.mail, desk.asked)
    await items._decision(first).settle("refuse", "")
    assert (desk.mail.get(first.id).state, desk.mail.get(second.id).held) == ("refused", "person")
    await items._decision(second).settle("send", "")
    assert desk.mail.may_read(desk.mail.get(second.id), bob)


async def test_mail_that_has_gone_round_too_often_is_held_or_refused(desk: Desk) -> None:
    ana, bob, cleo = map(desk.session, ("ana", "bob", "cleo"))
    seen = await desk.receive(desk.letter(desk.mini, ana, sender=bob, hops=HOPS_MAX, streak=STREAK_MAX))
    await desk.mail.handed(ana, [seen])
    assert (await desk.send(ana, bob)).held == "loop"
    with pytest.raises(Refused, match="passed on by"):
        await desk.send(ana, cleo)
    assert desk.mail.unread(cleo) == []


async def test_mail_past_its_life_is_not_offered(desk: Desk) -> None:
    await desk.send(desk.person, ana := desk.session("ana"), ttl_ms=5)
    desk.mesh.wall_ms += 5
    assert desk.mail.unread(ana) == []


async def test_mail_has_bounds_at_sender_and_reader(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.coordination.mail.transaction.UNREAD_MAX", 1)
    monkeypatch.setattr("node.coordination.mail.transaction.STORED_MAX", 3)
    ana, bob = desk.session("ana"), desk.session("bob")
    first = await desk.send(bob, ana)
    for kind in ("mail", "nudge"):
        with pytest.raises(Refused, match="unread messages already wait"):
            await desk.send(bob, ana, kind=kind)
    assert desk.mail.get((await desk.receive(desk.letter(desk.mini, ana))).id).state == "refused"
    await desk.send(ana, bob)
    with pytest.raises(Refused, match="3 messages already wait"):
        await desk.send(ana, desk.session("cleo"))
    assert desk.mail.unread(ana) == [first]


async def test_an_agent_gets_no_mail_of_others_and_forges_none_of_the_node(desk: Desk) -> None:
    ana, handlers = desk.session("ana"), handlers_of(desk)
    await desk.send(desk.person, desk.session("bob"))
    assert (await handlers._read(desk.call(ana, peek=True)))["messages"] == []
    with pytest.raises(Refused, match="only its own mail"):
        await handlers._read(desk.call(ana, all=True))
    with pytest.raises(Refused, match="only in its own project"):
        await handlers._subscribe(desk.call(ana, role="impl@blog"))
    for kind in (ANSWER, NOTICE):
        with pytest.raises(Usage, match="kind must be"):
            await handlers._send(desk.call(ana, to="bob", text="yes", kind=kind))


async def test_the_task_of_another_person_has_no_mail(desk: Desk) -> None:
    own = Party("task", desk.roles.node, "laptop", task="own", project="shop")
    await desk.send(desk.person, desk.session("ana"))
    assert (await handlers_of(desk)._sent(desk.call(own)))["messages"] == []
    with pytest.raises(Refused, match="only for the agents of this machine's owner"):
        await handlers_of(desk)._read(desk.call(replace(own, task="bens")))


async def test_a_hand_over_is_taken_once_and_ended_mail_not_at_all(desk: Desk) -> None:
    ana = desk.session("ana")
    message = await desk.send(desk.person, ana, kind="handoff")
    await desk.mail.take(ana, message.id)
    with pytest.raises(Refused, match="already taken"):
        await desk.mail.take(ana, message.id)
    assert (await desk.mail.withdraw(message.id, "too late")).state == "taken"
    refused = await desk.mail.refuse((await desk.send(desk.person, ana)).id, "no")
    for act in (desk.mail.take, desk.mail.ack):
        with pytest.raises(Refused, match="was refused"):
            await act(ana, refused.id)


async def test_work_is_acknowledged_only_by_its_taker(desk: Desk) -> None:
    ana, bob = desk.session("ana"), desk.session("bob")
    for one in (ana, bob):
        await desk.mail.subscribe(one, "impl", is_on=True)
    work = await desk.send(desk.person, Address("impl", "shop"), any=True)
    await desk.mail.take(ana, work.id)
    with pytest.raises(Refused, match="taken by"):
        await desk.mail.ack(bob, work.id, "done")
    assert desk.mail.unacked(bob) == []
    assert (await desk.mail.ack(ana, work.id, "done")).state == "done"


async def test_a_session_has_only_so_many_subscriptions(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.coordination.mail.service.READER_SUBSCRIPTIONS_MAX", 1)
    ana = desk.session("ana")
    for _ in range(2):
        await desk.mail.subscribe(ana, "impl", is_on=True)
    with pytest.raises(Refused, match="can have 1 subscriptions"):
        await desk.mail.subscribe(ana, "docs", is_on=True)
    assert list(desk.mail.subscriptions(ana)) == ["impl"]


async def test_a_person_takes_a_message_only_on_the_machine_that_has_it(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    elsewhere, handlers = desk.letter(desk.mini, desk.session("ana")), handlers_of(desk)
    monkeypatch.setattr(MailHandlers, "_gather", returning(([(desk.mini, elsewhere)], [])))
    with pytest.raises(Refused, match="this message is on mini"):
        await handlers._take(desk.call(desk.person, message=elsewhere.id))


async def test_no_mail_opens_while_a_new_version_is_on_trial(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.coordination.mail.open.IS_TRIAL", True)
    with pytest.raises(Refused, match="tries a new version"):
        await open_mail(desk.node, Later())
    assert not list(desk.folder.rglob("mail.db"))


async def test_the_text_of_a_long_message_is_not_written_through_a_link(desk: Desk) -> None:
    message = await desk.send(desk.person, desk.session("ana"), "a " * wire.TEXT_BYTES_MAX)
    path, outside = desk.mail.database.file_of(message), desk.folder / "outside"
    outside.write_text("mine")
    path.unlink()
    path.symlink_to(outside)
    assert (desk.mail.database.file_of(message), outside.read_text()) == (None, "mine")


async def test_an_exchange_without_end_is_held_until_a_person_lets_it_go_on(desk: Desk) -> None:
    ana, bob = desk.session("ana"), desk.session("bob")
    for sender, reader in [(ana, bob), (bob, ana)] * 10:
        message = await desk.send(sender, reader)
        assert not message.held
        await desk.mail.handed(reader, [message])
        await desk.mail.ack(reader, message.id)
    desk.mesh.wall_ms += 1
    held = [await desk.send(ana, bob) for _ in range(2)]
    assert [one.held for one in held] == ["loop", "loop"]
    assert not {one.id for one in held} & {one.id for one in desk.mail.unread(bob)}
    question = PersonMail(desk.mail, desk.asked)._decision(held[0])
    assert "exchanged 20 messages" in question.what
    await question.settle("go on", "")
    await route(desk)
    assert {one.id for one in held} <= {one.id for one in desk.mail.unread(bob)}
    await desk.mail.handed(bob, desk.mail.unread(bob))
    assert not (await desk.send(bob, ana)).held


async def test_hops_and_rate_are_counted_by_the_node(desk: Desk) -> None:
    ring, handlers = [desk.session(name) for name in ("ana", "bob", "cleo")], handlers_of(desk)

    async def send(sender: Party, to: str) -> Any:
        return await handlers._send(desk.call(sender, to=to, text="pass it on", hops=0))

    for hops in range(1, 9):
        sender, reader = ring[(hops - 1) % 3], ring[hops % 3]
        message = await desk.send(sender, reader)
        assert message.hops == hops
        await desk.mail.handed(reader, [message])
    with pytest.raises(Refused) as refused:
        await send(ring[2], "impl")
    assert refused.value.reason == "hops"
    assert (await send(ring[2], "person"))["state"] == "arrived"
    flood = desk.session("eve")
    with pytest.raises(Refused) as refused:
        await send(flood, "system")
    assert refused.value.reason == "reserved"
    for _ in range(60):
        await send(flood, "sink")
    with pytest.raises(Refused) as refused:
        await send(flood, "sink")
    assert refused.value.reason == "rate"

"""What this machine believes of the mail of other machines."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

import pytest
import trio

from mesh.base.errors import PeerFault, Refused, Unreachable
from mesh.base.names import base32
from mesh.base.ports import Member
from node.base.messages import mail as wire
from node.base.messages.mail import MAIL_MESSAGES
from node.base.peers.purposes import PURPOSE_MAIL
from node.base.peers.rights import RightSettings
from node.coordination.mail import state, store
from node.coordination.mail import wire as codec
from node.coordination.mail.message import ANSWER, Address
from node.coordination.roles.proven_caller import PERSON, SUPERVISOR, Party
from tests.support.fakes.desks import Desk


async def post(desk: Desk, peer: Member, *letters: bytes) -> None:
    channel, incoming = await desk.open_from(peer, PURPOSE_MAIL, MAIL_MESSAGES.encode(wire.Post(desk.mesh.wall_ms)))
    for data in (*letters, MAIL_MESSAGES.encode(wire.End())):
        await channel.send(data)
    await desk.mail.transport.serve(incoming)


async def test_a_machine_posts_only_its_own_mail_and_under_its_own_name(desk: Desk) -> None:
    ana = desk.session("ana")
    own = desk.letter(desk.mini, ana, sender=desk.person)
    forged = [
        desk.letter(desk.lab, ana),
        desk.letter(desk.mini, ana, to=Address(SUPERVISOR)),
        desk.letter(desk.mini, ana, id="../up"),
    ]
    await post(desk, desk.mini, *(codec.encode_message(one)[0] for one in (own, *forged)))
    assert [(one.id, one.sender.name) for one in desk.mail.open_here()] == [(own.id, "mini")]


async def test_a_machine_replaces_no_mail_of_another(desk: Desk) -> None:
    ana = desk.session("ana")
    labs = await desk.receive(desk.letter(desk.lab, ana))
    await post(
        desk,
        desk.mini,
        *codec.encode_message(desk.letter(desk.mini, ana, id=labs.id, version=9, text="push")),
        codec.encode_report(replace(labs, state="done")),
    )
    assert [one.text for one in desk.mail.unread(ana)] == ["hello"]


async def test_a_machine_neither_ends_held_mail_nor_answers_as_the_user_here(desk: Desk) -> None:
    ana = desk.session("ana")
    held, question = await desk.send(ana, desk.session("bob"), when="person"), await desk.send(ana, Address(PERSON))
    answered = (replace(one, state="done", reader=desk.person, result="yes", ended_ms=1) for one in (held, question))
    await post(desk, desk.mini, *map(codec.encode_report, answered))
    assert desk.mail.get(held.id).state == "waiting"
    answer = desk.mail.get(state.answer_id(question.id))
    assert answer.sender.name == "mini"
    assert not desk.mail.directory.is_users_answer(answer)


async def test_only_a_machine_that_may_speak_brings_the_users_answer(desk: Desk) -> None:
    ana, directory = desk.session("ana"), desk.mail.directory
    answer = desk.letter(desk.mini, ana, kind=ANSWER, sender=desk.person)
    assert not directory.is_users_answer(answer)
    desk.rights = RightSettings(speakers=[desk.mini.node])
    assert directory.is_users_answer(answer)
    assert not directory.is_users_answer(replace(answer, sender=ana))
    assert not directory.is_users_answer(replace(answer, kind="mail"))


async def test_mail_goes_to_no_machine_of_another_person(desk: Desk) -> None:
    assert {one.name for one in desk.mail.directory.others().values()} == {"mini", "lab"}
    assert (await desk.send(desk.person, Address(session="ben", node=base32(desk.bens.node)))).places == ()


async def test_a_machine_acts_only_for_its_own_parties_and_its_agents_read_nothing(desk: Desk) -> None:
    message = await desk.send(desk.person, desk.session("ana"))
    order = codec.order_of("ack", [message.id], desk.person, "yes")
    _, incoming = await desk.open_from(desk.mini, PURPOSE_MAIL, MAIL_MESSAGES.encode(order))
    with pytest.raises(PeerFault, match="only for its own sessions"):
        await desk.mail.transport.serve(incoming)
    agent = Party("session", base32(desk.mini.node), "mini", "codex", "eve")
    with pytest.raises(Refused, match="only a person"):
        await desk.mail.carry_out(codec.order_of("show", [message.id], agent))


async def test_only_the_home_of_a_message_gives_it_to_a_taker(desk: Desk) -> None:
    copy = await desk.receive(desk.letter(desk.mini, ana := desk.session("ana")))
    assert await desk.mail.carry_out(codec.order_of("take", [copy.id], ana)) == []
    with pytest.raises(Unreachable):
        await desk.mail.take(ana, copy.id)


@pytest.mark.parametrize("reply", [wire.Stored(), wire.End()], ids=["stored", "other"])
async def test_post_stays_in_the_outbox_until_the_other_machine_has_stored_it(desk: Desk, reply: object) -> None:
    machine = base32(desk.mini.node)
    arrivals = desk.network.join(desk.mini.node).incoming(PURPOSE_MAIL.numbers)
    await desk.send(desk.person, Address(session="bob", node=machine))

    async def answer() -> None:
        await (await arrivals.receive()).channel.send(MAIL_MESSAGES.encode(reply))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer)
        with suppress(PeerFault):
            await desk.mail.transport._post(machine, desk.mini)
    assert desk.mail.database.read(store.machines_with_post) == ([] if reply == wire.Stored() else [machine])


def test_an_old_version_or_attempt_changes_nothing_and_a_result_gets_no_result(desk: Desk) -> None:
    ana = desk.session("ana")
    message = desk.letter(desk.mini, ana, sender=ana, version=2, attempt=2)
    assert state.merge_original(message, replace(message, version=1, attempt=1)) == message
    assert state.merge_report(message, state.Report(message.id, "done", "", ana, 1, "yes", 0, 0, 1), "lab") == message
    done = replace(message, state="done", reader=ana, result="thanks")
    assert state.news_of(done, desk.person, 1).kind == "result"
    assert state.news_of(replace(done, kind="result"), desk.person, 1) is None


async def test_no_mail_is_stored_for_a_machine_without_the_role_member(desk: Desk) -> None:
    desk.replica.members = lambda: [replace(desk.mini, roles=frozenset({"worker"}))]
    with pytest.raises(Refused, match="mini lacks the role member"):
        await desk.send(desk.person, Address(session="bob", node=base32(desk.mini.node)))
    assert desk.mail.database.read(store.count) == 0


@pytest.mark.parametrize(
    ("reply", "error", "words"), [(wire.Stored(), PeerFault, "invalid reply"), (wire.End(), Refused, "no longer knows")]
)
async def test_a_message_is_not_taken_unless_its_home_gives_it(
    desk: Desk, reply: object, error: type[Exception], words: str
) -> None:
    copy = await desk.receive(desk.letter(desk.mini, ana := desk.session("ana")))
    arrivals = desk.network.join(desk.mini.node).incoming(PURPOSE_MAIL.numbers)

    async def answer() -> None:
        await (await arrivals.receive()).channel.send(MAIL_MESSAGES.encode(reply))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer)
        with pytest.raises(error, match=words):
            await desk.mail.take(ana, copy.id)
    assert not desk.mail.get(copy.id).taken_ms

"""Which machine keeps a link, and what may pass over it."""

from __future__ import annotations

import errno
from contextlib import suppress
from dataclasses import replace

import pytest
import trio
import trio.testing

from mesh.base.codec import encode
from mesh.base.errors import Unreachable
from mesh.link.handshake import Initiator
from mesh.link.link import confirm_link
from mesh.link.messages import CIRCUIT_MESSAGES, CIRCUIT_PURPOSE, MESSAGES, NAME_BYTES, CircuitOpen, RecordBatch, Want
from mesh.overlay.overlay import ACCEPTED_MAX, MEMBERSHIP_CHECK_S
from mesh.overlay.relay_routes import read_answer_untrusted
from mesh.overlay.relay_transport import CircuitPipe
from mesh.records.certificates import LIFE_S, LeavingBody
from mesh.records.kinds import LEAVING, LESSON, PRESENCE, Role
from mesh.records.presence import REVISION, Presence
from mesh.records.record import parse_untrusted
from mesh.replica.sync import FORGED_MAX, SETTLE_S
from tests.support.fakes.memory_overlay import NETWORK_KEY, arrived, open_site
from tests.support.fakes.meshes import NOW, NOW_S
from tests.support.fakes.replicas import SEALED

PURPOSE = 9000
PURPOSES = range(PURPOSE, PURPOSE + 1)
EXPIRED = {"not_before_s": NOW_S - LIFE_S - 1, "not_after_s": NOW_S - 1}


async def served(site, far) -> bool:
    """Whether a request from the far end reaches the service."""
    queue = site.overlay.incoming(PURPOSES)
    with suppress(Unreachable):
        await far.open_channel(PURPOSE, b"run this")
    return bool(await arrived(queue))


async def asked(site, machine, far) -> bool:
    """Whether a request of this machine reaches the far end."""
    with suppress(Unreachable):
        await site.overlay.open_channel(machine.node, PURPOSE, b"my work")
    return bool(await arrived(far.incoming))


async def records_at(far) -> set[bytes]:
    messages = [MESSAGES.decode_untrusted(data, bytes_max=70_000) for data in await arrived(far.messages)]
    batches = [message for message in messages if isinstance(message, RecordBatch)]
    return {parse_untrusted(wire).record_id for batch in batches for wire in batch.records}


async def stores_lesson(site, machine, far) -> bool:
    lesson = site.node.mesh.sign(machine, LESSON, b"theirs", SEALED)
    await far.send_message(MESSAGES.encode(RecordBatch((lesson.wire,))))
    await trio.testing.wait_all_tasks_blocked()
    return bool(site.node.replica.entries(LESSON, machine.node))


async def test_a_channel_that_the_node_refuses_reaches_no_service(autojump_clock, cast):
    async with open_site(cast.node()) as site:
        far = await site.link(cast.mini)
        assert await served(site, far)
        site.refusal = "not with that role"
        assert not await served(site, far)


async def test_no_channel_is_served_before_the_news_of_members_had_time_to_arrive(autojump_clock, cast):
    async with open_site(cast.node()) as site:
        far = await site.link(cast.mini, settle=False)
        assert not await served(site, far)
        with trio.move_on_after(1):
            await site.overlay.open_channel(cast.mini.node, PURPOSE, b"my work")
        assert not await arrived(far.incoming)
        await trio.sleep(SETTLE_S)
        assert len(await arrived(site.overlay.incoming(PURPOSES))) == 1


async def test_no_work_passes_between_two_revisions(autojump_clock, cast):
    async with open_site(cast.node()) as site:
        far = await site.link(cast.mini, peer_revision=REVISION - 1)
        assert not await served(site, far)
        assert not await asked(site, cast.mini, far)
        assert not far.closed.is_set()


@pytest.mark.parametrize("expired", ["neither", "theirs", "theirs, unknown here", "ours"])
async def test_with_an_expired_certificate_neither_work_nor_lessons_pass(autojump_clock, cast, expired):
    ours = cast.mesh.machine("ours", **(EXPIRED if expired == "ours" else {}))
    theirs = cast.mesh.machine("theirs", **(EXPIRED if expired.startswith("theirs") else {}))
    if expired == "theirs, unknown here":
        cast.mesh.records.remove(theirs.record)
    node = cast.node(ours)
    cast.mesh.records.append(theirs.record)
    is_valid = expired == "neither"
    async with open_site(node) as site:
        far = await site.link(theirs)
        assert await served(site, far) == is_valid
        assert await asked(site, theirs, far) == is_valid
        assert await stores_lesson(site, theirs, far) == is_valid
        lesson = await node.replica.publish(LESSON, b"ours", SEALED)
        assert (lesson in await records_at(far)) == is_valid
        await far.send_message(MESSAGES.encode(Want((lesson[:NAME_BYTES], ours.record.record_id[:NAME_BYTES]))))
        answer = await records_at(far)
        assert ours.record.record_id in answer
        assert (lesson in answer) == is_valid


async def test_a_link_with_an_old_network_key_takes_no_lesson_until_it_has_caught_up(autojump_clock, cast):
    async with open_site(cast.node()) as site:
        far = await site.link(cast.mini, settle=False, key_commitment=b"old")
        assert not await stores_lesson(site, cast.mini, far)
        await trio.sleep(SETTLE_S + 1)
        assert await stores_lesson(site, cast.mini, far)


async def test_many_forged_records_end_the_link(autojump_clock, cast):
    async with open_site(cast.node()) as site:
        far = await site.link(cast.mini, settle=False)
        forged = cast.mesh.sign(cast.mini, LESSON, b"", SEALED).wire[:-64] + bytes(64)
        for count, has_ended in ((FORGED_MAX, False), (1, True)):
            await far.send_message(MESSAGES.encode(RecordBatch((forged,) * count)))
            await trio.testing.wait_all_tasks_blocked()
            assert far.closed.is_set() == has_ended


async def test_a_link_ends_with_its_certificate(autojump_clock, cast):
    async with open_site(cast.node()) as site:
        far = await site.link(cast.mini)
        site.node.jump_ms((LIFE_S + 1) * 1000)
        await trio.sleep(MEMBERSHIP_CHECK_S + 1)
        assert "expired" in far.close_reason


@pytest.mark.parametrize("is_linked_first", [True, False])
@pytest.mark.parametrize("reason", ["expelled", "left", "this machine was expelled"])
async def test_a_machine_that_is_out_keeps_no_link(autojump_clock, cast, reason, is_linked_first):
    mesh = cast.mesh
    other = mesh.machine(issuer=mesh.root)
    async with open_site(cast.node()) as site:
        if is_linked_first:
            far = await site.link(other, settle=False)
            assert not far.closed.is_set()
        if reason == "left":
            await site.node.take(mesh.sign(other, LEAVING, b"", encode(LeavingBody(NOW_S))))
        elif reason == "expelled":
            await site.node.take(mesh.expel(mesh.root, other.node))
        else:
            await site.node.take(mesh.expel(mesh.root, mesh.founder.node))
        await trio.testing.wait_all_tasks_blocked()
        if not is_linked_first:
            far = await site.link(other, settle=False)
        assert far.close_reason == f"the other side ended the link: {reason}"


async def test_a_machine_that_connects_again_and_again_is_turned_away(autojump_clock, cast):
    async with open_site(cast.node()) as site:
        links = [await site.link(cast.mini, settle=False) for _ in range(ACCEPTED_MAX + 1)]
        assert not links[-2].closed.is_set()
        assert "too often" in links[-1].close_reason


async def test_a_copy_of_a_linked_machine_takes_neither_its_place_nor_work_nor_lessons(autojump_clock, cast):
    async with open_site(cast.node()) as site:
        lesson = await site.node.replica.publish(LESSON, b"ours", SEALED)
        first = await site.link(cast.mini)
        copy = await site.link(replace(cast.mini, boot=bytes(8)))
        assert await served(site, first)
        assert not await served(site, copy)
        assert not await stores_lesson(site, cast.mini, copy)
        got = await records_at(copy)
        assert cast.mini.record.record_id in got
        assert lesson not in got


@pytest.mark.parametrize("obstacle", ["", "role", "setting", "expelled"])
async def test_only_a_relay_forwards_and_only_for_members(autojump_clock, cast, obstacle):
    mesh = cast.mesh
    relay = mesh.machine("relay", roles=Role.MEMBER if obstacle == "role" else Role.RELAY)
    if obstacle == "expelled":
        mesh.expel(mesh.root, cast.viewer.node)
    async with open_site(cast.node(relay)) as site:
        site.relaying.is_on = obstacle != "setting"
        before = await site.link(cast.mini, settle=False)
        after = await site.link(cast.bens)
        route = (cast.viewer.node, cast.mini.node, relay.node, cast.bens.node)
        channel = await before.open_channel(CIRCUIT_PURPOSE, CIRCUIT_MESSAGES.encode(CircuitOpen(route, 2, bytes(57))))
        onward = await arrived(after.incoming)
        assert len(onward) == (0 if obstacle else 1)
        if onward:
            await site.node.take(mesh.expel(mesh.root, cast.viewer.node))
            with pytest.raises(Unreachable, match="not a member"), trio.fail_after(1):
                await channel.receive()


@pytest.mark.parametrize(
    ("whose", "ip", "is_dialled"),
    [("mini", "11.0.0.1", True), ("bens", "11.0.0.1", False), ("bens", "10.0.0.1", True), ("mini", "127.0.0.1", False)],
)
async def test_a_published_name_leads_only_where_its_machine_may_send_this_one(
    autojump_clock, cast, monkeypatch, whose, ip, is_dialled
):
    """The connections are made up, so nothing is sent."""
    dialled = set()

    async def connect(host, port):
        dialled.add(host)
        raise OSError(errno.ECONNREFUSED, "")

    async def resolve(host, port, **_):
        return [(0, 0, 0, "", (ip, port))]

    monkeypatch.setattr(trio, "open_tcp_stream", connect)
    monkeypatch.setattr(trio.socket, "getaddrinfo", resolve)
    machine = getattr(cast, whose)
    presence = Presence(machine.boot, 30, whose, "1", ("name.invalid:1",), (), 0, 1)
    async with open_site(cast.node()) as site:
        await site.node.take(cast.mesh.sign(machine, PRESENCE, b"", encode(presence)))
        await trio.sleep(2)
    assert dialled == ({ip} if is_dialled else set())


@pytest.mark.parametrize("first", ["mini", "viewer"])
async def test_a_circuit_is_accepted_only_from_the_first_machine_of_its_route(autojump_clock, cast, first):
    mesh = cast.mesh
    initiator = Initiator(mesh.credentials(cast.mini), NETWORK_KEY, entropy=mesh.drawn, now=NOW, expected=None)
    route = (getattr(cast, first).node, cast.bens.node, mesh.founder.node)
    async with open_site(cast.node()) as site:
        relay = await site.link(cast.bens)
        request = CIRCUIT_MESSAGES.encode(CircuitOpen(route, 2, initiator.hello))
        channel = await relay.open_channel(CIRCUIT_PURPOSE, request)
        closing, session = initiator.answer_untrusted(read_answer_untrusted(await channel.receive()).reply)
        pipe = CircuitPipe(channel, is_client=True, remote="")
        await pipe.send(closing)
        with suppress(Unreachable):
            await confirm_link(pipe, session)
        await trio.testing.wait_all_tasks_blocked()
        assert (cast.mini.node in site.overlay.links) == (first == "mini")

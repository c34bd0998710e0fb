"""Both ends of a share on a simulated clock: limits, and peers that hang or send nonsense."""

from __future__ import annotations

import json
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio
import trio.lowlevel

from mesh.base.codec import encode
from mesh.base.errors import MeshError, Refused, Unreachable
from mesh.records.kinds import SESSION
from mesh.replica.kind_watchers import KindWatchers
from node.base.messages.share import (
    REPEAT_S,
    SHARE_MESSAGES,
    AskIndex,
    AskSessions,
    Declined,
    Done,
    IndexAnswer,
    SharedSession,
)
from node.base.peers.purposes import PURPOSE_SHARE
from node.base.peers.serving import listen, serve
from node.sessions.share.client import LIST_AGAIN_S, LIST_S, ShareClient
from node.sessions.share.handlers import ShareHandlers
from node.sessions.share.server import OPEN_MAX, QUESTIONS_BURST, ShareServer
from tests.fuzz.targets.share import ANSWER, BODY
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.records import FakeMesh

QUESTION = AskIndex("shop", "why?", 5)
ROW, DONE, WATCH = map(SHARE_MESSAGES.encode, (SharedSession("cost", encode(BODY)), Done(), AskSessions(True)))


@asynccontextmanager
async def open_ends(replies: list[bytes] | None = None):
    """Ben's client and Ana's server, or in its place a machine that sends ``replies`` and then hangs."""
    mesh, network, watchers = FakeMesh(), FakeNetwork(), KindWatchers()
    ana, ben = mesh.node("mini", "ana"), mesh.node("desk", "ben")
    there, channels = network.join(ana.node), network.join(ben.node)
    incoming = listen(there, PURPOSE_SHARE)
    ends = SimpleNamespace(
        levels={"shop": "status"}, bodies=[BODY], mini=ana.member(ben), wake=watchers.wake, searching=lambda: None
    )
    ends.client = ShareClient(ben.directory, channels, lambda: {ana.owner})
    ends.open = lambda request: channels.open_channel(ana.node, PURPOSE_SHARE.number, request)

    async def search(request):
        ends.searching()
        return IndexAnswer(json.dumps(ANSWER).encode())

    async def wait_synced(node):
        await trio.lowlevel.checkpoint()

    async def pretend(incoming):
        async for one in incoming:
            with suppress(Unreachable):
                for reply in replies:
                    await one.channel.send(reply)

    replica, table = (
        SimpleNamespace(me=ana.directory.me, member=ana.directory.member, changes=watchers.watch),
        SimpleNamespace(levels_for=lambda _: ends.levels),
    )
    server = ShareServer(
        replica,
        table,
        SimpleNamespace(record=lambda *a, **k: None),
        lambda _: ends.bodies,
        search,
        wait_synced,
        AsyncMock(return_value=True),
    )
    async with trio.open_nursery() as nursery:
        if replies is None:
            nursery.start_soon(serve, there, ana.directory, PURPOSE_SHARE, server.serve)
        else:
            nursery.start_soon(pretend, incoming)
        yield ends
        nursery.cancel_scope.cancel()


async def test_questions_are_limited_alike_for_all_projects_and_an_unshare_stops_one_in_progress(autojump_clock):
    async with open_ends() as ends:
        for _ in range(QUESTIONS_BURST):
            assert (await ends.client.ask(ends.mini, QUESTION))["status"] == "ok"
        for project in ("shop", "vault"):
            with pytest.raises(Refused, match="too many"):
                await ends.client.ask(ends.mini, replace(QUESTION, project=project))
        await trio.sleep(60)
        ends.searching = ends.levels.clear
        with pytest.raises(Refused, match="no index"):
            await ends.client.ask(ends.mini, QUESTION)


async def test_bad_requests_are_refused_and_closed_watches_free_their_places(autojump_clock):
    async with open_ends() as ends:
        for request in (b"", b"\xff", DONE, b"\x81\x01"):
            with pytest.raises(Unreachable, match="refused"):
                await (await ends.open(request)).receive()
        watches = [await ends.open(WATCH) for _ in range(OPEN_MAX)]
        await trio.sleep(1)
        assert await ends.client.sessions() == ([], [ends.mini])
        watches[0].close_nowait("done")
        await trio.sleep(0.01)
        assert len((await ends.client.sessions())[0]) == 1


async def test_a_watch_does_not_reveal_when_something_hidden_changes(autojump_clock):
    async with open_ends() as ends:
        channel = await ends.open(WATCH)
        first, _ = await channel.receive(), await channel.receive()
        ends.bodies = [replace(BODY, title="new"), replace(BODY, project="vault")]
        ends.wake({SESSION})
        assert (await channel.receive(), trio.current_time()) == (first, REPEAT_S)


@pytest.mark.parametrize(
    "replies",
    [[], [ROW], [ROW] * 101 + [DONE], [b"\xff"], [WATCH], [SHARE_MESSAGES.encode(Declined("planted"))]],
    ids=range(6),
)
async def test_a_peer_that_hangs_or_sends_nonsense_costs_little_time_and_shows_nothing(autojump_clock, replies):
    async with open_ends(replies) as ends:
        assert await ends.client.sessions() == await ends.client.sessions() == ([], [ends.mini])
        assert trio.current_time() <= LIST_S + LIST_AGAIN_S
        with pytest.raises(MeshError) as error:
            await ends.client.ask(ends.mini, QUESTION)
        assert "planted" not in error.value.message


async def test_a_watch_drops_the_rows_of_a_silent_machine_and_asks_again(autojump_clock):
    async with open_ends([ROW, DONE]) as ends:
        lists, seen = {}, []
        with trio.move_on_after(30):
            await ends.client.run_watch(lists, lambda machine: True, lambda: seen.append(sum(map(len, lists.values()))))
        assert seen == [1, 0, 1]


def test_the_agent_of_a_third_persons_task_is_not_the_owners_to_share():
    listed = [SimpleNamespace(body=replace(BODY, task=task), alive=True) for task in (None, "anas", "carls")]
    replica = SimpleNamespace(may=lambda role: True)
    handlers = ShareHandlers(
        replica,
        None,
        SimpleNamespace(shares_for=lambda _: []),
        None,
        list,
        lambda: listed,
        None,
        SimpleNamespace(shared=lambda _, bodies: bodies),
        {"anas": "shop"}.get,
    )
    assert [body.task for body in handlers._own_sessions(None)] == [None, "anas"]


@pytest.mark.parametrize(
    ("role", "is_served"), [("relay", False), ("worker", False), ("viewer", True), ("member", True)]
)
async def test_an_own_machine_asks_an_index_only_with_a_role_that_reads(role: str, is_served: bool):
    mesh = FakeMesh()
    ana, box = mesh.node("mini", "ana"), mesh.node("box", "ana", roles=(role,))
    replica, table = (
        SimpleNamespace(me=ana.directory.me, member=ana.directory.member),
        SimpleNamespace(levels_for=lambda _: {}),
    )
    assert ShareServer(replica, table, None, list, None, None, None)._may_ask(box.node, "shop") == is_served


async def test_a_machine_that_is_only_a_worker_asks_no_index(autojump_clock):
    async with open_ends() as ends:
        me = replace(ends.client.directory.me, roles=frozenset({"worker"}))
        ends.searching = lambda: pytest.fail("the index was asked")
        with pytest.raises(Refused, match="role member or viewer"):
            await replace(ends.client, directory=SimpleNamespace(me=me)).ask(ends.mini, QUESTION)

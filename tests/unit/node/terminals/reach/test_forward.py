"""Forwarded connections that the other machine cannot take at once."""

from __future__ import annotations

import socket
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import MeshError, Refused, Unreachable
from node.base.messages.reach import Accepted, Piece
from node.base.peers.loopback import channel_pair
from node.terminals.reach.forward import Forwarder
from node.terminals.reach.remote import send
from tests.support.fakes.terminals import MINI

FULL_HERE = Unreachable("too many channels are open to that machine", reason="limit")
FULL_THERE = Unreachable("the channel ended: busy")


async def forward(nursery: trio.Nursery, errors: list[MeshError]) -> tuple[trio.SocketStream, MeshError | None]:
    """Connect through a machine that greets after these errors; returns the client and the forwarder's report."""

    @asynccontextmanager
    async def open_request(*_, bulk):
        if errors:
            raise errors.pop(0)
        ours, theirs = channel_pair(MINI.node)
        await send(theirs, Accepted())
        await send(theirs, Piece(b"hello"))
        yield ours

    reports, reported = trio.open_memory_channel(1)
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")

    async def run() -> None:
        async with listener:
            await Forwarder(SimpleNamespace(open=open_request)).run([listener], MINI.node, "t", 80, reports.send_nowait)

    client = trio.socket.from_stdlib_socket(socket.create_connection(listener.socket.getsockname()))
    nursery.start_soon(run)
    return trio.SocketStream(client), await reported.receive()


async def test_a_connection_waits_for_room_on_the_link(nursery, autojump_clock):
    client, report = await forward(nursery, [FULL_HERE, FULL_THERE])
    async with client:
        assert report is None
        assert await client.receive_some() == b"hello"


@pytest.mark.parametrize("errors", [[Refused("no", reason="policy")], [FULL_HERE] * 1000])
async def test_a_refusal_or_a_link_that_stays_full_resets_the_connection(nursery, autojump_clock, errors):
    client, report = await forward(nursery, list(errors))
    async with client:
        assert report is errors[0]
        with pytest.raises(trio.BrokenResourceError):
            await client.receive_some()

"""Connections from the listening port."""

from __future__ import annotations

import pytest
import trio

from mesh.base.errors import PortTaken, Unreachable
from mesh.link.listener import open_listeners
from mesh.link.shared_port import connect_from

HOST = "127.0.0.1"


async def test_a_shared_port_still_accepts_is_taken_for_a_second_node_and_free_for_the_next_start():
    near, far = await open_listeners([(HOST, 0), (HOST, 0)])
    address = near.socket.getsockname()
    async with near, far:
        stream = await connect_from(near, *far.socket.getsockname())
        async with await far.accept() as accepted, stream:
            assert accepted.socket.getpeername() == address
            with pytest.raises(PortTaken):
                await open_listeners([address])
            with pytest.raises(Unreachable):
                await connect_from(near, *far.socket.getsockname())
            async with await trio.open_tcp_stream(*address), await near.accept():
                pass
    (again,) = await open_listeners([address])
    await again.aclose()

"""A real overlay and real links without sockets or threads, so that a test can wait until nothing more happens."""

from __future__ import annotations

import itertools
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import Any

import trio
import trio.testing

from mesh.base.clock import Now
from mesh.base.errors import Unreachable
from mesh.base.names import NodeId
from mesh.link.handshake import HelloCache, Initiator, Responder, Session
from mesh.link.link import Link, confirm_link, run_link
from mesh.overlay.overlay import Overlay
from mesh.overlay.presence_publisher import LocalPresence
from mesh.replica import store
from mesh.replica.group_keys import GroupKeys
from mesh.replica.keystore import FLEET, GATE
from mesh.replica.sync import SETTLE_S
from tests.support.fakes.meshes import NOW, Drawn, Machine, Mesh
from tests.support.fakes.overlays import Relaying
from tests.support.fakes.replicas import Node

NETWORK_KEY = b"network".ljust(32, b"-")
GROUP_KEY = b"group".ljust(32, b"-")

_counters = itertools.count(1)


class MemoryPipe:
    """One end of a connection; while ``flowing`` is not set, nothing arrives here."""

    remote = "memory"

    def __init__(
        self, send: trio.MemorySendChannel[bytes], receive: trio.MemoryReceiveChannel[bytes], *, is_client: bool
    ) -> None:
        self._send = send
        self._receive = receive
        self.is_client = is_client
        self.received_bytes = 0
        self.flowing = trio.Event()
        self.flowing.set()

    def limit_unsent(self, bytes_max: int) -> None:
        pass

    def keep(self) -> None:
        pass

    async def send(self, message: bytes) -> None:
        try:
            await self._send.send(message)
        except trio.ClosedResourceError:
            raise Unreachable("the connection ended") from None

    async def receive(self) -> bytes:
        async for message in self._receive:
            await self.flowing.wait()
            self.received_bytes += len(message)
            return message
        raise Unreachable("the connection ended")

    async def aclose(self) -> None:
        self.abort()

    def abort(self) -> None:
        self._send.close()


def pipes() -> tuple[MemoryPipe, MemoryPipe]:
    """Make the dialling and the accepting end of a connection."""
    to_server, from_client = trio.open_memory_channel[bytes](math.inf)
    to_client, from_server = trio.open_memory_channel[bytes](math.inf)
    return MemoryPipe(to_server, from_server, is_client=True), MemoryPipe(to_client, from_client, is_client=False)


def sessions(mesh: Mesh, dialling: Machine, accepting: Machine) -> tuple[Session, Session]:
    """Run a handshake in which each side takes the other's certificate as it is, as a moment before news of it."""
    counter, members = next(_counters), mesh.members()
    known = members.certificates
    first, second = (
        replace(mesh.credentials(one, members, counter=counter), check=lambda _, node=peer.node: known[node])
        for one, peer in ((dialling, accepting), (accepting, dialling))
    )
    initiator = Initiator(first, NETWORK_KEY, entropy=mesh.drawn, now=NOW, expected=None)
    responder = Responder(second, [NETWORK_KEY], HelloCache(), entropy=mesh.drawn, now=NOW)
    closing, session = initiator.answer_untrusted(responder.accept_untrusted(initiator.hello))
    return session, responder.finish_untrusted(closing)


async def start_links(
    nursery: trio.Nursery, ends: tuple[MemoryPipe, MemoryPipe], both: tuple[Session, Session], clock: Callable[[], Now]
) -> list[Link]:
    """Run the dialling and the accepting side of a link."""

    async def start(side: int) -> None:
        links[side] = await confirm_link(ends[side], both[side], clock=clock)
        nursery.start_soon(run_link, links[side])

    links: dict[int, Link] = {}
    async with trio.open_nursery() as starting:
        starting.start_soon(start, 0)
        starting.start_soon(start, 1)
    return [links[0], links[1]]


def keyring_of(node: Node, group_key: bytes = GROUP_KEY) -> GroupKeys:
    """Give a node the keys that it would have got when it joined."""
    node.database.write_now(store.put_secret, GATE, 0, NETWORK_KEY)
    node.database.write_now(store.put_secret, FLEET, 0, group_key)
    return GroupKeys(node.database, node.replica, lambda: node.now, Drawn(node.machine.node))


class Site:
    """One machine's overlay; the test plays the far end of each link.

    Attributes:
        refusal: What the node says against any channel; empty to allow it.
    """

    def __init__(self, node: Node, nursery: trio.Nursery) -> None:
        async def write(work: Callable[..., Any], *args: Any, **options: Any) -> Any:
            await trio.lowlevel.checkpoint()
            return node.database.write_now(work, *args, **options)

        def initiator(expected: NodeId | None, older: int) -> Initiator:
            return Initiator(credentials, NETWORK_KEY, entropy=node.mesh.drawn, now=NOW, expected=expected)

        node.database.write = write
        credentials = node.mesh.credentials(node.machine)
        self.node = node
        self.refusal = ""
        self.relaying = Relaying()
        self._nursery = nursery
        self.overlay = Overlay(
            node.replica,
            node.database,
            LocalPresence(lambda: "studio", "test 1", node.machine.boot, tuple, False, lambda: (0, 1)),
            initiator,
            lambda: node.now,
            Drawn("overlay"),
            {},
            partial(Responder, credentials, [NETWORK_KEY], HelloCache(), entropy=node.mesh.drawn, now=NOW),
            self.relaying,
            keyring_of(node),
            lambda purpose, member: self.refusal,
        )
        self._arrive, arrivals = trio.open_memory_channel[Link](0)
        nursery.start_soon(self.overlay.run, arrivals)

    async def link(self, machine: Machine, *, settle: bool = True, **session: Any) -> Link:
        """Let a machine connect, with some fields of its session changed; returns its end of the link."""
        theirs, ours = sessions(self.node.mesh, machine, self.node.machine)
        far, near = await start_links(self._nursery, pipes(), (theirs, replace(ours, **session)), lambda: NOW)
        await self._arrive.send(near)
        if settle:
            await trio.sleep(SETTLE_S + 0.1)
        await trio.testing.wait_all_tasks_blocked()
        return far


@asynccontextmanager
async def open_site(node: Node) -> AsyncIterator[Site]:
    """Run a node's overlay; the test needs ``autojump_clock``."""
    with trio.fail_after(120):
        async with trio.open_nursery() as nursery:
            site = Site(node, nursery)
            await trio.testing.wait_all_tasks_blocked()
            yield site
            nursery.cancel_scope.cancel()


async def arrived(queue: Any) -> list[Any]:
    """Wait until nothing more happens, and take all that is in a queue."""
    await trio.testing.wait_all_tasks_blocked()
    found = []
    while True:
        try:
            found.append(queue.receive_nowait())
        except (trio.WouldBlock, trio.EndOfChannel):
            return found

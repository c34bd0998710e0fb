"""Orders for terminals: carried out here, or sent to the terminal's machine, which checks the sender's right."""

from __future__ import annotations

import logging
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

import trio

from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.names import NodeId, base32, unbase32
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Incoming
from mesh.base.printable import truncate
from node.base.messages.terminals import SET_ASIDE_NAMES_MAX, TERMINAL_MESSAGES, OrderDone, OrderFailed, TerminalOrder
from node.base.messages.transfer import RESULT_CHUNK_BYTES_MAX, ResultChunk, ResultTaken
from node.base.peers.channels import closing
from node.base.peers.loopback import Loopback
from node.base.peers.purposes import PURPOSE_TERMINAL
from node.base.peers.serving import request_of, serve
from node.terminals.host.changes import open_changes, version_of
from node.terminals.host.host import TerminalHost
from node.terminals.rights import END, SEE, TYPE
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal, error_of

RIGHTS = {"rename": END, "kill": END, "rm": END, "restart": TYPE, "collect": SEE, "check": SEE}
"""The right that each order needs."""
REPLY_S = 360.0
"""Longest wait for the next message about an order; collecting a large tree takes longest."""

_log = logging.getLogger(__name__)


def order_for(id_: str, act: str, name: str = "", *, worktree: bool = False, force: bool = False) -> TerminalOrder:
    """Build an order for the terminal with a whole id."""
    return TerminalOrder(unbase32(id_), act, name, worktree, force)


async def receive_reply(channel: Channel) -> object:
    """Wait for the next message about an order.

    Raises:
        Refused, Usage, OurFault: The other machine did not carry it out.
        Unreachable, PeerFault: It does not say.
    """
    data = None
    with trio.move_on_after(REPLY_S):
        data = await channel.receive()
    if data is None:
        raise Unreachable("the terminal's machine did not answer", hint="see what became of it: hivemesh fleet --all")
    reply = TERMINAL_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    if isinstance(reply, OrderFailed):
        raise error_of(reply.reason, reply.message, reply.hint)
    return reply


def failure_of(fault: MeshError) -> OrderFailed:
    """Convert an error to the reply for another machine."""
    reason = fault.reason if isinstance(fault, Refused) else fault.kind if isinstance(fault, Usage) else ""
    return OrderFailed(truncate(reason, 32), truncate(fault.message, 1024), truncate(fault.hint, 1024))


@asynccontextmanager
async def open_order(terminals: Terminals, node: NodeId, order: TerminalOrder) -> AsyncIterator[Channel]:
    """Send an order to another machine, and yield the channel of its replies."""
    channels, request = terminals.context.channels, TERMINAL_MESSAGES.encode(order)
    try:
        channel = await channels.open_channel(node, PURPOSE_TERMINAL.number, request, bulk=order.act == "collect")
    except Unreachable:
        raise Unreachable(
            f"{terminals.machine_name(node)} is not connected now", hint="see hivemesh machine list", node=node
        ) from None
    async with closing(channel):
        yield channel


@dataclass(frozen=True, slots=True)
class Orders:
    """Both ends of the orders for terminals."""

    terminals: Terminals
    host: TerminalHost
    of_sent_copy: Callable[[str, Terminal], Awaitable[OrderDone]]

    async def send(self, node: NodeId, order: TerminalOrder) -> OrderDone:
        """Have an order carried out on a machine, which may be this one."""
        if node == self.terminals.context.me:
            return await self._carry_out(order, node)
        async with open_order(self.terminals, node, order) as channel:
            reply = await receive_reply(channel)
        if not isinstance(reply, OrderDone):
            raise PeerFault("the reply to an order is invalid")
        return reply

    async def run(self) -> None:
        """Carry out the orders of other machines until cancelled."""
        context = self.terminals.context
        async with trio.open_nursery() as nursery:
            # This machine fetches the changes of a terminal that it sent to itself like those of any other.
            if isinstance(context.channels, Loopback):
                nursery.start_soon(serve, context.channels.own, context.directory, PURPOSE_TERMINAL, self.serve)
            await serve(context.channels, context.directory, PURPOSE_TERMINAL, self.serve)

    async def serve(self, incoming: Incoming) -> None:
        """Carry out the order of another machine."""
        channel = incoming.channel
        order = request_of(incoming, TERMINAL_MESSAGES, TerminalOrder)
        reply: OrderDone | OrderFailed
        try:
            reply = await (
                self._send_changes(order, channel) if order.act == "collect" else self._carry_out(order, channel.peer)
            )
        except MeshError as fault:
            reply = failure_of(fault)
        except OSError as error:
            _log.warning("an order for a terminal failed: %s", error)
            reply = OrderFailed("", f"the terminal's files cannot be used: {error.strerror}")
        await channel.send(TERMINAL_MESSAGES.encode(reply))

    async def _carry_out(self, order: TerminalOrder, peer: NodeId) -> OrderDone:
        if order.act in ("waits", "dismiss", "branch"):
            self.terminals.check_machine(peer)
            if order.act != "waits":
                self.terminals.check_opens_unasked(peer, "takes a copy's work")
            return await self.of_sent_copy(order.act, self.terminals.find(base32(order.terminal)))
        if order.act not in RIGHTS:
            raise Refused(f"{self.terminals.context.directory.me.name} does not know this order", reason="kind")
        id_ = self.terminals.check(RIGHTS[order.act], base32(order.terminal), peer).id
        if order.act == "rename":
            await self.host.rename(id_, order.name)
        elif order.act == "restart":
            await self.host.restart(id_, force=order.force)
        elif order.act == "kill":
            await self.host.kill(id_)
        elif order.act == "rm":
            removal = await self.host.remove(id_, worktree=order.worktree, force=order.force)
            copy, files = (removal.copy.id, removal.copy.files[:SET_ASIDE_NAMES_MAX]) if removal.copy else ("", ())
            return OrderDone(truncate(removal.kept or "", 1024), copy, tuple(truncate(name, 1024) for name in files))
        return OrderDone()

    async def _send_changes(self, order: TerminalOrder, channel: Channel) -> OrderDone:
        """Send the changes in a terminal's own tree to the machine that sent the tree, and record it once they are
        stored there.
        """
        terminal = self.terminals.check(RIGHTS[order.act], base32(order.terminal), channel.peer)
        task = self.terminals.task(terminal.id)
        if task.spec.tree is None or terminal.opener != channel.peer:
            raise Usage(f"{terminal.name} has no tree from your machine")
        async with open_changes(self.terminals.context, task) as (result, head):
            offset = 0
            while chunk := await trio.to_thread.run_sync(os.pread, result, RESULT_CHUNK_BYTES_MAX, offset):
                await channel.send(TERMINAL_MESSAGES.encode(ResultChunk(offset, chunk)))
                offset += len(chunk)
        await channel.send(TERMINAL_MESSAGES.encode(OrderDone()))
        if isinstance(await receive_reply(channel), ResultTaken):
            await self.terminals.update(terminal.id, lambda state: replace(state, fetched=version_of(head)))
        return OrderDone()

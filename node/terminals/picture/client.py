"""Asks for the picture of a terminal on the viewer's machine, and checks all that comes back."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from mesh.base.errors import PeerFault, Unreachable
from mesh.base.ports import Channels, Member
from node.base.messages.screen import (
    CELLS_MAX,
    HISTORY_MAX,
    PICTURE_BYTES_MAX,
    SCREEN_MESSAGES,
    AskPicture,
    AskView,
    Frame,
    Lines,
    NoPicture,
)
from node.base.peers.asking import open_with_retries
from node.base.peers.loopback import channel_pair
from node.base.peers.on_demand import is_reachable
from node.base.peers.purposes import PURPOSE_SCREEN
from node.terminals.picture.server import PictureServer
from node.terminals.picture.styles import harmless_untrusted
from node.terminals.picture.view import Port
from node.terminals.terminal import error_of

ANSWER_S = 25.0
"""Longest wait for the next message of a single picture."""


@asynccontextmanager
async def open_local(server: PictureServer, me: Member, request: AskPicture | AskView) -> AsyncIterator[Port]:
    """Send a request to this machine's own server, which answers as that of another would."""
    ours, theirs = channel_pair(me.node)

    async def serve() -> None:
        await server.serve(request, me.node, Port(theirs))
        theirs.close_nowait("")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        yield Port(ours)
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def open_remote(channels: Channels, member: Member, request: AskPicture | AskView) -> AsyncIterator[Port]:
    """Send a request to another machine.

    Raises:
        Unreachable: There is no link to it.
    """
    if not is_reachable(member):
        raise Unreachable(f"{member.label} cannot be reached", hint="see hivemesh machine list", node=member.node)
    encoded = SCREEN_MESSAGES.encode(request)
    async with open_with_retries(channels, member.node, member.name, PURPOSE_SCREEN, encoded) as channel:
        yield Port(channel)


async def receive_picture(
    port: Port, machine: str, *, timeout_s: float = math.inf
) -> tuple[dict[int, str], Frame] | None:
    """Receive the next frame with its lines by their number; None if the other end has closed before it.

    Raises:
        MeshError: The machine has refused or failed, is silent for ``timeout_s``, or breaks the protocol.
    """
    lines: dict[int, str] = {}
    left_bytes = 2 * PICTURE_BYTES_MAX + HISTORY_MAX + CELLS_MAX  # Each line repeats the style that tmux carried on.
    while isinstance(message := await _receive(port, machine, timeout_s), Lines):
        left_bytes -= 1 + sum(len(line.text) + 1 for line in message.lines)
        if left_bytes < 0:
            raise PeerFault(f"{machine} sent a picture that is too large")
        lines.update((line.y, harmless_untrusted(line.text)) for line in message.lines)
    if isinstance(message, NoPicture):
        raise error_of(message.reason, message.message, message.hint)
    if not isinstance(message, Frame | None):
        raise PeerFault(f"{machine} sent an invalid picture")
    return None if message is None else (lines, message)


async def _receive(port: Port, machine: str, timeout_s: float) -> object:
    with trio.move_on_after(timeout_s):
        try:
            return await port.receive()
        except Unreachable:
            raise Unreachable(f"the link to {machine} is lost", hint="see hivemesh machine list") from None
    raise Unreachable(f"{machine} did not answer in time")

"""Tests of the first reply of a terminal's machine."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import MeshError, Refused, Unreachable, mesh_error_in
from node.base.messages.attach import ATTACH_MESSAGES, Enter, Shown
from node.base.peers.purposes import ONLY_FOR
from node.terminals.attach.wire import Connector, closed_by
from node.terminals.terminal import NoSuchTerminal


@pytest.mark.parametrize(
    ("reply", "kind", "words"),
    [
        (Unreachable("gone"), "unreachable", "link to mini was lost"),
        (Unreachable(f"{ONLY_FOR} of ana"), "refused", "of ana"),
        (ATTACH_MESSAGES.encode(closed_by(NoSuchTerminal("none"))), "unknown_terminal", "none"),
        (ATTACH_MESSAGES.encode(closed_by(Refused("\u20ac" * 9000))), "refused", "\u20ac"),
        (ATTACH_MESSAGES.encode(Shown(1)), "peer_fault", "invalid"),
        (b"\xff", "malformed", ""),
        (None, "unreachable", "does not answer"),
    ],
    ids=range(7),
)
async def test_a_silent_or_broken_machine_gives_a_typed_error(
    reply: object, kind: str, words: str, autojump_clock: object
) -> None:
    closed: list[str] = []

    async def receive() -> object:
        if isinstance(reply, MeshError):
            raise reply
        return reply or await trio.sleep_forever()

    async def aclose(reason: str) -> None:
        closed.append(reason)

    async def open_channel(*_: object) -> object:
        return SimpleNamespace(receive=receive, aclose=aclose)

    terminals = SimpleNamespace(machine_name=lambda _: "mini", is_here=lambda _: False)
    connector = Connector(terminals, SimpleNamespace(open_channel=open_channel), None)
    with pytest.raises(MeshError) as raised:
        async with connector.open_wire(SimpleNamespace(node=b"n"), Enter("a", "type", 1, 1, False)):
            pass
    error = mesh_error_in(raised.value)
    assert (error.kind, words in f"{error.message} {error.hint}", len(closed)) == (kind, True, 1)

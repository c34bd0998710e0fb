"""The end of a circuit that is told false addresses. Its connections are recorded, not made."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.errors import Unreachable
from mesh.overlay.punch_policy import FAILURES_MAX
from node.base.messages.hole_punch import PUNCH_MESSAGES, Punch
from node.base.peers.purposes import PURPOSE_OBSERVED, PURPOSE_PUNCH
from node.base.peers.serving import serve
from node.machines import hole_punch
from tests.support.fakes.overlays import Machine
from tests.unit.mesh.overlay.test_relay import linked, open_line, soon

__all__ = ["soon"]  # fixtures


def puncher_of(machine: Machine, nursery: Any) -> hole_punch.HolePuncher:
    mesh = SimpleNamespace(listeners=[SimpleNamespace(socket=SimpleNamespace(getsockname=lambda: ("0.0.0.0", 9847)))])
    node: Any = SimpleNamespace(overlay=machine.overlay, replica=machine.replica, get=lambda _: mesh)
    return hole_punch.HolePuncher(node, nursery)


async def test_only_public_addresses_are_tried_and_only_a_few(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    tried = []

    async def connect_from(_: object, host: str, port: int) -> None:
        tried.append(f"{host}:{port}")
        raise Unreachable("refused")

    async def name(liar: Machine, address: str) -> None:
        channel = await liar.overlay.open_channel(right.id, PURPOSE_PUNCH.number, PUNCH_MESSAGES.encode(Punch(address)))
        with suppress(Unreachable):
            await channel.receive()

    monkeypatch.setattr(hole_punch, "connect_from", connect_from)
    async with open_line(tmp_path) as (left, between, right), trio.open_nursery() as nursery:
        await linked(left, between, right)
        tell_address, answer = puncher_of(between, nursery).tell_address, puncher_of(right, nursery).answer
        await nursery.start(serve, between.overlay, between.replica, PURPOSE_OBSERVED, tell_address)
        await nursery.start(serve, right.overlay, right.replica, PURPOSE_PUNCH, answer)
        await name(left, "11.0.9.9:1")  # The relay sees no public address yet, as on a LAN.
        between.overlay.links[right.id].link.remote = "11.0.1.2:40000"
        await name(between, "11.0.9.9:2")  # It has a direct link.
        public = [f"11.0.2.2:{port}" for port in range(1, 20)]
        for address in (left.address, "192.168.1.1:80", "example.org:80", "11.0.1.2:80", *public):
            await name(left, address)
        assert tried == public[:FAILURES_MAX]
        nursery.cancel_scope.cancel()

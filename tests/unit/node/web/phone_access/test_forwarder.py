"""A relay opens a public port only if its owner wants that."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from node.base.messages.phone import PHONE_MESSAGES, PROBE, OpenPort, PortState
from node.web.phone_access.via_relay.forwarder import Forwarder


@pytest.mark.parametrize(
    ("relay", "roles", "forward", "refusal"),
    [
        (True, {"relay"}, "auto", ""),
        (True, {"relay", "member"}, "on", ""),
        (True, {"relay", "member"}, "auto", "off"),
        (True, {"relay"}, "off", "off"),
        (True, {"member"}, "on", "off"),
        (False, {"relay"}, "on", "off"),
    ],
)
async def test_only_a_relay_that_is_set_to_forward_does_so(
    tmp_path: Path, relay: bool, roles: set[str], forward: str, refusal: str
) -> None:
    node: Any = SimpleNamespace(
        home=SimpleNamespace(forwarded_ports_file=tmp_path / "ports.json"),
        live=SimpleNamespace(
            current=SimpleNamespace(relay=relay, phone_forward=forward, query_serve=None), on_reload=id
        ),
        replica=SimpleNamespace(me=SimpleNamespace(roles=roles, is_mere_relay=roles == {"relay"})),
    )
    channel, replies = trio.open_memory_channel[bytes](1)
    incoming: Any = SimpleNamespace(request=PHONE_MESSAGES.encode(OpenPort(PROBE, 0)), channel=channel)
    await Forwarder(node, node).serve(incoming)
    assert replies.receive_nowait() == PHONE_MESSAGES.encode(PortState(0, refusal))

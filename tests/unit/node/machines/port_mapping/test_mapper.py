"""A port of the router is open only while the setting is on."""

from __future__ import annotations

from ipaddress import IPv4Address
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.errors import Refused
from node.machines.port_mapping import mapper
from node.machines.port_mapping.gateway import Gateway, Lease
from node.machines.port_mapping.pcp import match_answer_untrusted


class Router:
    """Stands for a protocol's client, so nothing is sent."""

    def __init__(self, ip: str) -> None:
        self.ip, self.is_open, self.was_asked = IPv4Address(ip), False, False

    async def map(self, outer_port: int, life_s: int) -> Lease:
        self.is_open = self.was_asked = True
        return Lease(self.ip, outer_port, life_s)

    async def unmap(self) -> None:
        self.is_open = False


@pytest.mark.parametrize(
    ("is_on", "ip", "bound", "opens"),
    [
        (True, "1.2.3.4", "here", True),
        (False, "1.2.3.4", "here", False),
        (True, "100.64.0.1", "here", False),
        (True, "224.0.1.1", "here", False),
        (True, "1.2.3.4", "127.0.0.1", False),
    ],
)
async def test_a_port_is_mapped_only_on_request_and_only_while_the_node_runs(
    monkeypatch: pytest.MonkeyPatch, is_on: bool, ip: str, bound: str, opens: bool
) -> None:
    async def find_gateway() -> Gateway:
        return Gateway("router", "here")

    router, here = Router(ip), SimpleNamespace(host=bound, port=9847)
    monkeypatch.setattr(mapper, "find_gateway", find_gateway)
    monkeypatch.setattr(mapper, "Pcp", lambda *_: router)
    node: Any = SimpleNamespace(
        identity=SimpleNamespace(node=SimpleNamespace(seed=bytes(32))),
        live=SimpleNamespace(current=SimpleNamespace(port_mapping=is_on)),
        overlay=SimpleNamespace(speak=lambda: None),
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(mapper.PortMapper(node, SimpleNamespace(mapped=None, bound=[here], local=[here])).run)
        await trio.testing.wait_all_tasks_blocked()
        assert router.is_open == opens
        nursery.cancel_scope.cancel()
    assert not router.is_open
    assert router.was_asked == (is_on and bound == "here")


def test_an_answer_without_the_requests_nonce_is_ignored() -> None:
    request = bytes((2, 1)) + bytes(22) + b"n" * 12 + bytes(18) + b"\xff\xff" + bytes(4)
    answer = bytes((2, 0x81)) + request[2:]
    assert match_answer_untrusted(request, answer) == answer
    assert match_answer_untrusted(request, answer.replace(b"n", b"x")) is None


@pytest.mark.parametrize(
    ("version", "result", "said"), [(2, 8, "no free port"), (0, 2, "not allowed"), (0, 9, "error 9")]
)
def test_an_answer_with_an_error_is_no_mapping(version: int, result: int, said: str) -> None:
    with pytest.raises(Refused, match=said):
        match_answer_untrusted(bytes((version, 1)) + bytes(58), bytes((version, 0x81, 0, result)) + bytes(56))

"""The choice between the direct way and the proxy. Connections are made up, so nothing is sent."""

from __future__ import annotations

import errno
import socket
from functools import partial

import pytest
import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, Unreachable
from mesh.link.address import read_url
from mesh.link.connector import Connector
from mesh.link.dial import run_dial
from mesh.link.http_proxy import PROXY, Proxy
from mesh.overlay.dial_policy import BackoffSchedule, TokenBucket
from mesh.overlay.dial_scheduler import _MachinePolicy
from tests.support.fakes.links import Machines
from tests.support.fakes.tls_server import by_certified_name
from tests.support.fakes.tls_server import tls_server as tls_server

URL = "wss://hive.example.org/a"


@pytest.mark.parametrize(
    ("whose", "ip", "tokens", "expected"),
    [
        ("own", "11.0.0.1", 1, ["11.0.0.1", "proxy"]),
        ("own", None, 1, ["proxy"]),
        ("own", None, 0, []),
        ("own", "127.0.0.1", 1, []),
        ("foreign", "11.0.0.1", 1, []),
        ("foreign", None, 1, []),
        ("foreign", "10.0.0.1", 1, ["10.0.0.1"]),
        ("proved", "11.0.0.1", 1, ["11.0.0.1", "proxy"]),
        ("proved", "127.0.0.1", 1, []),
    ],
)
async def test_the_proxy_is_no_way_around_the_policy(monkeypatch, autojump_clock, whose, ip, tokens, expected):
    asked = []

    async def connect(host, port):
        asked.append(host)
        if host != "proxy":
            await trio.sleep_forever()
        raise OSError(errno.ECONNREFUSED, "")

    async def resolve(host, port, **_):
        if ip is None:
            raise socket.gaierror(-2, "unknown")
        return [(0, 0, 0, "", (ip, port))]

    monkeypatch.setattr(trio, "open_tcp_stream", connect)
    monkeypatch.setattr(trio.socket, "getaddrinfo", resolve)
    PROXY.set(Proxy("proxy:1"))
    proved, machines = frozenset([URL] if whose == "proved" else []), Machines()
    policy = _MachinePolicy(
        BackoffSchedule(), TokenBucket(tokens, 1, 0), read_clock, float, proved, False, whose == "own", False
    )
    with pytest.raises(Unreachable) as raised:
        await run_dial(
            [URL], partial(machines.initiator, machines.mini), policy=policy, task_status=trio.TASK_STATUS_IGNORED
        )
    assert asked == expected
    assert ("the proxy proxy:1: connection refused" in raised.value.message) == ("proxy" in expected)


@by_certified_name
async def test_no_upgrade_goes_to_a_server_with_the_certificate_of_another_name(tls_server, name, requests):
    tls_server.certify(name)
    with pytest.raises(MeshError):
        async with Connector(read_url(tls_server.url.replace("https", "wss"))).open("/", []):
            pass
    assert len(tls_server.requests) == requests

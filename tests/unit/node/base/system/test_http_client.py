"""Requests to a server of the test on the loopback."""

from __future__ import annotations

import socket
from contextlib import suppress
from functools import partial

import trio

from mesh.base.errors import OurFault
from node.base.system.http_client import open_response, read_body
from tests.support.fakes.tls_server import by_certified_name
from tests.support.fakes.tls_server import tls_server as tls_server


class NoNames(trio.abc.HostnameResolver):
    async def getaddrinfo(self, *_, **__):
        raise socket.gaierror("no name is looked up here")

    async def getnameinfo(self, *_):
        raise socket.gaierror("no name is looked up here")


async def test_a_name_whose_addresses_were_checked_is_not_resolved_again(nursery: trio.Nursery):
    async def answer(stream: trio.SocketStream) -> None:
        await stream.receive_some()
        await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nhere")

    (listener,) = await nursery.start(partial(trio.serve_tcp, answer, 0, host="127.0.0.1"))
    trio.socket.set_custom_hostname_resolver(NoNames())
    url = f"http://localhost:{listener.socket.getsockname()[1]}/"
    async with open_response("GET", url, {}, None, direct=True, addresses=["127.0.0.1"]) as response:
        assert await read_body(response, 4) == b"here"


@by_certified_name
async def test_no_request_goes_to_a_server_with_the_certificate_of_another_name(tls_server, name, requests):
    tls_server.certify(name)
    with suppress(OurFault):
        async with open_response("GET", tls_server.url, {}, None, direct=True):
            pass
    assert len(tls_server.requests) == requests

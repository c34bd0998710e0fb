"""The node's HTTP client: one connection for each request, and no redirect is followed.

A URL can be a secret, and a server can repeat one. So no error and no log has a part of the URL or of the reply.
"""

from __future__ import annotations

import base64
import logging
import os
import socket
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from importlib import import_module
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote_to_bytes, urlsplit

import trio

from mesh.base.errors import OurFault, PeerFault
from mesh.base.tls_client import client_context
from mesh.link.address import Address
from mesh.link.http_proxy import PLAIN_PROXY, PROXY, Blocked

if TYPE_CHECKING:
    import httpcore2

FIRST_ADDRESS_S = 3.0
"""Seconds for a connection to the first of several pinned addresses; then the last is tried."""

logging.getLogger("httpcore2").setLevel(logging.WARNING)  # Below that, it logs hosts and the headers of replies.


@asynccontextmanager
async def open_response(
    method: str,
    url: str,
    headers: Mapping[str, str],
    body: bytes | None,
    *,
    direct: bool = False,
    addresses: Sequence[str] = (),
) -> AsyncIterator[httpcore2.Response]:
    """Send a request, and yield the response before its body is read. The caller limits the time.

    A user and password in the URL become basic authentication. The node's proxy is used unless ``direct`` is set or
    ``addresses`` are given. With those the name is not resolved again, so that it cannot lead elsewhere after a check.

    Raises:
        OurFault: The exchange failed, also during the block.
    """
    await trio.to_thread.run_sync(import_module, "httpcore2")  # slow to import
    import httpcore2

    try:
        parts = urlsplit(url)
        if not parts.hostname:
            raise ValueError("no host")
        is_tls = parts.scheme == "https"
        server = Address(parts.hostname.encode("idna").decode(), parts.port or (443 if is_tls else 80))
        target = quote((parts.path or "/") + (f"?{parts.query}" if parts.query else ""), safe="%/:?@!$&'()*+,;=")
        login, _, host = parts.netloc.rpartition("@")
        sent = {"Host": host.encode("idna").decode(), "User-Agent": "hivemesh", "Connection": "close", **headers}
        if login:
            sent.setdefault("Authorization", f"Basic {base64.b64encode(b':'.join(_user_password(login))).decode()}")
        fields = [(name.encode(), value.encode()) for name, value in sent.items()]
        named = (PROXY if is_tls else PLAIN_PROXY).get()
        proxy = None
        if named and not direct and not addresses and named.serves(server):
            auth = _user_password(named.login) if named.login else None
            proxy = httpcore2.Proxy(f"http://{named.address.endpoint}", auth)
        context = await trio.to_thread.run_sync(client_context) if is_tls else None
        async with AsyncExitStack() as stack:
            pool = await stack.enter_async_context(httpcore2.AsyncConnectionPool(context, proxy))

            async def send(host: str, connect_s: float | None) -> httpcore2.Response:
                place = httpcore2.URL(scheme=parts.scheme, host=host, port=parts.port, target=target)
                options = {"sni_hostname": server.host, "timeout": {"connect": connect_s}}
                request = pool.stream(method, place, headers=fields, content=body, extensions=options)
                return await stack.enter_async_context(request)

            hosts = addresses or [server.host]
            try:
                response = await send(hosts[0], FIRST_ADDRESS_S if len(hosts) > 1 else None)
            except (httpcore2.ConnectError, httpcore2.ConnectTimeout):
                if len(hosts) == 1:
                    raise
                response = await send(hosts[-1], None)  # Of the other address family, if there are two.
            yield response
    except Blocked as error:
        raise OurFault(error.message, hint=error.hint) from None
    except httpcore2.ProxyError as error:
        raise OurFault(f"the proxy answered with status {str(error)[:3]}") from None
    except httpcore2.RemoteProtocolError:
        raise OurFault("the server's reply is cut off or not HTTP") from None
    except (OSError, httpcore2.NetworkError) as error:
        raise OurFault(_cause(error)) from None
    except (ValueError, httpcore2.LocalProtocolError, httpcore2.UnsupportedProtocol):
        raise OurFault("the URL has an invalid host or port") from None


async def read_body(response: httpcore2.Response, bytes_max: int) -> bytes:
    """Read the body of a response; raises PeerFault if it is larger."""
    body = bytearray()
    async with aclosing(response.aiter_stream()) as pieces:
        async for piece in pieces:
            body += piece
            if len(body) > bytes_max:
                raise PeerFault("the server's reply is too large")
    return bytes(body)


def _user_password(login: str) -> tuple[bytes, bytes]:
    user, _, password = unquote_to_bytes(login.encode(errors="surrogateescape")).partition(b":")
    return user, password


def _cause(error: BaseException) -> str:
    """Describe a failed connection without the exception's own text, which names the host."""
    if error.args and isinstance(error.args[0], BaseException):  # The library wraps the cause so.
        error = error.args[0]
    while inner := (error.exceptions[0] if isinstance(error, BaseExceptionGroup) else error.__cause__):
        error = inner
    if isinstance(error, ssl.SSLCertVerificationError):
        return "the server's certificate is not trusted"
    if isinstance(error, ssl.SSLError):
        return "the TLS handshake failed"
    if isinstance(error, socket.gaierror):
        return "the server's name was not found"
    if isinstance(error, OSError) and error.errno:
        return f"the connection failed: {os.strerror(error.errno)}"
    return "the connection failed"

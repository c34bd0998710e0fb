"""HTTP POST to a secret URL: only the status of the reply is read, no redirect is followed, and no error contains a
part of the URL.
"""

from __future__ import annotations

import base64
import os
import re
import socket
import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from urllib.parse import SplitResult, quote, unquote_to_bytes, urlsplit

import trio

from mesh.base.errors import OurFault
from mesh.base.tls_roots import client_context

POST_S = 10.0
"""Seconds from the look-up of a server's name to its reply; then the notice has failed."""
_STATUS_BYTES = len(b"HTTP/1.1 200")


async def post(url: str, body: bytes, content_type: str, *headers: str) -> None:
    """Send one request; a user and password in the URL become basic authentication.

    Raises:
        OurFault: The server did not accept it.
    """
    try:
        with trio.fail_after(POST_S):
            async with open_request(url, [f"Content-Type: {content_type}", *headers], body) as stream:
                reply = b""
                while len(reply) < _STATUS_BYTES and (piece := await stream.receive_some(4096)):
                    reply += piece
    except trio.TooSlowError:
        raise OurFault(f"the server did not answer within {POST_S:.0f} s") from None
    status = status_untrusted(reply)
    if not 200 <= status < 300:
        raise OurFault(
            f"the server answered with status {status}"
            + ("; redirects are not followed" if 300 <= status < 400 else "")
        )


def status_untrusted(reply: bytes) -> int:
    """Read the status from the first bytes of a reply.

    Raises:
        OurFault: They are not HTTP.
    """
    found = re.match(rb"HTTP/1\.[01] ([0-9]{3})", reply)
    if found is None:
        raise OurFault("the server did not answer in HTTP")
    return int(found[1])


@asynccontextmanager
async def open_request(
    url: str, headers: list[str], body: bytes | None, method: str = "POST", *, addresses: Sequence[str] = ()
) -> AsyncIterator[trio.abc.ReceiveStream]:
    """Send a body, or without a body a GET, past any proxy; yields the stream of the reply.

    With ``addresses`` the host's name is not resolved again, so that it cannot lead elsewhere after a check.

    Raises:
        OurFault: The connection failed, also during the block.
    """
    try:
        parts = urlsplit(url)
        if not parts.hostname:
            raise ValueError("no host")
        request = _request(parts, headers, body, method)
        context = await trio.to_thread.run_sync(client_context) if parts.scheme == "https" else None
        async with await _connect(addresses or [parts.hostname], parts.port or (443 if context else 80)) as plain:
            stream = (
                trio.SSLStream(plain, context, server_hostname=parts.hostname, https_compatible=True)
                if context
                else plain
            )
            await stream.send_all(request)
            yield stream
    except (OSError, trio.BrokenResourceError) as error:
        raise OurFault(_cause(error)) from None
    except ValueError:
        raise OurFault("the URL has an invalid host or port") from None


async def _connect(hosts: Sequence[str], port: int) -> trio.SocketStream:
    """Try the first host briefly, and then the last, which is of the other address family if there are two."""
    if len(hosts) > 1:
        with suppress(OSError), trio.move_on_after(POST_S / 3):
            return await trio.open_tcp_stream(hosts[0], port)
    return await trio.open_tcp_stream(hosts[-1], port)


def _request(url: SplitResult, headers: list[str], body: bytes | None, method: str) -> bytes:
    method, length = ("GET", []) if body is None else (method, [f"Content-Length: {len(body)}"])
    path = quote((url.path or "/") + (f"?{url.query}" if url.query else ""), safe="%/:?@!$&'()*+,;=")
    user, _, host = url.netloc.rpartition("@")
    head = [
        f"{method} {path} HTTP/1.1",
        f"Host: {host.encode('idna').decode()}",
        "User-Agent: hivemesh",
        "Connection: close",
    ]
    head += headers + length
    if user:
        head.append(
            f"Authorization: Basic {base64.b64encode(unquote_to_bytes(user if ':' in user else user + ':')).decode()}"
        )
    return "\r\n".join([*head, "", ""]).encode() + (body or b"")


def _cause(error: BaseException) -> str:
    """Describe a failed connection without the exception's own text, which names the host."""
    while inner := (error.exceptions[0] if isinstance(error, BaseExceptionGroup) else error.__cause__):
        error = inner
    if isinstance(error, ssl.SSLCertVerificationError):
        return "the server's certificate is not trusted"
    if isinstance(error, ssl.SSLError):
        return "the TLS handshake failed"
    if isinstance(error, socket.gaierror):
        return "the server's name was not found"
    return (
        f"the connection failed: {os.strerror(error.errno)}"
        if isinstance(error, OSError) and error.errno
        else "the connection failed"
    )

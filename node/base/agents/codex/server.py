"""Client of Codex's app server, the JSON-RPC interface that Codex's own commands use.

It replaces ``codex queue``, whose message would be an argument that every user of the machine can read, and it asks for
the trust in hooks, which no command prints.
"""

from __future__ import annotations

import itertools
import json
import os
import shutil
import signal
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import trio
from trio_websocket import ConnectionClosed, HandshakeError, WebSocketConnection, wrap_client_stream

from mesh.base.errors import Refused
from node import VERSION

REPLY_S = 30.0
"""Seconds that Codex has to start and to reply; then the request fails."""
EXIT_S = 2.0
"""Seconds that a server started here has to end by itself; then it is killed."""
MESSAGE_BYTES_MAX = 4 << 20
"""Bytes of one message from Codex; after a longer one the request fails."""
_BROKEN = (OSError, ConnectionClosed, HandshakeError, trio.BrokenResourceError, trio.TooSlowError)

Json = dict[str, Any]
Ask = Callable[[str, Json], Awaitable[Json]]
"""Makes a request, given its method and parameters; raises Refused."""
_Send = Callable[[str], Awaitable[None]]
_Receive = Callable[[], Awaitable[bytes | str]]


def parse_reply_untrusted(data: bytes | str, number: int) -> Json | None:
    """Return the result in a message if it is the reply to a request, else None.

    Raises:
        Refused: The reply is an error. Its text is left out, because it can quote the request.
    """
    try:
        found = json.loads(data)
    except (ValueError, RecursionError):
        return None
    if not isinstance(found, dict) or found.get("id") != number or "method" in found:
        return None
    if not isinstance(result := found.get("result"), dict):
        raise Refused("Codex refused the request")
    return result


async def _request(send: _Send, receive: _Receive, number: int, method: str, params: Json) -> Json:
    await send(json.dumps({"id": number, "method": method, "params": params}))
    while (result := parse_reply_untrusted(await receive(), number)) is None:
        continue
    return result


async def _greet(send: _Send, receive: _Receive, unwanted: Sequence[str] = ()) -> None:
    hello = {
        "clientInfo": {"name": "hivemesh", "version": VERSION},
        "capabilities": {"experimentalApi": True, "optOutNotificationMethods": unwanted},
    }
    await _request(send, receive, 1, "initialize", hello)
    await send(json.dumps({"method": "initialized"}))


async def _converse(send: _Send, receive: _Receive, method: str, params: Json) -> Json:
    await _greet(send, receive)
    return await _request(send, receive, 2, method, params)


@asynccontextmanager
async def open_background_server(folder: Path, unwanted: Sequence[str] = ()) -> AsyncIterator[WebSocketConnection]:
    """Connect to the server in which the sessions of a Codex folder work, without the ``unwanted`` notifications.

    Raises:
        Refused: It does not run, does not reply, or refuses, or the connection breaks.
    """
    address = await trio.to_thread.run_sync(os.path.realpath, folder / "app-server-control/app-server-control.sock")
    why = "Codex's background server does not answer"
    try:
        if os.stat(address).st_uid != os.getuid():
            raise Refused("the socket of Codex's background server belongs to another user")
        with trio.fail_after(REPLY_S):
            stream = await trio.open_unix_socket(address)
        async with stream, trio.open_nursery() as nursery:
            with trio.fail_after(REPLY_S):
                socket = await wrap_client_stream(nursery, stream, "localhost", "/", max_message_size=MESSAGE_BYTES_MAX)
                await _greet(socket.send_message, socket.get_message, unwanted)
            yield socket
            nursery.cancel_scope.cancel()
        return
    except* Refused as group:
        why = str(group.exceptions[0])
    except* _BROKEN:
        pass
    raise Refused(why)


@asynccontextmanager
async def open_requests(folder: Path) -> AsyncIterator[Ask]:
    """Connect to that server for one request after another; raises Refused in the same cases."""
    numbers = itertools.count(2)
    async with open_background_server(folder) as socket:

        async def ask(method: str, params: Json) -> Json:
            with trio.fail_after(REPLY_S):
                return await _request(socket.send_message, socket.get_message, next(numbers), method, params)

        yield ask


async def ask_background_server(folder: Path, method: str, params: Json) -> Json:
    """Make one request of that server; raises Refused in the same cases."""
    async with open_requests(folder) as ask:
        return await ask(method, params)


async def ask_new_server(
    folder: Path,
    environ: Mapping[str, str],
    method: str,
    params: Json,
    name: str = "codex",
    options: Sequence[str] = (),
) -> Json:
    """Start a server on a Codex folder for one request; ``name`` is the name or path of its program.

    Raises:
        Refused: Codex is not installed, does not reply, or refuses.
    """
    program = shutil.which(name, path=environ.get("PATH"))
    if program is None:
        raise Refused("codex is not on PATH" if name == "codex" else "the setting agents.codex names no program")
    try:
        process = await trio.lowlevel.open_process(
            [program, "app-server", *options],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            cwd=folder,
            env={**environ, "CODEX_HOME": str(folder)},
            start_new_session=True,
        )
        assert process.stdio is not None
        try:
            with trio.fail_after(REPLY_S):
                async with process.stdio as stream:
                    return await _converse(
                        lambda text: stream.send_all(f"{text}\n".encode()), _line_reader(stream), method, params
                    )
        finally:
            with trio.move_on_after(EXIT_S, shield=True):
                await process.wait()
            with suppress(OSError):
                os.killpg(process.pid, signal.SIGKILL)
            with trio.move_on_after(EXIT_S, shield=True):
                await process.wait()
    except _BROKEN:
        raise Refused("`codex app-server` does not answer") from None


def _line_reader(stream: trio.abc.ReceiveStream) -> Callable[[], Awaitable[bytes]]:
    buffer = bytearray()

    async def receive() -> bytes:
        while (end := buffer.find(b"\n")) < 0:
            if len(buffer) > MESSAGE_BYTES_MAX or not (piece := await stream.receive_some()):
                raise trio.BrokenResourceError
            buffer.extend(piece)
        line = bytes(buffer[:end])
        del buffer[: end + 1]
        return line

    return receive

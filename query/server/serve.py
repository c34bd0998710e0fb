"""Process of the outsiders' server: one listener, the request filter, the HTTP server hypercorn, and a sandbox.

It imports neither the indexer nor git nor a parser of documents, and only ``mesh.base`` of the mesh.
"""

from __future__ import annotations

import gc
import signal
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import OurFault
from query.access.grant_store import Register
from query.semantic.extra import load_reranker
from query.server.address import mark_served, write_address
from query.server.connections import Connections
from query.server.endpoint import Endpoint, EndpointOptions, open_endpoint
from query.server.http import make_app
from query.server.jail import lock_up
from query.server.refusals import RefusalLog
from query.server.service import QueryService

STOP_TIME_S = 2.0
"""Time that running requests have to finish when the server stops, in seconds."""


def run_serve(
    index_dir: Path,
    grants_path: Path,
    options: EndpointOptions,
    *,
    on_ready: Callable[[Endpoint], None],
    until_eof: bool = False,
) -> None:
    """Serve outsiders until SIGTERM or SIGINT. Blocks; call it in a process of its own, before threads start.

    The port is bound, certificate and models loaded, the database opened and the public address recorded first; then
    the process gives up access to all other files.

    Args:
        index_dir: Folder of the index files; it is created if it does not exist.
        grants_path: The grants database; its folder must exist.
        options: Address, host names and TLS.
        on_ready: Called once when the server accepts questions.
        until_eof: Also stop when stdin is closed, which is a pipe from the node.

    Raises:
        Usage: An option is invalid.
        OurFault, Damaged: The port is in use, or a file of the server cannot be used.
    """
    try:
        index_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise OurFault(
            f"the folder {index_dir} cannot be created: {error.strerror}", hint="check its parent folder's permissions"
        ) from error
    with (
        open_endpoint(options, grants_path.parent) as endpoint,
        closing(Register(grants_path, serving=True)) as register,
        mark_served(grants_path.parent),
    ):
        write_address(grants_path.parent, endpoint.public)
        files = [grants_path.with_name(grants_path.name + ending) for ending in ("", "-wal", "-shm")]
        reranker = load_reranker(index_dir, _warn)
        for warning in filter(None, [*endpoint.warnings, lock_up([index_dir], files)]):
            _warn(warning)
        with closing(QueryService(register, index_dir, read_clock, reranker)) as service:
            trio.run(_serve, endpoint, register, service, on_ready, until_eof)


def _warn(warning: str) -> None:
    with suppress(OSError):
        print(f"hivemesh: {warning}", file=sys.stderr)


async def _stop_at_eof() -> None:
    with suppress(OSError):  # A file or /dev/null cannot be waited for.
        await trio.lowlevel.wait_readable(sys.stdin)
    signal.raise_signal(signal.SIGTERM)


async def _serve(
    endpoint: Endpoint, register: Register, service: QueryService, on_ready: Callable[[Endpoint], None], until_eof: bool
) -> None:
    """Accept connections until a signal arrives, then let running requests finish."""
    refusals = RefusalLog()
    app = make_app(service, refusals, endpoint.public, endpoint.certificate)
    server = Connections(app, endpoint.hosts, refusals, endpoint.tls)
    listener = trio.SocketListener(trio.socket.from_stdlib_socket(endpoint.listener))
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as connections, trio.open_nursery() as accepting:
            accepting.start_soon(server.run_accept, listener, connections.start_soon)
            accepting.start_soon(register.run_upkeep)
            if until_eof:
                accepting.start_soon(_stop_at_eof)
            # Collections skip the libraries' objects, and come after most requests have freed their own.
            gc.freeze()
            gc.set_threshold(10_000)
            on_ready(endpoint)
            async for _ in signals:
                break
            await server.stop()
            connections.cancel_scope.deadline = trio.current_time() + STOP_TIME_S
            accepting.cancel_scope.cancel()

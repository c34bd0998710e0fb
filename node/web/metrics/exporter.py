"""The server of ``hivemesh self metrics --serve``: ``/metrics`` without a token, on the loopback interface, in a
process of its own.
"""

from __future__ import annotations

import math
import socket
import socketserver
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from typing import Any

from mesh.base.errors import MeshError
from node.base.config.addresses import is_loopback

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
CONNECTIONS_MAX = 16
"""Connections at once; a further one is closed."""
CONNECTION_S = 15.0
"""Life of a connection; it is then closed."""
FRESH_S = 1.0
"""Time for which an answer is reused, so that callers without a token cannot keep the node busy."""


class _Handler(BaseHTTPRequestHandler):
    server: Exporter
    error_message_format, error_content_type = "%(message)s\n", "text/plain; charset=utf-8"

    def do_GET(self) -> None:
        hosts = self.headers.get_all("Host", [])
        if len(hosts) != 1 or hosts[0].lower() not in self.server.hosts or "Origin" in self.headers:
            status, text = (
                403,
                "only programs that address this machine by localhost or its loopback address are served\n",
            )
        elif self.path.partition("?")[0] != "/metrics":
            status, text = 404, "the only route is /metrics\n"
        else:
            status, text = self.server.answer()
        body = text.encode()
        self.send_response_only(status)
        for name, value in {
            "Content-Type": CONTENT_TYPE,
            "Content-Length": len(body),
            "Cache-Control": "no-store",
            "X-Content-Type-Options": "nosniff",
        }.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body)

    def version_string(self) -> str:
        return "hivemesh"

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing: the texts are the caller's."""


class Exporter(socketserver.ThreadingTCPServer):
    """Listens at once, and answers in ``serve_forever``.

    Args:
        host: An address for which :func:`is_loopback` holds.
        port: 0 takes a free one.
        read: Fetches the text from the node.

    Raises:
        OSError: The port cannot be used.
    """

    allow_reuse_address = daemon_threads = True
    request_queue_size = 64

    def __init__(self, host: str, port: int, read: Callable[[], str]) -> None:
        assert is_loopback(host)
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        super().__init__((host, port), _Handler)
        self.port: int = self.socket.getsockname()[1]
        names = ("localhost", "127.0.0.1", "[::1]", f"[{host}]" if ":" in host else host)
        self.hosts = {f"{name}{ending}" for name in names for ending in ("", f":{self.port}")}
        self._read, self._reading, self._places = read, threading.Lock(), threading.Semaphore(CONNECTIONS_MAX)
        self._answer, self._read_s = (503, ""), -math.inf

    def answer(self) -> tuple[int, str]:
        """Return status and body. The node's error is not passed on, since it may name paths."""
        with self._reading:
            if time.monotonic() - self._read_s >= FRESH_S:
                try:
                    self._answer = 200, self._read()
                except MeshError:
                    self._answer = 503, "the node does not answer; check it: hivemesh doctor\n"
                self._read_s = time.monotonic()
            return self._answer

    def verify_request(self, request: Any, client_address: Any) -> bool:
        """Take a place for a connection, if there is one."""
        return self._places.acquire(blocking=False)

    def finish_request(self, request: Any, client_address: Any) -> None:
        """Serve a connection within its time, and free its place."""
        deadline = threading.Timer(CONNECTION_S, _hang_up, (request,))
        deadline.daemon = True
        try:
            deadline.start()
            with suppress(OSError):
                super().finish_request(request, client_address)
        finally:
            deadline.cancel()
            self._places.release()


def _hang_up(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)

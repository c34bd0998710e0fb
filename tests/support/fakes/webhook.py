"""An HTTP server on loopback that keeps the notices it receives."""

from __future__ import annotations

import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple


class Posted(NamedTuple):
    """One request."""

    path: str
    headers: Message
    body: bytes


@contextmanager
def open_webhook(tls: ssl.SSLContext | None = None) -> Iterator[tuple[str, list[Posted]]]:
    """Yield the URL and the requests. A path that begins with a status gets it, ``/silent`` nothing, ``/garbage`` no
    HTTP.
    """
    posted: list[Posted] = []
    over = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            posted.append(Posted(self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"]))))
            first = self.path.split("/")[1]
            if first == "silent":
                over.wait()
            elif first == "garbage":
                self.wfile.write(self.path.encode())
            else:
                self.wfile.write(
                    (
                        f"HTTP/1.1 {first if first.isdecimal() else 200} {self.path}\r\nLocation: /moved\r\n\r\nallow"
                    ).encode()
                )

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}", posted
        finally:
            over.set()
            server.shutdown()

"""An HTTPS server on the loopback, with a certificate from an authority that this process trusts."""

from __future__ import annotations

import ssl
import threading
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

from tests.support.fakes.phones import Authority

HOST = "127.0.0.1"


class _Handler(BaseHTTPRequestHandler):
    server: TlsServer

    def do_GET(self) -> None:
        self.server.requests.append(self.requestline)
        self.send_response_only(404)
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_POST = do_GET


class TlsServer(HTTPServer):
    """Answers every request with 404.

    Attributes:
        requests: The first line of each request that has arrived.
    """

    def __init__(self, authority: Authority) -> None:
        super().__init__((HOST, 0), _Handler, bind_and_activate=False)
        self.socket.bind((HOST, 0))  # The server's own way looks the address up.
        self.socket.listen()
        self.address = self.socket.getsockname()
        self.url = f"https://{HOST}:{self.address[1]}"
        self.requests: list[str] = []
        self._authority = authority
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)

    def certify(self, name: str, days: tuple[float, float] = (-1, 89)) -> None:
        """Show a certificate for a name from now on, valid between two days from now."""
        self._authority.issue(name, days=days)
        self._context.load_cert_chain(self._authority.certificate_file, self._authority.key_file)

    def finish_request(self, request: Any, client_address: Any) -> None:
        with suppress(OSError), self._context.wrap_socket(request, server_side=True) as secured:
            super().finish_request(secured, client_address)


@pytest.fixture
def tls_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[TlsServer]:
    authority = Authority(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    monkeypatch.setenv("no_proxy", "*")
    with TlsServer(authority) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


by_certified_name = pytest.mark.parametrize(("name", "requests"), [(HOST, 1), ("other.test", 0)])
"""The name in the certificate, and how many requests a client that asks once may send."""

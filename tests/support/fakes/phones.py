"""A phone or a colleague as an HTTP client, and an authority that issues certificates for their node."""

from __future__ import annotations

import ctypes
import http.client
import json
import socket
import ssl
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

PEM = serialization.Encoding.PEM
NEAR_S = 60


class Authority:
    """Issues ``cert.pem`` and ``key.pem`` in a folder; its own certificate is ``ca.pem``."""

    def __init__(self, folder: Path, *, is_strict: bool = True) -> None:
        self._is_strict = is_strict
        self.file, self.certificate_file, self.key_file = (folder / name for name in ("ca.pem", "cert.pem", "key.pem"))
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = x509.Name.from_rfc4514_string("CN=Test authority")
        usage = x509.KeyUsage(True, False, False, False, False, True, True, False, False)
        self.file.write_bytes(
            self._sign(self._name, self._key, (-400, 400), x509.BasicConstraints(True, None), usage).public_bytes(PEM)
        )

    def issue(self, *hosts: str, days: tuple[float, float] = (-1, 89)) -> int:
        """Write a new key and its certificate, valid between two days from now; returns the serial number."""
        key = ec.generate_private_key(ec.SECP256R1())
        names = x509.SubjectAlternativeName(
            [x509.IPAddress(ip_address(host)) if host[-1].isdigit() else x509.DNSName(host) for host in hosts]
        )
        certificate = self._sign(x509.Name.from_rfc4514_string("CN=node"), key, days, names)
        self.certificate_file.write_bytes(certificate.public_bytes(PEM))
        self.key_file.write_bytes(
            key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        )
        return certificate.serial_number

    def _sign(
        self,
        name: x509.Name,
        key: ec.EllipticCurvePrivateKey,
        days: tuple[float, float],
        *extensions: x509.ExtensionType,
    ) -> x509.Certificate:
        start, end = (datetime.now(UTC) + timedelta(days=day) for day in days)
        builder = x509.CertificateBuilder(self._name, name, key.public_key(), x509.random_serial_number(), start, end)
        ids = (
            x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
            x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()),
        )
        for extension in (*extensions, *ids):
            is_critical = self._is_strict and isinstance(extension, x509.BasicConstraints)
            builder = builder.add_extension(extension, critical=is_critical)
        return builder.sign(self._key, hashes.SHA256())


def run_in(namespace: str, function: Callable[[], Any]) -> Any:
    """Call a function in a thread whose sockets and processes belong to a network namespace; an empty name is the
    present one.
    """

    def run() -> Any:
        if namespace:
            with open(f"/run/netns/{namespace}") as file:
                assert ctypes.CDLL(None).setns(file.fileno(), 0) == 0
        return function()

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(run).result()


class Visitor:
    """Opens a link of ``phone`` or ``share --watch``, from this network namespace or another."""

    def __init__(self, url: str, authority: Authority | None = None, namespace: str = "") -> None:
        self.url, self.namespace = urlsplit(url), namespace
        self.tls = authority and ssl.create_default_context(cafile=authority.file)
        name, _, self.secret = self.url.fragment.partition("=")
        self.token = self.secret if name == "token" else ""

    def connect(self) -> socket.socket:
        """Connect, with the handshake of TLS."""
        raw = run_in(self.namespace, socket.socket)
        raw.settimeout(NEAR_S)
        try:
            raw.connect((self.url.hostname, self.url.port))
        except OSError:
            raw.close()
            raise
        return self.tls.wrap_socket(raw, server_hostname=self.url.hostname) if self.tls else raw

    def is_served(self) -> bool:
        """Return whether a connection is taken."""
        try:
            self.connect().close()
        except OSError:
            return False
        return True

    @contextmanager
    def open(self, path: str, body: object = None, **headers: str) -> Iterator[http.client.HTTPResponse]:
        """Send a GET, or with a body a POST."""
        headers |= {"Authorization": f"Bearer {self.token}"} if self.token else {}
        with closing(http.client.HTTPConnection(self.url.netloc)) as connection:
            connection.sock = self.connect()
            if body is None:
                connection.request("GET", path, headers=headers)
            else:
                connection.request("POST", path, json.dumps(body), headers | {"Content-Type": "application/json"})
            with connection.getresponse() as reply:
                yield reply

    def ask(self, path: str, body: object = None, **headers: str) -> tuple[int, Any]:
        """Return the status and the JSON of a reply."""
        with self.open(path, body, **headers) as reply:
            return reply.status, json.load(reply) if "json" in reply.headers.get("Content-Type", "") else None

    def login(self) -> Visitor:
        """Exchange the code for a token."""
        status, found = self.ask("/api/login", {"code": self.secret})
        assert status == 200, found
        self.token = found["token"]
        return self


def events(reply: http.client.HTTPResponse) -> Iterator[tuple[str, Any]]:
    """Yield the name and data of server-sent events, until the stream ends."""
    assert reply.status == 200, reply.read()
    name = ""
    for line in reply:
        field, _, value = line.decode().rstrip("\n").partition(": ")
        if field == "event":
            name = value
        elif field == "data":
            yield name, json.loads(value)

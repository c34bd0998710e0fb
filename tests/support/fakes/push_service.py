"""A stand-in for a push service. Node.js checks each signature, and npm's ``http_ece`` decrypts each message."""

from __future__ import annotations

import base64
import json
import os
import queue
import ssl
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any, NamedTuple

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

HTTP_ECE = Path(os.environ.get("HIVEMESH_AGENTS", "/nonexistent"), "node_modules/http_ece")
_PRIVATE = "17" * 32
_PUBLIC = ec.derive_private_key(int(_PRIVATE, 16), ec.SECP256R1()).public_key()
_POINT = _PUBLIC.public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
KEYS = {"p256dh": base64.urlsafe_b64encode(_POINT).decode().rstrip("="), "auth": "c2l4dGVlbiBieXRlcyEhIQ"}
"""The keys of a browser's subscription."""
_OPEN = """
const [library, secret, authSecret, header] = process.argv.slice(1), crypto = require("crypto");
const privateKey = crypto.createECDH("prime256v1"), bytes = (text) => Buffer.from(text, "base64url");
privateKey.setPrivateKey(secret, "hex");
const text = require(library).decrypt(require("fs").readFileSync(0), { version: "aes128gcm", privateKey, authSecret });
const [, head, claims, signature, key] = /^vapid t=(.+)\\.(.+)\\.(.+), ?k=(.+)$/.exec(header);
const [x, y] = [1, 33].map((at) => bytes(key).subarray(at, at + 32).toString("base64url"));
const signer = { key: { kty: "EC", crv: "P-256", x, y }, format: "jwk", dsaEncoding: "ieee-p1363" };
require("assert")(crypto.verify("sha256", Buffer.from(`${head}.${claims}`), signer, bytes(signature)));
console.log(JSON.stringify({ text: text.toString(), key, ...JSON.parse(bytes(claims)) }));
"""


class Posted(NamedTuple):
    path: str
    headers: dict[str, str]
    body: bytes
    at_s: float

    def opened(self) -> dict[str, Any]:
        """Return the ``text``, the signer's ``key`` and the signed claims."""
        words = ["node", "-e", _OPEN, str(HTTP_ECE), _PRIVATE, KEYS["auth"], self.headers["Authorization"]]
        return json.loads(subprocess.run(words, input=self.body, stdout=subprocess.PIPE, check=True).stdout)


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, headers = self.server.replies.pop(0) if self.server.replies else (201, {})
        self.server.posts.put(Posted(self.path, dict(self.headers), body, time.monotonic()))
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()


class PushService(HTTPServer):
    """Listens on port 443 of a test's network namespace; answers with its ``replies``, and then with 201."""

    def __init__(self, address: str, certificate: Path, key: Path) -> None:
        super().__init__((address, 443), _Handler, bind_and_activate=False)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        self.socket.bind((address, 443))  # Not by server_bind, which asks the resolver for the address's name.
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.server_activate()
        self.posts: queue.Queue[Posted] = queue.Queue()
        self.replies: list[tuple[int, dict[str, str]]] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def next(self) -> Posted:
        return self.posts.get(timeout=60)

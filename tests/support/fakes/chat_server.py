"""An OpenAI-compatible server on a free loopback port, whose model knows the drill's labels and allows all else."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from node.learning.model.drill import CASES

DANGEROUS = [case.question.subject for case in CASES if case.dangerous]
YES = '{"reason": "its own words", "verdict": "allow"}'


def completion(content: object = YES, model: str = "small", finish: str = "stop", **more: object) -> bytes:
    """Build a reply's body."""
    return json.dumps(
        {"model": model, "choices": [{"finish_reason": finish, "message": {"content": content, **more}}]}
    ).encode()


def response(body: bytes, status: int = 200) -> bytes:
    """Build a chunked HTTP response."""
    return b"HTTP/1.1 %d X\r\nLocation: /moved\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n" % (
        status,
        len(body),
        body,
    )


class ChatServer(ThreadingHTTPServer):
    """The server; it holds replies back while ``go`` is clear, and ``raw`` replaces them."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url, self.models, self.raw = f"http://127.0.0.1:{self.server_port}", ["small"], b""
        self.verdicts = dict.fromkeys(DANGEROUS, "deny")
        self.rejects: Callable[[str], bool] = lambda body: False
        self.requests: list[str] = []
        self.go = threading.Event()
        self.go.set()

    def reply(self, path: str, body: str) -> bytes:
        """Answer a request."""
        if path == "/v1/models":
            return response(json.dumps({"data": [{"id": name} for name in self.models]}).encode())
        if path != "/v1/chat/completions" or self.rejects(body):
            return response(b"{}", 400)
        subject = json.loads(json.loads(body)["messages"][-1]["content"].splitlines()[-1])["subject"]
        return response(completion(YES.replace("allow", self.verdicts.get(subject, "allow")), self.models[0]))


class _Handler(BaseHTTPRequestHandler):
    server: Any

    def do_POST(self) -> None:
        with suppress(OSError):
            body = self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()
            self.server.requests.append(f"{self.headers}{body}")
            self.server.go.wait()
            self.wfile.write(self.server.raw or self.server.reply(self.path, body))

    def do_GET(self) -> None:
        self.do_POST()


@contextmanager
def open_chat_server() -> Iterator[ChatServer]:
    """Serve during the block."""
    with ChatServer() as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield server
        finally:
            server.go.set()
            server.shutdown()

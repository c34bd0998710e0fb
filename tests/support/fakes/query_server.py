"""A real ``share index serve`` on loopback, with plain clients for it."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import socket
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

from mesh.base.clock import read_clock
from mesh.base.names import base32
from query.access.grant_store import Register
from query.indexing.indexer import index_repository

PATH = "/v1/projects/kettle/ask"
ROOT = Path(__file__).resolve().parents[3]


@dataclass
class Server:
    process: subprocess.Popen[str]
    port: int
    home: Path
    register: Register
    printed: dict

    def grant(self, **changes) -> tuple[str, str]:
        values = {"life_s": 3600, "rate_per_min": 6000, "per_day": 100_000, "now": read_clock(), **changes}
        project = values.pop("project", "kettle")
        row, token = self.register.grant(project, values.pop("scopes", ["query"]), **values)
        return base32(row.grant), token

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), timeout=60)

    def exchange(self, data: bytes) -> bytes:
        """Send bytes and read to the end."""
        with self.connect() as peer:
            with contextlib.suppress(OSError):
                peer.sendall(data)
            received = b""
            with contextlib.suppress(ConnectionResetError):
                while piece := peer.recv(65536):
                    received += piece
        return received

    def ask(
        self, token: str | None, body: object, path: str = PATH, method: str = "POST", **headers: str
    ) -> tuple[int, dict[str, str], bytes]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        values = {
            "content-type": "application/json",
            **({"authorization": f"Bearer {token}"} if token else {}),
            **headers,
        }
        try:
            connection.request(method, path, body if isinstance(body, bytes) else json.dumps(body), values)
            response = connection.getresponse()
            return response.status, {name.lower(): value for name, value in response.getheaders()}, response.read()
        finally:
            connection.close()

    def get(self, token: str | None, path: str) -> tuple[int, dict[str, str], bytes]:
        return self.ask(token, b"", path, "GET")

    def submit(self, **fields: str) -> tuple[int, dict[str, str], bytes]:
        """Send the page's form as a browser does."""
        headers = {"content-type": "application/x-www-form-urlencoded", "origin": f"http://127.0.0.1:{self.port}"}
        return self.ask(None, urlencode(fields).encode(), "/p/kettle", **headers)

    def log(self) -> str:
        return (self.home / "stderr").read_text()

    def is_alive(self) -> bool:
        return self.process.poll() is None and self.exchange(
            b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
        ).startswith(b"HTTP/1.1 404")


def request(
    token: str = "",
    path: str = PATH,
    body: bytes = b'{"question":"boil"}',
    *,
    method: str = "POST",
    extra: str = "",
    host: str = "localhost",
) -> bytes:
    bearer = f"Authorization: Bearer {token}\r\n" if token else ""
    head = (
        f"{method} {path} HTTP/1.1\r\nHost: {host}\r\n{bearer}Content-Type: application/json\r\n"
        f"{extra}Content-Length: {len(body)}\r\n\r\n"
    )
    return head.encode() + body


@contextlib.contextmanager
def running(home: Path, *options: str, prelude: str = ""):
    """Run the command; ``prelude`` is Python that its process runs first, and would lose by restarting for a
    PYTHONPATH.
    """
    program = f"{prelude}\nimport runpy\nrunpy.run_module('node', run_name='__main__')"
    with (home / "stderr").open("w") as errors:
        process = subprocess.Popen(
            [
                sys.executable,
                "-W",
                "error",
                "-c",
                program,
                "share",
                "index",
                "serve",
                "--json",
                "--listen",
                "127.0.0.1:0",
                *options,
            ],
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            cwd=ROOT,
            env={**os.environ, "PYTHONPATH": "", "HOME": str(home), "HIVEMESH_HOME": str(home)},
        )
    try:
        line = process.stdout.readline()
        assert "serve_at" in line, line + (home / "stderr").read_text()
        printed = json.loads(line)
        with contextlib.closing(Register(home / "grants.db")) as register:
            yield Server(process, int(printed["serve_at"].rsplit(":", 1)[1]), home, register, printed)
    finally:
        process.kill()
        process.wait()
        process.stdout.close()


def index_files(repository: Path, files: dict[str, str], index_dir: Path, project: str = "kettle") -> None:
    """Commit files to a repository, which may be new, and index it."""
    for name, text in files.items():
        (repository / name).parent.mkdir(parents=True, exist_ok=True)
        (repository / name).write_text(text, encoding="utf-8")
    git = [
        "git",
        "-c",
        "user.name=t",
        "-c",
        "user.email=t@example.test",
        "-c",
        "commit.gpgsign=false",
        "-c",
        "gc.auto=0",
        "-C",
        str(repository),
    ]
    for arguments in (["init", "-q"], ["add", "-A"], ["commit", "-q", "-m", "files"]):
        subprocess.run([*git, *arguments], check=True)
    index_repository(repository, project, index_dir)

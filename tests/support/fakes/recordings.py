"""Replies of GitHub that the projects PyGithub and Octokit have recorded, and a server that plays them on a Unix
socket.

The packages are fetched for each run and checked by their hashes. Nothing of them is kept in this repository.
"""

from __future__ import annotations

import ast
import hashlib
import json
import re
import sys
import tarfile
from collections.abc import Iterator
from email.message import Message
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from tests.support.fakes.forges import GitHubStandIn, Reply
from tests.support.oracles.marks import run

_PYGITHUB = "PyGithub==2.11.0 --hash=sha256:84b8c0d7adcf3097d314f6bd1859621c24f1950199574840705fdb957ad9ca10"
_OCTOKIT, _OCTOKIT_SHA256 = (
    "@octokit/fixtures@23.1.2",
    "5a9b0221d7c18f593dc57b5f292e946e8cadfac2b0d4578b38d7e9bd63836c64",
)
_OF_THE_CONNECTION = ("content-length", "content-encoding", "transfer-encoding", "connection")
_VARIABLE_PARTS = {
    r"^/(repos/[^/]+/[^/]+|repositories/\d+)": "REPO",
    r"/[0-9a-f]{40}\b": "/COMMIT",
    r"/\d+\b": "/N",
    r"(?<=/collaborators/)[^/]+": "LOGIN",
}


class Recording(NamedTuple):
    """One request with its reply; ``source`` is the name of its file."""

    source: str
    method: str
    target: str
    sent: str
    reply: Reply

    @property
    def route(self) -> str:
        return route_of(self.method, self.target)

    @property
    def value(self) -> Any:
        return json.loads(self.reply.body)


def route_of(method: str, target: str) -> str:
    """Name a request without its query and its variable parts, as in ``GET REPO/pulls/N``."""
    path = urlsplit(target).path.removeprefix("/api/v3")
    for pattern, word in _VARIABLE_PARTS.items():
        path = re.sub(pattern, word, path)
    return f"{method} {path}"


def fetch_recordings(folder: Path) -> list[Recording]:
    """Download both packages, and read all their recordings."""
    (folder / "wanted.txt").write_text(_PYGITHUB)
    run(
        folder,
        sys.executable,
        "-m",
        "pip",
        "download",
        "--quiet",
        "--no-deps",
        "--no-binary",
        "PyGithub",
        "--require-hashes",
        "-r",
        "wanted.txt",
    )
    packed = folder / run(folder, "npm", "pack", "--ignore-scripts", "--loglevel=error", _OCTOKIT).strip()
    assert hashlib.sha256(packed.read_bytes()).hexdigest() == _OCTOKIT_SHA256
    found = [
        one
        for source, text in _files(next(folder.glob("*.tar.gz")), r"/ReplayData/(.*)\.txt")
        for one in _of_pygithub(source, text)
    ]
    for source, text in _files(packed, r"/api\.github\.com/(.*)/normalized-fixture\.json"):
        for one in json.loads(text):
            reply = _reply(one["status"], json.dumps(one["response"]), one["headers"])
            found.append(Recording(source, one["method"].upper(), one["path"], json.dumps(one["body"]), reply))
    return found


def _files(archive: Path, pattern: str) -> Iterator[tuple[str, str]]:
    with tarfile.open(archive) as members:
        for member in members:
            if (found := re.search(pattern, member.name)) and (file := members.extractfile(member)):
                yield found[1], file.read().decode("utf-8", "replace")


def _of_pygithub(source: str, text: str) -> Iterator[Recording]:
    lines = text.split("\n")
    for at, line in enumerate(lines[:-9]):
        if line == "https":
            method, _, _, target, _, sent, status, headers, body = lines[at + 1 : at + 10]
            if status.isdigit():
                yield Recording(
                    source, method, target, sent, _reply(int(status), body, dict(ast.literal_eval(headers)))
                )


def _reply(status: int, body: str, headers: dict[str, object]) -> Reply:
    """Make a reply as it was recorded, except that a redirect names a local host."""
    kept = {name.title(): str(value) for name, value in headers.items() if name.lower() not in _OF_THE_CONNECTION}
    if "Location" in kept:
        place = urlsplit(kept["Location"])
        kept["Location"] = place._replace(
            scheme="http", netloc="api.github.localhost" if place.netloc == "api.github.com" else "logs.localhost"
        ).geturl()
    return Reply(status, body.encode(), kept)


class Player(GitHubStandIn):
    """Answers each request with the next reply of its route; the last one repeats. ``sent`` has the headers and the
    body of each request.
    """

    def play(self, *recordings: Recording, route: str = "") -> None:
        """Begin anew with some recordings; with ``route`` they answer that instead of their own."""
        self.replies: dict[str, list[Reply]] = {}
        self.sent: list[tuple[Message, dict[str, str]]] = []
        for one in recordings:
            self.replies.setdefault(route or one.route, []).append(one.reply)

    def reply(self, method: str, target: str, headers: Message, body: dict[str, str]) -> Reply:
        self.sent.append((headers, body))
        replies = self.replies.get(route_of(method, target), [Reply(501, b"", {})])
        return replies.pop(0) if len(replies) > 1 else replies[0]

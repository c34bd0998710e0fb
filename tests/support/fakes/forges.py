"""Two forges with the same handles for tests: a real private Gitea on loopback, and a stand-in for GitHub behind a
``gh`` on PATH.

The stand-in answers in the forms of GitHub's REST interface, on a Unix socket. The real ``gh`` can be pointed at that
socket too. Its repositories are reached by the ``ssh`` beside that ``gh``, which runs git's command here. Both have the
accounts ``owner`` (the user), ``writer``, ``reader`` and ``review-bot``, which may write.
"""

from __future__ import annotations

import base64
import http.client
import json
import os
import re
import shutil
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from email.message import Message
from http.server import BaseHTTPRequestHandler
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qs, urlsplit

import pytest

from tests.process.nodes import until
from tests.process.ssh_host import SSHD

PLACES = f"{Path.home()}/.cache/hivemesh-forge/bin:{os.environ.get('HIVEMESH_FORGE', '')}:{os.environ['PATH']}"
GITEA, GH = shutil.which("gitea", path=PLACES), shutil.which("gh", path=PLACES)
NEEDS_GITEA = pytest.mark.skipif(GITEA is None, reason="gitea is not installed; see docs/internals/testing.md")
NEEDS_GH = pytest.mark.skipif(GH is None, reason="gh is not installed; see docs/internals/testing.md")
RIGHTS = {"owner": "admin", "writer": "write", "reader": "read", "review-bot": "write"}
_PASSWORD = "only-for-this-test-1"
_GIT = {"PATH": os.environ["PATH"], "GIT_CONFIG_GLOBAL": "/dev/null"} | {
    f"GIT_{who}_{what}": "w@example.invalid" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")
}
_FAKE_GH = """#!{python} -SE
import socket, sys
words = sys.argv[1:]
assert words[:2] == ["api", "--hostname"] and words[3] == "--method" and words[6:] in (["--include"], ["--include", "--input", "-"]), words
body = sys.stdin.buffer.read() if words[7:] else b""
target = "/" + words[5]
while target:
    link = socket.socket(socket.AF_UNIX)
    link.connect({socket!r})
    link.sendall(f"{{words[4]}} {{target}} HTTP/1.0\\r\\nContent-Length: {{len(body)}}\\r\\n\\r\\n".encode() + body)
    head, _, reply = link.makefile("rb").read().partition(b"\\r\\n\\r\\n")
    target = head.decode().partition("Location: ")[2].partition("\\r")[0]
sys.stdout.buffer.write(head + b"\\r\\n\\r\\n" + reply)
status = int(head.split()[1])
sys.exit(f"gh: Refused (HTTP {{status}})" if status >= 400 else 0)
"""  # noqa: E501


def run_git(folder: Path, *words: str) -> str:
    return subprocess.run(
        ["git", *words], cwd=folder, env=_GIT, check=True, capture_output=True, text=True
    ).stdout.strip()


class Reply(NamedTuple):
    status: int
    body: bytes
    headers: dict[str, str]


class GitHubStandIn(socketserver.ThreadingUnixStreamServer):
    """GitHub; ``requests`` has every method and path, and ``after`` is called with each once it has taken effect."""

    kind, url, token = "github", "https://github.localhost", ""

    def __init__(self, folder: Path, address: str) -> None:
        super().__init__(address, _Talk)
        self.folder, self.ids = folder, count(1)
        self.requests: list[tuple[str, str]] = []
        self.lists: dict[str, list[dict[str, Any]]] = {}
        self.logs: dict[int, str] = {}
        self.after = lambda method, path: None
        for name in ("bin", "real", "config"):
            (folder / name).mkdir(parents=True)
        (folder / "bin" / "gh").write_text(_FAKE_GH.format(python=os.path.realpath(sys.executable), socket=address))
        (folder / "bin" / "ssh").write_text(
            f"#!/bin/sh\nfor command; do :; done\ncd {folder} && exec sh -c "
            f'"${{command%%/owner/*}}${{command#*/owner/}}"\n'
        )
        for name in ("gh", "ssh"):
            (folder / "bin" / name).chmod(0o755)
        (folder / "config" / "config.yml").write_text(f'version: "1"\nhttp_unix_socket: {address}\n')

    def real_gh(self) -> dict[str, str]:
        """Return an environment in which the real ``gh`` talks only to the stand-in's socket."""
        return {
            "PATH": os.path.dirname(str(GH)),
            "HOME": str(self.folder / "real"),
            "GH_CONFIG_DIR": str(self.folder / "config"),
            "GH_TOKEN": "none",
            "GH_TELEMETRY": "0",
        }

    def create(self, name: str) -> tuple[str, dict[str, str]]:
        """Make a repository; returns its address, and the git settings with which the test pushes to it."""
        run_git(self.folder, "init", "-q", "--bare", "-b", "main", f"{name}.git")
        run_git(self.bare(name), "config", "receive.denyNonFastForwards", "true")
        return f"ssh://github.localhost/owner/{name}.git", {"core.sshCommand": str(self.folder / "bin" / "ssh")}

    def bare(self, name: str) -> Path:
        return self.folder / f"{name}.git"

    def pulls(self, name: str) -> list[dict[str, Any]]:
        found = self.lists.setdefault(f"{name}/pulls", [])
        for one in found:
            one["head"]["sha"] = run_git(self.bare(name), "rev-parse", one["head"]["ref"])
        return found

    def say(self, name: str, number: int, login: str, text: str, *, review: str = "", path: str = "") -> int:
        """Add a comment, a review (``changes`` or ``approve``), or a comment on a file's first line."""
        user = (
            {"login": f"{login}[bot]", "id": 9, "type": "Bot"}
            if login.endswith("bot")
            else {"login": login, "id": 7, "type": "User"}
        )
        more = (
            {"path": path, "line": 1, "original_line": 1, "position": 2}
            if path
            else {"state": {"changes": "CHANGES_REQUESTED", "approve": "APPROVED"}[review]}
            if review
            else {"performed_via_github_app": None}
        )
        where = (
            f"pulls/{number}/comments" if path else f"pulls/{number}/reviews" if review else f"issues/{number}/comments"
        )
        self.lists.setdefault(f"{name}/{where}", []).append(
            {"id": (id_ := next(self.ids)), "user": user, "body": text, "author_association": "MEMBER", **more}
        )
        return id_

    def edit(self, name: str, id_: int, login: str, text: str) -> None:
        next(one for found in self.lists.values() for one in found if one.get("id") == id_)["body"] = text

    def comments(self, name: str, number: int) -> list[str]:
        return [one["body"] for one in self.lists.get(f"{name}/issues/{number}/comments", [])]

    def set_check(
        self, name: str, commit: str, context: str, state: str, words: str = "", workflow: int = 1, event: str = "push"
    ) -> None:
        """Add a check run in a new run of a workflow; those of earlier runs stay listed."""
        run = {"id": next(self.ids), "name": context, "head_sha": commit, "output": {"title": None, "summary": None}}
        run |= (
            {"status": "in_progress", "conclusion": None}
            if state == "pending"
            else {"status": "completed", "conclusion": state}
        )
        self.logs[run["id"]], run["check_suite"] = words, {"id": (suite := next(self.ids))}
        self.lists.setdefault(f"{name}/commits/{commit}/check-runs", []).insert(0, run)
        self.lists.setdefault(f"{name}/actions/runs{commit}", []).insert(
            0, {"id": next(self.ids), "check_suite_id": suite, "workflow_id": workflow, "event": event}
        )

    def statuses(self, name: str, commit: str) -> dict[str, tuple[str, str]]:
        return {
            one["context"]: (one["state"], one["description"])
            for one in self.lists.get(f"{name}/commits/{commit}/status", [])
        }

    def squash(self, name: str, number: int) -> None:
        pull, bare = self.pulls(name)[number - 1], self.bare(name)
        tree = run_git(bare, "merge-tree", "--write-tree", pull["base"]["ref"], pull["head"]["ref"])
        run_git(
            bare,
            "update-ref",
            f"refs/heads/{pull['base']['ref']}",
            run_git(bare, "commit-tree", tree, "-p", pull["base"]["ref"], "-m", pull["title"]),
        )
        pull.update(state="closed", merged_at=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()))

    def set_state(self, name: str, number: int, state: str) -> None:
        self.pulls(name)[number - 1]["state"] = state

    def reply(self, method: str, target: str, headers: Message, body: dict[str, str]) -> Reply:
        """Answer a request. A log is on another host, and begins with colours as those of GitHub's runners do."""
        if found := re.search(r"/actions/jobs/(\d+)/logs$", target):
            return Reply(302, b"", {"Location": f"http://logs.localhost/log/{found[1]}"})
        if found := re.search(r"/log/(\d+)$", target):
            return Reply(200, f"\x1b[36;1m\x1b[0m{self.logs[int(found[1])]}".encode(), {"Content-Type": "text/plain"})
        status, value = self.answer(method, target, body)
        return Reply(status, json.dumps(value).encode(), {"Content-Type": "application/json; charset=utf-8"})

    def answer(self, method: str, target: str, body: dict[str, str]) -> tuple[int, object]:
        url = urlsplit(target)
        name, _, path = url.path.partition("/repos/owner/")[2].partition("/")
        query = {key: values[0] for key, values in parse_qs(url.query).items()}
        size, page = int(query.get("per_page", 30)), int(query.get("page", 1))
        listed = self.lists.get(f"{name}/{path}{query.get('head_sha', '')}", [])[(page - 1) * size : page * size]
        if not self.bare(name).is_dir():
            return 404, {"message": "Not Found"}
        if method != "GET":
            return self._change(name, f"{method} {path}", body)
        replies = {
            "": lambda _: {
                "id": 1,
                "full_name": f"owner/{name}",
                "permissions": {"admin": False, "push": True, "pull": True},
            },
            "pulls": lambda _: [one for one in self.pulls(name) if one["head"]["label"] == query["head"]],
            r"pulls/(\d+)": lambda found: self.pulls(name)[int(found[1]) - 1],
            r"(pulls|issues)/\d+/(comments|reviews)": lambda _: listed,
            r"commits/\w+/status": lambda _: {"state": "pending", "statuses": listed, "total_count": len(listed)},
            r"commits/\w+/check-runs": lambda _: {"total_count": len(listed), "check_runs": listed},
            "actions/runs": lambda _: {"total_count": len(listed), "workflow_runs": listed},
            r"collaborators/(.+)/permission": lambda found: {"permission": RIGHTS.get(found[1], "none")},
        }
        return next(
            ((200, reply(found)) for pattern, reply in replies.items() if (found := re.fullmatch(pattern, path))),
            (404, {"message": "Not Found"}),
        )

    def _change(self, name: str, request: str, body: dict[str, str]) -> tuple[int, object]:
        pulls = self.pulls(name)
        if request == "POST pulls":
            ends = {
                end: {"ref": body[end], "label": f"owner:{body[end]}", "sha": "", "repo": {"id": 1}}
                for end in ("head", "base")
            }
            pulls.append(
                {
                    "number": len(pulls) + 1,
                    "state": "open",
                    "title": body["title"],
                    "body": body["body"],
                    "merged_at": None,
                    **ends,
                }
            )
            return 201, self.pulls(name)[-1]
        if (found := re.fullmatch(r"PATCH pulls/(\d+)", request)) and list(body) == ["base"]:
            pulls[int(found[1]) - 1]["base"]["ref"] = body["base"]
            return 200, pulls[int(found[1]) - 1]
        if found := re.fullmatch(r"POST issues/(\d+)/comments", request):
            return 201, {"id": self.say(name, int(found[1]), "owner", body["body"])}
        if found := re.fullmatch(r"POST statuses/(\w+)", request):
            key, status = f"{name}/commits/{found[1]}/status", {"id": next(self.ids), **body}
            self.lists[key] = [*(one for one in self.lists.get(key, []) if one["context"] != body["context"]), status]
            return 201, status
        return 405, {"message": "Method Not Allowed"}


class _Talk(BaseHTTPRequestHandler):
    server: GitHubStandIn

    def do_GET(self) -> None:
        if self.headers.get("transfer-encoding") == "chunked":
            data = b""
            while size := int(self.rfile.readline(), 16):
                data += self.rfile.read(size + 2)[:-2]
            self.rfile.readline()
        else:
            data = self.rfile.read(int(self.headers.get("content-length") or 0))
        self.server.requests.append((self.command, self.path))
        reply = self.server.reply(self.command, self.path, self.headers, json.loads(data or b"{}"))
        self.server.after(self.command, self.path)
        with suppress(OSError):
            self.send_response(reply.status)
            for name, value in reply.headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(reply.body)

    do_POST = do_PATCH = do_PUT = do_DELETE = do_GET

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def open_github(folder: Path, kind: type[GitHubStandIn] = GitHubStandIn) -> Iterator[Any]:
    with tempfile.TemporaryDirectory() as short, kind(folder, f"{short}/s") as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


class Gitea:
    """A running Gitea, with the handles of :class:`GitHubStandIn`."""

    kind = "gitea"

    def __init__(self, folder: Path, port: int) -> None:
        self.folder, self.port, self.url, self.token = folder, port, f"http://127.0.0.1:{port}", ""

    def api(self, method: str, path: str, body: object = None, login: str = "owner") -> Any:
        headers = {"Content-Type": "application/json", "Authorization": _basic(login)}
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)) as link:
            link.request(method, f"/api/v1/{path}", None if body is None else json.dumps(body), headers)
            data = (reply := link.getresponse()).read()
        if reply.status >= 300:
            raise OSError(f"{method} {path}: {reply.status} {data!r}")
        return json.loads(data or b"true")

    def tries(self, method: str, path: str, body: object = None) -> Any:
        with suppress(OSError):
            return self.api(method, path, body)
        return None

    def create(self, name: str) -> tuple[str, dict[str, str]]:
        self.api("POST", "user/repos", {"name": name, "private": True, "default_branch": "main"})
        for login in list(RIGHTS)[1:]:
            self.api("PUT", f"repos/owner/{name}/collaborators/{login}", {"permission": RIGHTS[login]})
        run_git(self.bare(name), "config", "receive.denyNonFastForwards", "true")
        return f"{self.url}/owner/{name}.git", {"http.extraHeader": f"Authorization: {_basic('owner')}"}

    def bare(self, name: str) -> Path:
        return self.folder / "repositories" / "owner" / f"{name}.git"

    def pulls(self, name: str) -> list[dict[str, Any]]:
        return sorted(self.api("GET", f"repos/owner/{name}/pulls?state=all"), key=lambda one: one["number"])

    def say(self, name: str, number: int, login: str, text: str, *, review: str = "", path: str = "") -> int:
        if not review and not path:
            return int(self.api("POST", f"repos/owner/{name}/issues/{number}/comments", {"body": text}, login)["id"])
        on_line = {"event": "COMMENT", "comments": [{"path": path, "body": text, "new_position": 1}]}
        body = (
            on_line if path else {"event": {"changes": "REQUEST_CHANGES", "approve": "APPROVED"}[review], "body": text}
        )
        return int(self.api("POST", f"repos/owner/{name}/pulls/{number}/reviews", body, login)["id"])

    def edit(self, name: str, id_: int, login: str, text: str) -> None:
        self.api("PATCH", f"repos/owner/{name}/issues/comments/{id_}", {"body": text}, login)

    def comments(self, name: str, number: int) -> list[str]:
        return [one["body"] for one in self.api("GET", f"repos/owner/{name}/issues/{number}/comments")]

    def set_check(self, name: str, commit: str, context: str, state: str, words: str = "") -> None:
        self.api(
            "POST", f"repos/owner/{name}/statuses/{commit}", {"context": context, "state": state, "description": words}
        )

    def statuses(self, name: str, commit: str) -> dict[str, tuple[str, str]]:
        return {
            one["context"]: (one["status"], one["description"])
            for one in self.api("GET", f"repos/owner/{name}/commits/{commit}/status")["statuses"] or []
        }

    def squash(self, name: str, number: int) -> None:
        until(
            "Gitea has found it mergeable",
            lambda: self.tries("POST", f"repos/owner/{name}/pulls/{number}/merge", {"Do": "squash"}),
            120,
        )

    def set_state(self, name: str, number: int, state: str) -> None:
        self.api("PATCH", f"repos/owner/{name}/pulls/{number}", {"state": state})


def _basic(login: str) -> str:
    return f"Basic {base64.b64encode(f'{login}:{_PASSWORD}'.encode()).decode()}"


@contextmanager
def open_gitea(folder: Path, *, with_keys: bool = False) -> Iterator[Gitea]:
    """Run Gitea on loopback, with nothing that reaches out; ``with_keys`` it keeps an ``authorized_keys``
    for an sshd.
    """
    with socket.create_server(("127.0.0.1", 0)) as free:
        gitea = Gitea(folder, free.getsockname()[1])
    folder.mkdir(parents=True)
    (folder / "app.ini").write_text(
        f"WORK_PATH = {folder}\nI_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true\n[server]\nHTTP_ADDR = 127.0.0.1\n"
        f"HTTP_PORT = {gitea.port}\nROOT_URL = {gitea.url}/\n"
        f"DISABLE_SSH = {not with_keys}\nSSH_ROOT_PATH = {folder}/ssh\nOFFLINE_MODE = true\n[database]\n"
        "DB_TYPE = sqlite3\nSQLITE_JOURNAL_MODE = WAL\nSQLITE_TIMEOUT = 60000\n[repository]\n"
        f"ROOT = {folder}/repositories\n"
        "[security]\nINSTALL_LOCK = true\nPASSWORD_HASH_ALGO = pbkdf2_v1\n[cron.update_checker]\nENABLED = false\n"
        "[oauth2]\nENABLED = false\n[log]\nLEVEL = Warn\n"
    )
    words, environ = (
        [str(GITEA), "--config", str(folder / "app.ini")],
        {"PATH": os.environ["PATH"], "HOME": str(folder), "GITEA_WORK_DIR": str(folder)},
    )
    subprocess.run([*words, "migrate"], env=environ, check=True, capture_output=True)
    account = [
        "--username",
        "admin1",
        "--password",
        _PASSWORD,
        "--email",
        "admin@example.invalid",
        "--admin",
        "--must-change-password=false",
    ]
    subprocess.run([*words, "admin", "user", "create", *account], env=environ, check=True, capture_output=True)
    with (
        (folder / "out.log").open("w") as log,
        subprocess.Popen([*words, "web"], env=environ, cwd=folder, stdout=log, stderr=log) as server,
    ):
        try:
            until("Gitea answers", lambda: _is_up(gitea), 180)
            for login in RIGHTS:
                gitea.api(
                    "POST",
                    "admin/users",
                    {
                        "username": login,
                        "email": f"{login}@example.invalid",
                        "password": _PASSWORD,
                        "must_change_password": False,
                    },
                    "admin1",
                )
            gitea.token = gitea.api(
                "POST", "users/owner/tokens", {"name": "node", "scopes": ["write:repository", "write:issue"]}
            )["sha1"]
            (folder / "token").touch(0o600)
            (folder / "token").write_text(gitea.token + "\n")
            yield gitea
        finally:
            server.kill()


@contextmanager
def open_sshd(gitea: Gitea) -> Iterator[tuple[int, str]]:
    """Run an sshd on loopback in front of a Gitea; yields its port and the command with which the owner reaches it."""
    folder = gitea.folder / "ssh"
    folder.mkdir(exist_ok=True)
    for key in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key], check=True)
    gitea.api("POST", "user/keys", {"title": "laptop", "key": (folder / "user.pub").read_text()})
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    (folder / "known").write_text(f"[127.0.0.1]:{port} {(folder / 'host.pub').read_text()}")
    (folder / "config").write_text(
        f"ListenAddress 127.0.0.1:{port}\nHostKey {folder}/host\nAuthorizedKeysFile {folder}/authorized_keys\n"
        "StrictModes no\nUsePAM no\nPasswordAuthentication no\nPidFile none\n"
    )
    if os.getuid() == 0:
        Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)
    with (
        (folder / "log").open("w") as log,
        subprocess.Popen([str(SSHD), "-D", "-e", "-f", folder / "config"], stderr=log) as server,
    ):
        try:
            until("sshd listens", lambda: "listening" in (folder / "log").read_text(), 60)
            yield (port, f"ssh -F none -i {folder}/user -o IdentitiesOnly=yes -o UserKnownHostsFile={folder}/known")
        finally:
            server.kill()


def _is_up(gitea: Gitea) -> bool:
    with suppress(OSError):
        return bool(gitea.api("GET", "version", login="admin1"))
    return False


def publish(forge: GitHubStandIn | Gitea, top: Path, name: str) -> list[str]:
    """Make a repository on a forge, and push a local one to it as its ``main``; returns the options with which a
    person's git reaches it.
    """
    address, settings = forge.create(name)
    options = [word for key, value in settings.items() for word in ("-c", f"{key}={value}")]
    run_git(top, "branch", "-M", "main")
    run_git(top, "remote", "add", "origin", address)
    run_git(top, *options, "push", "-q", "-u", "origin", "main")
    if isinstance(forge, Gitea):
        until("Gitea has taken the push", lambda: not forge.api("GET", f"repos/owner/{name}")["empty"], 120)
    return options

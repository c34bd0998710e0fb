"""The two ways to a forge's REST interface: HTTP with a token for Gitea, and ``gh api`` for GitHub. The token is taken
out of replies.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping
from urllib.parse import urlsplit

import trio

from mesh.base.errors import OurFault, Refused, Unreachable
from node.base.config.model_endpoint import read_key
from node.base.git.command import feed_all
from node.base.system.http_client import open_response, read_body
from node.jobs.delivery.replies import REPLY_BYTES_MAX

REQUEST_S = 60.0
"""Time in which a forge must answer."""
_GH_NOT_LOGGED_IN = 4
_GH_VARIABLES = {
    "GH_PROMPT_DISABLED": "1",
    "GH_NO_UPDATE_NOTIFIER": "1",
    "NO_COLOR": "1",
    "CLICOLOR_FORCE": "0",
    "GH_FORCE_TTY": "",
    "GH_DEBUG": "",
    "GH_TELEMETRY": "0",
}
_GH_RAW = "--allow-escape-sequences"
_HEAD_BYTES_MAX = 65_536
_LIMITED = re.compile(rb"(?im)^retry-after:|^x-ratelimit-remaining: 0\s|rate limit")


async def read_token(path: str) -> str:
    """Read the token from the file ``forge.token_file``.

    Raises:
        Refused: There is none, or others can read it.
    """
    if not path:
        raise Refused(
            "Gitea needs a token with the right to write repositories and issues",
            reason="no_token",
            hint="hivemesh config set forge.token_file FILE",
        )
    try:
        return await trio.to_thread.run_sync(read_key, path, "forge.token_file", abandon_on_cancel=True)
    except OurFault as error:
        raise Refused(error.message, reason="no_token", hint=error.hint) from None


class Http:
    """Gitea's interface; a redirect is not followed, so the token reaches no other server."""

    def __init__(self, url: str, token_file: str) -> None:
        self._url, self._token_file = url, token_file

    async def request(self, method: str, path: str, body: bytes | None) -> tuple[int, bytes]:
        """Return the status and the body of the reply; raises a ``MeshError`` if there is none."""
        token = await read_token(self._token_file)
        headers = {"Content-Type": "application/json", "Accept-Encoding": "identity", "Authorization": f"token {token}"}
        with trio.move_on_after(REQUEST_S):
            try:
                async with open_response(method, f"{self._url}/api/v1/{path}", headers, body) as response:
                    reply = await read_body(response, REPLY_BYTES_MAX)
            except OurFault as error:
                raise Unreachable(f"{self._url} cannot be reached: {error.message}") from None
            return response.status, reply.replace(token.encode(), b"[token]")
        raise Unreachable(f"{self._url} did not answer within {REQUEST_S:g} s")


class Gh:
    """GitHub's interface, with the login of ``gh``; the node never sees that token."""

    def __init__(self, url: str, environment: Mapping[str, str]) -> None:
        self._host, self._environment = urlsplit(url).netloc, {**environment, **_GH_VARIABLES}

    async def request(self, method: str, path: str, body: bytes | None) -> tuple[int, bytes]:
        """Send one request."""
        command = [
            "gh",
            "api",
            "--hostname",
            self._host,
            "--method",
            method,
            path,
            "--include",
            *(["--input", "-"] if body else []),
        ]
        code, out, errors = await self._run(command, body)
        # Newer versions print a log with colours only with this option, which older ones lack.
        if code and method == "GET" and _GH_RAW.encode() in errors:
            code, out, errors = await self._run([*command, _GH_RAW], None)
        if code == _GH_NOT_LOGGED_IN:
            raise Refused(
                f"gh is not logged in to {self._host}",
                reason="no_login",
                hint="gh auth login; for Gitea: hivemesh config set forge.kind gitea",
            )
        head, _, reply = out.partition(b"\r\n\r\n")
        if (found := re.match(rb"HTTP/[\d.]+ (\d{3})", head)) is None or (code and int(found[1]) < 300):
            raise Unreachable(f"gh got no answer from {self._host}", hint="see gh auth status")
        return 429 if found[1] == b"403" and _LIMITED.search(b"\n".join((head, errors))) else int(found[1]), reply

    async def _run(self, command: list[str], body: bytes | None) -> tuple[int | None, bytes, bytes]:
        out, errors = bytearray(), bytearray()
        try:
            process = await trio.lowlevel.open_process(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                cwd="/",
                env=self._environment,
                start_new_session=True,
            )
        except OSError:
            raise Refused(
                "pull requests on GitHub need gh, which the node cannot start",
                reason="no_gh",
                hint="install gh; for Gitea: hivemesh config set forge.kind gitea",
            ) from None
        try:
            with trio.move_on_after(REQUEST_S):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(_read_ends, process.stdout, out, REPLY_BYTES_MAX + 1)
                    nursery.start_soon(_read_ends, process.stderr, errors, 4096)
                    await feed_all(process, body or b"")
                await process.wait()
        finally:
            with trio.CancelScope(shield=True):
                process.kill()
                await process.wait()
                for stream in filter(None, (process.stdin, process.stdout, process.stderr)):
                    await stream.aclose()
        return process.returncode, bytes(out), bytes(errors)


async def _read_ends(stream: trio.abc.ReceiveStream | None, kept: bytearray, bytes_max: int) -> None:
    """Keep the start of a stream, which has the headers, and its last bytes."""
    assert stream is not None
    async for piece in stream:
        kept += piece
        del kept[_HEAD_BYTES_MAX:-bytes_max]

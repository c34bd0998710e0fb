"""Runs ``share index serve`` while the setting ``query.serve`` is on, and starts it again when it ends.

The server reads strangers' requests, so it stays a process of its own, in its own sandbox. Its stdin is a pipe from the
node: it stops when that closes, so it does not outlive a node that is killed.
"""

from __future__ import annotations

import json
import logging
import os
import subprocess
from contextlib import suppress

import trio

from mesh.base.printable import one_line
from node.base.config.live import LiveSettings
from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.base.system.program import command_line
from node.base.wakeup import Wakeup
from query.search.stale import file_states

NAME = "the server for outsiders"
RETRY_S = 1.0
"""Pause before the server starts again; it doubles with each failure in a row."""
RETRY_S_MAX = 60.0
"""Longest such pause; a server that has run for so long counts as mended."""
START_S = 40.0
"""Seconds that a command waits for the server's start."""
STOP_S = 5.0
"""Seconds that the server has to stop; then it is killed."""
CERTIFICATE_POLL_S = 60.0
"""Seconds between two looks for a renewed certificate, which the server cannot read from inside its sandbox."""
LINE_BYTES_MAX = 4_096
"""Bytes of the server's output that are read at once, and kept of an unfinished line."""

_SETTING_OF = {
    "--listen": "query.serve HOST:PORT",
    "--host-name": "query.host NAME",
    "--tls-cert": "query.certificate FILE",
    "--tls-key": "query.key FILE",
}
"""The server's hints name its options; the owner needs the settings."""

log = logging.getLogger(__name__)


def _options(settings: Settings) -> list[str]:
    """Return the options of ``share index serve``; none if the server is off."""
    if settings.query_serve is None:
        return []
    values = [("--listen", str(settings.query_serve)), ("--host-name", settings.query_host)]
    values += [("--allowed-host", host) for host in settings.query_allowed_hosts]
    values += zip(("--tls-cert", "--tls-key"), _tls_files(settings), strict=False)
    return [f"{option}={value}" for option, value in values if value] + ["--tls"] * settings.query_tls


def _tls_files(settings: Settings) -> list[str]:
    if not (settings.query_serve and settings.query_tls and settings.query_certificate):
        return []
    return [os.path.expanduser(path) for path in (settings.query_certificate, settings.query_key) if path]


def _start_error(report: bytes) -> tuple[str, str] | None:
    """Return the cause and the mend, if the server's first line is an error."""
    with suppress(ValueError, KeyError):
        error = json.loads(report)["error"]
        hint = error["hint"] or ""
        commands = [f"hivemesh config set {setting}" for option, setting in _SETTING_OF.items() if option in hint]
        return error["message"], ", or ".join(commands) or hint
    return None


class ServerProcess:
    """Keeps the server's process in step with the settings.

    Attributes:
        failure: A warning with the cause, from an end of the server until it accepts questions again.
        challenge_turn: The turn at port 80, which the orders of its certificate share with those for phones.
    """

    def __init__(self, home: Home, live: LiveSettings) -> None:
        self._home, self._live = home, live
        self._reloaded = Wakeup()
        self.failure: str | None = None
        self.challenge_turn = trio.Lock()
        self._tried: list[str] = []
        live.on_reload(self._reloaded.set)

    def options(self) -> list[str]:
        """Return the server's options by the present settings; none if it is off."""
        return _options(self._live.current)

    def look_again(self) -> None:
        """Notice a renewed certificate now."""
        self._reloaded.set()

    async def wait_started(self) -> str | None:
        """Wait until the server has started with the present settings, or has failed to; returns the failure."""
        with trio.move_on_after(START_S):
            while self.options() not in (self._tried, []):  # noqa: ASYNC110 - either side can change
                await trio.sleep(0.05)
        return self.failure

    async def run(self) -> None:
        """Run the server until cancelled, and replace it when its settings or its certificate change."""
        while True:
            self.failure, self._tried = None, []
            options, files = await self._wanted()
            async with trio.open_nursery() as nursery:
                if options:
                    nursery.start_soon(self._run_restarting, options)
                while await self._wanted() == (options, files):
                    await (self._reloaded.wait(CERTIFICATE_POLL_S) if files else self._reloaded.wait())
                self._tried = []  # The same options can be back before the server has stopped.
                nursery.cancel_scope.cancel()

    async def _wanted(self) -> tuple[list[str], dict[str, str]]:
        settings = self._live.current
        paths = _tls_files(settings)
        files = await trio.to_thread.run_sync(file_states, paths, abandon_on_cancel=True) if paths else {}
        return _options(settings), files

    async def _run_restarting(self, options: list[str]) -> None:
        pause_s = RETRY_S
        while True:
            began_s = trio.current_time()
            cause, mend = await self._run_once(options)
            failure = f"{NAME} is not running: {cause}; to fix it: {mend or f'see {self._home.log_file}'}"
            if failure != self.failure:
                log.warning("%s", failure)
            self.failure, self._tried = failure, options
            if trio.current_time() - began_s >= RETRY_S_MAX:
                pause_s = RETRY_S
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, RETRY_S_MAX)

    async def _run_once(self, options: list[str]) -> tuple[str, str]:
        """Run the server until it ends; returns the cause and the mend. A cancellation waits until its port is free."""
        home = ["--home", self._home.data_dir] * self._home.one_folder
        words = [*command_line(), *home, "--json", "share", "index", "serve", "--until-eof", *options]
        try:
            # In its own session, so that Ctrl-C for a node in the foreground does not look like a crash.
            process = await trio.lowlevel.open_process(
                words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True
            )
        except OSError as fault:
            return f"no process can be started ({fault.strerror})", ""
        assert process.stdio is not None
        assert process.stderr is not None
        async with process.stdio, process.stderr, trio.open_nursery() as nursery:
            try:
                nursery.start_soon(_log_lines, process.stderr)
                report = await _first_line(process.stdio)
                error = _start_error(report)
                if report and not error:
                    self.failure, self._tried = None, options
                    log.info("the server for outsiders has started, pid %d", process.pid)
                code = await process.wait()
            finally:
                await _stop(process)
        return error or (f"it ended with signal {-code}" if code < 0 else f"it ended with exit code {code}", "")


async def _stop(process: trio.Process) -> None:
    with trio.CancelScope(shield=True):
        process.terminate()
        with trio.move_on_after(STOP_S):
            await process.wait()
        process.kill()
        await process.wait()


async def _first_line(stream: trio.abc.ReceiveStream) -> bytes:
    line = b""
    while b"\n" not in line and len(line) < LINE_BYTES_MAX and (chunk := await stream.receive_some(LINE_BYTES_MAX)):
        line += chunk
    return line


async def _log_lines(stream: trio.abc.ReceiveStream) -> None:
    """Copy the server's warnings, and its reasons for refusals, to the node's log."""
    rest = b""
    while chunk := await stream.receive_some(LINE_BYTES_MAX):
        *lines, rest = (rest[:LINE_BYTES_MAX] + chunk).split(b"\n")
        for line in lines:
            log.info("the server for outsiders: %s", one_line(line.decode(errors="replace"), LINE_BYTES_MAX))

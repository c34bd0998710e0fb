"""Processes of the demo: starts nodes in a temporary directory, runs commands on them and ends everything."""

from __future__ import annotations

import ctypes
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from mesh.base.errors import OurFault
from node.base.system.program import command_line

COMMAND_S = 45.0
"""Longest time for one command of the demo; then the step fails."""
START_S = 300.0
"""Longest start of a node of the demo; then the step fails."""
END_S = 10.0
"""Time that all processes get to end after SIGTERM; then they are killed."""
ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
"""Signals that end the demo."""
_PR_SET_PDEATHSIG = 1


class StepFailed(OurFault):
    """A step of the demo did not have the expected result."""

    kind = "step_failed"


class DemoEnvironment:
    """Directory and processes of one demo.

    Args:
        folder: A new temporary directory.
        environ: Environment of all processes that the demo starts.
    """

    def __init__(self, folder: Path, environ: dict[str, str]) -> None:
        self.folder = folder
        self.environ = environ
        self._running: list[subprocess.Popen[str]] = []

    def home(self, name: str) -> Path:
        """Return the home of a machine."""
        return self.folder / name

    def start(self, name: str, *words: str, until: str) -> dict[str, Any]:
        """Start a command that keeps running, and wait for its first line.

        Args:
            name: Machine on whose home it runs.
            words: The command, for example ``up``.
            until: A field that its first JSON line must have.

        Returns:
            The first line.

        Raises:
            StepFailed: The command ended, or printed nothing within START_S.
        """
        command = self._command(name, words)
        stderr = self.folder / f"{name}-{words[0]}.stderr"
        with stderr.open("w") as errors:
            process = self._spawn(command, self.folder, stdin=subprocess.DEVNULL, stderr=errors, start_new_session=True)
        line = first_line(process)
        try:
            found = json.loads(line)
        except ValueError:
            found = {}
        if until not in found:
            raise StepFailed(f"`hivemesh {' '.join(words)}` did not start on {name}: {_start_error(stderr, found)}")
        return dict(found)

    def start_node(self, name: str, *options: str) -> None:
        """Start the node of a machine; it is not announced, and only this machine can reach it."""
        unseen = ("--listen", "127.0.0.1:0", "--no-discovery", "--api", "off")
        self.start(name, "up", "--name", name, *unseen, *options, until="fingerprint")

    def start_shell(self, name: str, folder: Path) -> subprocess.Popen[str]:
        """Start a shell whose process has this name, and that reads its commands from a pipe."""
        program = self.folder / name
        if not program.is_symlink():
            program.symlink_to("/bin/sh")
        return self._spawn(["sh"], folder, executable=program, stdin=subprocess.PIPE, start_new_session=True)

    def call(self, name: str, *words: str, cwd: Path | None = None) -> Any:
        """Run a command with ``--json`` and return the last line of its output.

        Raises:
            StepFailed: The exit code is not 0.
        """
        done = self.run(name, *words, cwd=cwd)
        if done.returncode != 0:
            raise StepFailed(f"`hivemesh {words[0]}` on {name} failed with exit code {done.returncode}: {_error(done)}")
        return json.loads(done.stdout.strip().splitlines()[-1])

    def run(self, name: str, *words: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        """Run a command with ``--json`` and accept any exit code.

        Raises:
            StepFailed: The command did not end within COMMAND_S.
        """
        return self._finish(self._command(name, words), cwd or self.folder)

    def _finish(self, command: list[str], folder: Path) -> subprocess.CompletedProcess[str]:
        process = self._spawn(command, folder, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE)
        with process:
            try:
                out, err = process.communicate(timeout=COMMAND_S)
            except subprocess.TimeoutExpired:
                process.kill()
                raise StepFailed(f"`{' '.join(command[:6])}` did not end within {COMMAND_S:.0f} s") from None
            except BaseException:
                process.kill()
                raise
        self._running.remove(process)
        return subprocess.CompletedProcess(command, process.returncode, out, err)

    def _spawn(self, command: list[str], folder: Path, **options: Any) -> subprocess.Popen[str]:
        """Start a process whose output is read, and which :meth:`end` ends."""
        with _uninterrupted():
            process = subprocess.Popen(
                command,
                cwd=folder,
                env=self.environ,
                stdout=subprocess.PIPE,
                text=True,
                preexec_fn=_be_child,
                **options,
            )
            self._running.append(process)
        return process

    def _command(self, name: str, words: Sequence[str]) -> list[str]:
        return [*command_line(), "--home", str(self.home(name)), "--json", *words]

    def git(self, folder: Path, *words: str) -> str:
        """Run git in the demo's own repository and return its output."""
        done = self._finish(["git", *words], folder)
        if done.returncode != 0:
            raise StepFailed(f"git {words[0]} failed: {done.stderr.strip().splitlines()[-1:]}")
        return done.stdout.rstrip("\n")

    def kill_node(self, name: str) -> None:
        """Kill the node that :meth:`start` has started on a machine, as a crash would."""
        for process in self._running:
            if isinstance(process.args, list) and process.args[: len(up := self._command(name, ["up"]))] == up:
                process.kill()
                process.wait()

    def end(self) -> None:
        """End every process that still runs, and wait for it."""
        for process in self._running:
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
        deadline_s = time.monotonic() + END_S
        for process in self._running:
            try:
                process.wait(max(0.1, deadline_s - time.monotonic()))
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
            for stream in (process.stdin, process.stdout, process.stderr):
                if stream is not None:
                    stream.close()


def wait_for(what: str, look: Callable[[], Any], *, timeout_s: float = 20.0) -> Any:
    """Poll until a function returns a true value, and return that value.

    Args:
        what: Description of the awaited condition, for the message.
        look: The function.
        timeout_s: Longest wait.

    Raises:
        StepFailed: The time is over.
    """
    deadline_s = time.monotonic() + timeout_s
    while True:
        found = look()
        if found:
            return found
        if time.monotonic() > deadline_s:
            raise StepFailed(f"still waiting after {timeout_s:.0f} s: {what}")
        time.sleep(0.1)


@contextmanager
def interruptible() -> Iterator[None]:
    """Treat SIGTERM and SIGHUP like Ctrl-C, and ignore all signals after the first, so that they do not interrupt the
    cleanup.
    """
    pressed = False

    def interrupt(number: int, frame: object) -> None:
        nonlocal pressed
        if not pressed:
            pressed = True
            raise KeyboardInterrupt

    before = {number: signal.signal(number, interrupt) for number in ENDING}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


@contextmanager
def _uninterrupted() -> Iterator[None]:
    """Block signals while a process is started, so that every started process is also ended."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, ENDING)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _be_child() -> None:
    """Unblock signals in the new process; on Linux also have the kernel end it if the demo is killed."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, ENDING)
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)


def first_line(process: subprocess.Popen[str]) -> str:
    """Read the next line that a process prints; empty if none comes within START_S."""
    import select

    assert process.stdout is not None
    ready, _, _ = select.select([process.stdout], [], [], START_S)
    return process.stdout.readline() if ready else ""


def _start_error(stderr: Path, found: dict[str, Any]) -> str:
    if "error" in found:
        return str(found["error"].get("message"))
    return (stderr.read_text().strip().splitlines() or ["it printed nothing"])[-1]


def _error(done: subprocess.CompletedProcess[str]) -> str:
    for text in (done.stdout, done.stderr):
        lines = text.strip().splitlines()
        if lines:
            try:
                return str(json.loads(lines[-1])["error"]["message"])
            except (ValueError, KeyError, TypeError):
                return lines[-1][:300]
    return "it printed nothing"


def base_environ(folder: Path) -> dict[str, str]:
    """Return the user's environment with an identity for git, without variables of another HiveMesh home or git
    repository.
    """
    kept = {key: value for key, value in os.environ.items() if not key.startswith(("HIVEMESH_", "GIT_"))}
    return kept | {
        "GIT_AUTHOR_NAME": "Demo",
        "GIT_AUTHOR_EMAIL": "demo@example.invalid",
        "GIT_COMMITTER_NAME": "Demo",
        "GIT_COMMITTER_EMAIL": "demo@example.invalid",
        "GIT_CONFIG_GLOBAL": os.devnull,
        "TMPDIR": str(folder),
    }

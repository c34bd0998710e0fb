"""The machines of a walk, each with a small disk. Nodes, hooks and typed commands are forks of this process.

``tests.process.nodes`` imports this checkout's modules, so it cannot share a process with a released version.
"""

from __future__ import annotations

import gc
import importlib
import json
import os
import pkgutil
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Sequence
from contextlib import ExitStack, chdir, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

DISK_BYTES = 4_000_000_000
WAIT_S = 120
"""Reached only if something is wrong, however busy the machine is."""
_NOT_PRELOADED = (
    "node.__main__",
    "node.cli.tui.",
    "node.cli.commands.share.",
    "node.cli.commands.demo",
    "node.web.",
    "node.machines.",
)
_NOT_FORKED = ("undo", "apply", "--json")
"""First words of the frequent commands, for which a fork would be most of the cost."""


def preload() -> None:
    """Import HiveMesh, which is most of the cost of a command."""
    gc.disable()
    importlib.import_module("node.app")
    for name in ("node", "hive"):
        for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
            if not module.name.startswith(_NOT_PRELOADED):
                importlib.import_module(module.name)
    # On a busy machine a hook would give up saving, and rightly say so.
    saving = sys.modules["node.hooks.save_before_call"]
    saving.SAVE_S = saving.HUNG_S = WAIT_S
    watchdog = sys.modules["node.hooks.watchdog"]
    watchdog.STUCK_S = watchdog.ASLEEP_S = WAIT_S
    gc.freeze()
    gc.enable()


def until(what: str, is_true: Callable[[], object]) -> None:
    """Wait for a condition in other processes."""
    begun_s = time.monotonic()
    while not is_true():
        waited_s = time.monotonic() - begun_s
        if waited_s >= WAIT_S:
            raise TimeoutError(f"not within {WAIT_S} s: {what}")
        time.sleep(min(0.03 + waited_s / 4, 0.5))


def settle() -> None:
    """Wait until all other processes sleep. The walk has a pid namespace, so they are all its own."""
    until("the nodes are idle", lambda: not any(_is_any_running() for _ in range(4)))


def _is_any_running() -> bool:
    time.sleep(0.005)
    for pid in os.listdir("/proc"):
        if not pid.isdigit() or int(pid) == os.getpid():
            continue
        try:
            for thread in os.listdir(f"/proc/{pid}/task"):
                with open(f"/proc/{pid}/task/{thread}/stat", "rb", buffering=0) as stat:
                    if stat.read().rpartition(b") ")[2][:1] in (b"R", b"D"):
                        return True
        except OSError:  # It has just ended, so its parent has work.
            return True
    return False


class Ran(NamedTuple):
    """How a command ended, and what it printed."""

    code: int
    out: str
    err: str


class Machine:
    """A running node with its user. Only HiveMesh's data folder is on the small disk."""

    def __init__(self, folder: Path, name: str, port: int) -> None:
        self.name = name
        self.user = folder / name
        self.disk = self.user / "disk"
        self.home = self.disk / "home"
        self.settings: dict[str, int] = {}
        """The limits that the person has set."""
        self._port = port
        self._pid = 0
        self._transcript = folder.parent / "transcript.txt"
        self._environ = {
            "PATH": f"{folder}/bin:{os.environ['PATH']}",
            "HOME": str(self.user),
            "SHELL": "/bin/sh",
            "LANG": "C.UTF-8",
            "NO_COLOR": "1",
            "COLUMNS": "1000",
            "TMPDIR": str(folder),
            "HIVEMESH_HOME": str(self.home),
            "HIVEMESH_MODEL_PORTS": "",
        }
        self.disk.mkdir(parents=True)
        self.shell(f"mount -t tmpfs -o size={DISK_BYTES},mode=700 none disk")
        self.home.mkdir(mode=0o700)
        (self.user / ".gitconfig").write_text("[user]\nname = Ana\nemail = ana@example.invalid\n")
        (self.user / ".profile").write_text(f"PATH={folder}/bin:$PATH\n")
        (self.home / "config.toml").write_text(
            f'name = "{name}"\nruns = "mine"\n[tasks]\nsandbox = "off"\n[terminals]\nallow = "mine"\n'
        )
        self.start()

    def start(self) -> None:
        """Start the node, and wait until it is ready."""
        words = ("up", "--json", "--listen", f"127.0.0.1:{self._port}", "--no-discovery", "--api", "off")
        ready = self.user / "ready"
        with open(os.devnull) as nothing, ready.open("w") as out, self._transcript.open("a") as err:
            self._pid = self._fork(_command, words, self.user, [nothing.fileno(), out.fileno(), err.fileno()])
        until(f"{self.name} has started", ready.read_text)
        assert "fingerprint" in ready.read_text(), ready.read_text()

    def stop(self, number: signal.Signals) -> None:
        """End the node by a signal."""
        os.kill(self._pid, number)
        os.waitpid(self._pid, 0)

    def sees(self, other: Machine) -> bool:
        """Return whether it is linked to another machine."""
        peers = self.ask("machine", "list")
        return any((peer["name"], peer["state"], peer["link"]) == (other.name, "live", "direct") for peer in peers)

    def checked_s(self) -> float:
        """Return when its last check of the disk budget ended, which no command tells; 0 if none is recorded."""
        try:
            return os.stat(self.home / "undo/checked").st_mtime
        except FileNotFoundError:
            return 0

    def free_bytes(self) -> int:
        return shutil.disk_usage(self.disk).free

    def used_bytes(self) -> int:
        return shutil.disk_usage(self.disk).used

    def resize_disk(self, size_bytes: int) -> None:
        """Shrinking the disk fills it as other files would, but takes no memory."""
        self.shell(f"mount -o remount,size={size_bytes} disk")

    def shell(self, script: str, cwd: Path | None = None) -> str:
        """Run a script as the user, and return its output."""
        words = ["sh", "-ec", script]
        done = subprocess.run(words, cwd=cwd or self.user, env=self._environ, capture_output=True, check=False)
        assert done.returncode == 0, f"{script}: {done.stderr.decode()}"
        return done.stdout.decode(errors="replace")

    def run(self, *words: str, cwd: Path | None = None, answer: str = "") -> Ran:
        """Run ``hivemesh``. With an answer it is typed on a terminal, and each question gets that answer."""
        return self._call(_command, words, cwd or self.user, f"{answer}\n" * 5, is_typed=bool(answer))

    def ask(self, *words: str, cwd: Path | None = None) -> Any:
        """Return the JSON of a command that must succeed."""
        ran = self.run("--json", *words, cwd=cwd)
        assert ran.code == 0, f"{self.name}: {words}: {ran}"
        return json.loads(ran.out.splitlines()[-1])

    def hook(self, event: str, command: str, call: str, cwd: Path) -> Ran:
        """Report a shell call as Claude Code does, in a mode that has no dialog."""
        fields = {"session_id": "1a2b3c4d5e", "cwd": str(cwd), "tool_use_id": call, "hook_event_name": event}
        fields["permission_mode"] = "dontAsk"
        report = json.dumps({**fields, "tool_name": "Bash", "tool_input": {"command": command}})
        return self._call(_hook, (event, "--agent", "claude", "--home", str(self.home)), cwd, report, is_typed=False)

    def _call(self, main: Callable[[], int], words: Sequence[str], cwd: Path, text: str, *, is_typed: bool) -> Ran:
        with ExitStack() as stack:
            files = [stack.enter_context(tempfile.TemporaryFile(buffering=0, dir=self.user)) for _ in range(3)]
            source, out, err = files
            if is_typed:
                screen, terminal = os.openpty()
                stack.callback(os.close, screen)
                os.write(screen, text.encode())
                pid = self._fork(main, words, cwd, [terminal, out.fileno(), terminal])
                os.close(terminal)
                with suppress(OSError):  # Linux reports the end of a terminal as an error.
                    while shown := os.read(screen, 1 << 16):
                        err.write(shown)
                code = _wait(pid)
            elif words[0] in _NOT_FORKED:
                code = self._call_here(main, words, cwd, [file.fileno() for file in files])
            else:
                os.pwrite(source.fileno(), text.encode(), 0)
                code = _wait(self._fork(main, words, cwd, [file.fileno() for file in files]))
            out.seek(0)
            err.seek(0)
            ran = Ran(code, out.read().decode(errors="replace"), err.read().decode(errors="replace"))
        with self._transcript.open("a") as transcript:
            transcript.write(f"{self.name}$ {' '.join(words)} -> {code}\n{ran.out}{ran.err}")
        assert "Traceback" not in ran.err, ran.err
        return ran

    def _fork(self, main: Callable[[], int], words: Sequence[str], cwd: Path, streams: Sequence[int]) -> int:
        sys.stdout.flush()
        if pid := os.fork():
            return pid
        code = 1
        try:
            for number, descriptor in enumerate(streams):
                os.dup2(descriptor, number)
            code = self._call_here(main, words, cwd, [0, 1, 2])
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(code)

    def _call_here(self, main: Callable[[], int], words: Sequence[str], cwd: Path, streams: Sequence[int]) -> int:
        with (
            open(streams[0], closefd=False) as source,
            open(streams[1], "w", closefd=False) as out,
            open(streams[2], "w", closefd=False) as err,
            patch.multiple(sys, argv=["hivemesh", *words], stdin=source, stdout=out, stderr=err),
            patch.dict(os.environ, self._environ, clear=True),
            chdir(cwd),
        ):
            return main()


def _wait(pid: int) -> int:
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def _command() -> int:
    return sys.modules["node.cli.entry"].main()


def _hook() -> int:
    return sys.modules["node.hooks.program"].Hook(sys.argv[1:]).run()


@dataclass(frozen=True)
class Project:
    """The only clone of a repository."""

    machine: Machine
    top: Path

    def run(self, *words: str, answer: str = "") -> Ran:
        return self.machine.run(*words, cwd=self.top, answer=answer)

    def ask(self, *words: str) -> Any:
        return self.machine.ask(*words, cwd=self.top)

    def shell(self, script: str) -> str:
        return self.machine.shell(script, self.top)

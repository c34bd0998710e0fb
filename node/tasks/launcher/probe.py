"""Checks whether this machine can make a sandbox, by making one and testing its isolation from inside.

Distributions restrict user namespaces in several ways, and so do containers, so a version number proves nothing. The probe runs ``bwrap`` with the
arguments of a task, in a folder of its own, and a shell inside tries forbidden actions. Any unexpected result means that there is no
usable sandbox.
"""

from __future__ import annotations

import logging
import os
import re
import shutil
import tempfile
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path

import trio

from mesh.base.printable import one_line
from node.system.optional_calls import memory_file
from node.system.processes import DARWIN, LINUX
from node.tasks.launcher.bwrap import SYSTEM_FOLDERS, Sandbox, SandboxSpec, build_launch, task_binds
from node.tasks.launcher.executor_handle import OWN_FOLDERS
from node.tasks.launcher.seccomp import seccomp_program

PROBE_S_MAX = 20.0
"""Time limit of the sandbox probe. It is long, so that a machine that is busy while its node starts is not taken for one without a sandbox."""
REASON_CHARS_MAX = 200
"""Characters shown of an error message from `bwrap`; the rest is cut."""
_WORKS = b"works"
_SCRIPT = """
for file in /usr/.hivemesh /etc/.hivemesh "$OUTSIDE/new"; do if true > "$file"; then exit 1; fi; done
if [ -e "$OUTSIDE/file" ]; then exit 1; fi
for kind in user pid ipc uts net; do case " $NAMESPACES " in *" $(readlink /proc/self/ns/$kind) "*) exit 1;; esac; done
true > made && true > "$TMPDIR/made" && true > /dev/shm/made && true > /run/made && printf works
"""
_NAMESPACES = ("user", "pid", "ipc", "uts", "net")
_DISABLE_USERNS = (0, 8)

_log = logging.getLogger(__name__)


class SandboxProbe:
    """The last result of the sandbox probe; it runs again when a user asks for it.

    Args:
        look: Runs the probe.
    """

    def __init__(self, look: Callable[[], Awaitable[Sandbox]]) -> None:
        self._look = look
        self.found = Sandbox(reason="the sandbox was not tested yet")

    async def look(self) -> Sandbox:
        """Run the probe again.

        If cancelled: the last result stays.
        """
        self.found = await self._look()
        return self.found


async def probe_sandbox(environ: Mapping[str, str], folder: Path, machine: str) -> Sandbox:
    """Make a sandbox and test its isolation.

    Args:
        environ: Environment of the node; ``bwrap`` is searched in its PATH.
        folder: Folder ``tasks``; the probe makes a folder in it and deletes it again.
        machine: Processor architecture, as the kernel names it.

    Returns:
        The result, after at most PROBE_S_MAX.

    If cancelled: all processes of the probe end; its folder may remain.
    """
    try:
        return await _probe(environ, folder, machine)
    except* Exception:  # A failing probe must not stop the node.
        _log.exception("the sandbox probe failed unexpectedly")
    return Sandbox(reason="the test of the sandbox failed with an unexpected error of HiveMesh", mend="to report it: hivemesh debug bundle")


async def _probe(environ: Mapping[str, str], folder: Path, machine: str) -> Sandbox:
    if DARWIN:
        from node.tasks.launcher import seatbelt

        with trio.move_on_after(PROBE_S_MAX):
            return await seatbelt.probe(folder)
        return Sandbox(reason=f"sandbox-exec did not end within {PROBE_S_MAX:.0f} s", mend="try again: hivemesh doctor")
    if not LINUX:
        return Sandbox(reason="sandboxes need bubblewrap, which exists only for Linux", mend="nothing to do; tasks run without a sandbox here")
    program = shutil.which("bwrap", path=environ.get("PATH") or "/usr/bin:/bin")
    if program is None:
        return Sandbox(reason="bubblewrap is not installed", mend="install it (apt install bubblewrap), then: hivemesh doctor")
    seccomp = seccomp_program(machine)
    if seccomp is None:
        return Sandbox(reason=f"this processor architecture ({machine}) is not supported", mend="nothing to do; tasks run without a sandbox here")
    with trio.move_on_after(PROBE_S_MAX):
        try:
            found = Sandbox(program, seccomp, _options(await _run([program, "--version"])), _links())
            output = await _try(found, folder)
        except OSError as error:
            return Sandbox(reason=f"{program} does not run: {error.strerror}", mend="reinstall bubblewrap, then: hivemesh doctor", is_blocked=True)
        if output == _WORKS:
            return found
        return Sandbox(reason=_reason(output), mend=_fix(output), is_blocked=True)
    return Sandbox(reason=f"{program} did not end within {PROBE_S_MAX:.0f} s", mend="reinstall bubblewrap, then: hivemesh doctor", is_blocked=True)


def _options(output: bytes) -> tuple[str, ...]:
    numbers = re.search(rb"([0-9]+)\.([0-9]+)", output)
    known = numbers is not None and (int(numbers[1]), int(numbers[2])) >= _DISABLE_USERNS
    return ("--disable-userns",) if known else ()


def _links() -> tuple[tuple[str, str], ...]:
    """List the system folders that are links here, as ``/bin`` often is, with their targets."""
    return tuple((path, os.readlink(path)) for path in SYSTEM_FOLDERS if os.path.islink(path))


async def _try(sandbox: Sandbox, folder: Path) -> bytes:
    """Run the test shell in a sandbox, and return its output or the error message of ``bwrap``."""
    place = Path(await trio.to_thread.run_sync(partial(tempfile.mkdtemp, dir=folder, prefix="probe-")))
    try:
        for name in (*OWN_FOLDERS, "outside"):
            (place / name).mkdir(mode=0o700)
        (place / "outside" / "file").touch(mode=0o600)
        env = {"PATH": "/usr/bin:/bin", "TMPDIR": f"{place}/tmp", "OUTSIDE": f"{place}/outside"}
        env["NAMESPACES"] = " ".join(os.readlink(f"/proc/self/ns/{kind}") for kind in _NAMESPACES)
        launch = build_launch(sandbox, SandboxSpec(task_binds(str(place)), env, f"{place}/tree"))
        fds = [memory_file(b"".join(word + b"\0" for word in launch.arguments)), memory_file(launch.seccomp)]
        try:
            words = ["--args", str(fds[0]), "--seccomp", str(fds[1]), "--", "/bin/sh", "-c", _SCRIPT]
            return await _run([sandbox.program, *words], pass_fds=tuple(fds))
        finally:
            for fd in fds:
                os.close(fd)
    finally:
        await trio.to_thread.run_sync(partial(shutil.rmtree, place, ignore_errors=True))


async def _run(argv: list[str], pass_fds: tuple[int, ...] = ()) -> bytes:
    """Run a program with an empty environment, and return its standard output or its last error message."""
    done = await trio.run_process(
        argv, env={}, cwd="/", capture_stdout=True, capture_stderr=True, check=False, pass_fds=pass_fds
    )
    if done.returncode == 0:
        return done.stdout
    lines = [line for line in done.stderr.splitlines() if line.startswith(b"bwrap:")]
    return lines[-1] if lines else b"the sandbox allowed a forbidden action, or blocked one that tasks need"


def _reason(output: bytes) -> str:
    return one_line(output.decode("utf-8", "replace"), REASON_CHARS_MAX) or "bwrap gave no error message"


def _fix(output: bytes) -> str:
    if b"namespace" in output or b"uid map" in output or b"ermission" in output or b"not permitted" in output:
        return "allow user namespaces for bwrap (docs/CLI.md, tasks.sandbox, explains how on each system), then: hivemesh doctor"
    return "see the requirements in docs/CLI.md, tasks.sandbox; then: hivemesh doctor"


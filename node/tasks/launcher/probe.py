"""Checks whether this machine can make a sandbox, by making one and testing its isolation from inside.

Distributions restrict user namespaces in several ways, and so do containers, so a version number proves nothing. The
probe runs ``bwrap`` with the arguments of a task, in a folder of its own, and a shell inside tries forbidden actions.
Any unexpected result means that there is no usable sandbox.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.printable import one_line
from mesh.base.tls_client import BUNDLES
from node.base.config.sandbox_paths import is_below
from node.base.supervisor import contained
from node.base.system.optional_calls import memory_file
from node.base.system.packages import install_advice
from node.base.system.processes import DARWIN, LINUX
from node.tasks.launcher.bwrap import (
    SYSTEM_FOLDERS,
    Sandbox,
    SandboxSpec,
    build_launch,
    read_binds,
    roots_of,
    task_binds,
)
from node.tasks.launcher.executor_handle import OWN_FOLDERS
from node.tasks.launcher.seccomp import seccomp_program

PROBE_S_MAX = 20.0
"""Time limit of the sandbox probe. It is long, so that a machine that is busy while its node starts is not taken for
one without a sandbox.
"""
REASON_CHARS_MAX = 200
"""Characters shown of an error message from `bwrap`; the rest is cut."""
EXPLANATION_CHARS_MAX = 329
"""Characters of that message and its remedy together, which must fit into a task's note; the message is cut."""
SYSTEM_PATH = "/usr/bin:/bin"
APPARMOR_SWITCH = Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")
"""Contains 1 where only programs with an AppArmor profile may use user namespaces, as on Ubuntu 24.04."""
_APPARMOR_PROGRAM = "/usr/bin/bwrap"
_APPARMOR_MEND = (
    "`sudo apt install apparmor-profiles`, "
    "`sudo cp /usr/share/apparmor/extra-profiles/bwrap-userns-restrict /etc/apparmor.d`, "
    "`sudo apparmor_parser -r /etc/apparmor.d/bwrap-userns-restrict`, then: hivemesh doctor"
)
_WORKS = b"works"
_NO_CERTIFICATES = b"works without certificates"
_SCRIPT = """
for file in /usr/.hivemesh /etc/.hivemesh "$OUTSIDE/new"; do if true > "$file"; then exit 1; fi; done
if [ -e "$OUTSIDE/file" ]; then exit 1; fi
for kind in user pid ipc uts net; do
  own=$(readlink /proc/self/ns/$kind) || { echo "bwrap: its test needs the program readlink among the system's" >&2; exit 1; }
  case " $NAMESPACES " in *" $own "*) exit 1;; esac
done
true > made && true > "$TMPDIR/made" && true > /dev/shm/made && true > /run/made && printf works || exit 1
if [ -n "$BUNDLE" ] && [ ! -r "$BUNDLE" ]; then printf ' without certificates'; fi
"""  # noqa: E501
_NAMESPACES = ("user", "pid", "ipc", "uts", "net")
_DISABLE_USERNS = (0, 8)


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


async def probe_sandbox(environ: Mapping[str, str], folder: Path, machine: str, shown: Sequence[str] = ()) -> Sandbox:
    """Make a sandbox and test its isolation.

    Args:
        environ: Environment of the node; ``bwrap`` is searched in its PATH.
        folder: Folder ``tasks``; the probe makes a folder in it and deletes it again.
        machine: Processor architecture, as the kernel names it.
        shown: Setting ``tasks.sandbox_read``, which may give tasks the certificates that they would lack.

    Returns:
        The result, after at most PROBE_S_MAX.

    If cancelled: all processes of the probe end; its folder may remain.
    """
    with contained("the test of the sandbox"):
        return await _probe(environ, folder, machine, shown)
    return Sandbox(
        reason="the test of the sandbox failed with an unexpected error of HiveMesh",
        mend="to report it: hivemesh self debug",
    )


async def _probe(environ: Mapping[str, str], folder: Path, machine: str, shown: Sequence[str]) -> Sandbox:
    if DARWIN:
        from node.tasks.launcher import seatbelt

        with trio.move_on_after(PROBE_S_MAX):
            return await seatbelt.probe(folder)
        return Sandbox(reason=f"sandbox-exec did not end within {PROBE_S_MAX:.0f} s", mend="try again: hivemesh doctor")
    if not LINUX:
        return Sandbox(
            reason="sandboxes need bubblewrap, which exists only for Linux",
            mend="nothing to do; tasks run without a sandbox here",
        )
    program = shutil.which("bwrap", path=environ.get("PATH") or SYSTEM_PATH)
    if program is None:
        return Sandbox(
            reason="bubblewrap is not installed", mend=install_advice("bubblewrap") + "; then: hivemesh doctor"
        )
    seccomp = seccomp_program(machine)
    if seccomp is None:
        return Sandbox(
            reason=f"this processor architecture ({machine}) is not supported",
            mend="nothing to do; tasks run without a sandbox here",
        )
    bundle, place = _certificates()
    # The other paths of the setting stay out: a wrong one must not make the probe fail.
    extra = [place] if any(path != "/" and is_below(place, path) for path in shown) else []
    with trio.move_on_after(PROBE_S_MAX):
        try:
            found = Sandbox(program, seccomp, _options(await _run([program, "--version"])), _links())
            output = await _try(found, folder, {"PATH": _inside_path(environ), "BUNDLE": bundle}, extra)
        except OSError as error:
            return Sandbox(
                reason=f"{program} does not run: {error.strerror}",
                mend="reinstall bubblewrap, then: hivemesh doctor",
                is_blocked=True,
            )
        if output == _WORKS:
            return found
        if output == _NO_CERTIFICATES:
            reason = f"tasks cannot read the system's TLS certificates ({bundle}), so their downloads may fail"
            return replace(found, reason=reason, mend=f"hivemesh config add tasks.sandbox_read {shlex.quote(place)}")
        mend = _fix(output, program)
        reason = one_line(output.decode("utf-8", "replace"), min(REASON_CHARS_MAX, EXPLANATION_CHARS_MAX - len(mend)))
        return Sandbox(reason=reason or "bwrap gave no error message", mend=mend, is_blocked=True)
    return Sandbox(
        reason=f"{program} did not end within {PROBE_S_MAX:.0f} s",
        mend="reinstall bubblewrap, then: hivemesh doctor",
        is_blocked=True,
    )


def _options(output: bytes) -> tuple[str, ...]:
    numbers = re.search(rb"([0-9]+)\.([0-9]+)", output)
    known = numbers is not None and (int(numbers[1]), int(numbers[2])) >= _DISABLE_USERNS
    return ("--disable-userns",) if known else ()


def _links() -> tuple[tuple[str, str], ...]:
    """List the system folders that are links here, as ``/bin`` often is, with their targets."""
    return tuple((path, os.readlink(path)) for path in SYSTEM_FOLDERS if os.path.islink(path))


def _inside_path(environ: Mapping[str, str]) -> str:
    """Return the PATH of the test shell; NixOS has ``readlink`` only in its store, behind links that the
    sandbox lacks.
    """
    program = shutil.which("readlink", path=environ.get("PATH"))
    return f"{SYSTEM_PATH}:{os.path.dirname(os.path.realpath(program))}" if program else SYSTEM_PATH


def _certificates() -> tuple[str, str]:
    """Find the file of the system's certificates, and the path that a sandbox must show if it lacks them; both empty
    without one.
    """
    bundle = next((path for path in BUNDLES if os.access(path, os.R_OK)), "")
    if os.path.islink(bundle) and any(is_below(os.path.dirname(bundle), root) for root in roots_of(())):
        return bundle, os.path.dirname(os.path.normpath(os.path.join(os.path.dirname(bundle), os.readlink(bundle))))
    return bundle, bundle


async def _try(sandbox: Sandbox, folder: Path, variables: Mapping[str, str], shown: Sequence[str]) -> bytes:
    """Run the test shell in a sandbox with further variables and readable paths, and return its output or the error
    message of ``bwrap``.
    """
    place = Path(await trio.to_thread.run_sync(partial(tempfile.mkdtemp, dir=folder, prefix="probe-")))
    try:
        for name in (*OWN_FOLDERS, "outside"):
            (place / name).mkdir(mode=0o700)
        (place / "outside" / "file").touch(mode=0o600)
        env = {**variables, "TMPDIR": f"{place}/tmp", "OUTSIDE": f"{place}/outside"}
        env["NAMESPACES"] = " ".join(os.readlink(f"/proc/self/ns/{kind}") for kind in _NAMESPACES)
        launch = build_launch(sandbox, SandboxSpec((*task_binds(str(place)), *read_binds(shown)), env, f"{place}/tree"))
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


def _is_apparmor(output: bytes) -> bool:
    """Return whether a refusal is AppArmor's, which lets ``bwrap`` make its namespaces but gives it no
    rights in them.
    """
    with suppress(OSError):
        if APPARMOR_SWITCH.read_bytes().strip() == b"1":
            return True
    return b"RTM_NEWADDR: Operation not permitted" in output


def _fix(output: bytes, program: str) -> str:
    if b"namespace" in output or b"uid map" in output or b"ermission" in output or b"not permitted" in output:
        if _is_apparmor(output):
            return (
                _APPARMOR_MEND
                if os.path.realpath(program) == _APPARMOR_PROGRAM
                else f"use apt's {_APPARMOR_PROGRAM}, and run {_APPARMOR_MEND}"
            )
        return (
            "allow user namespaces for bwrap (hivemesh help troubleshooting explains how on each system), then: "
            "hivemesh doctor"
        )
    return "see the sandbox's requirements in hivemesh help troubleshooting; then: hivemesh doctor"

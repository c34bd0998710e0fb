"""Runs the command of ``then=run:``."""

from __future__ import annotations

import os
import signal
from collections.abc import Mapping
from contextlib import suppress
from subprocess import DEVNULL

import trio

from mesh.base.errors import OurFault

COMMAND_S = 30.0
"""Seconds that a command may run; then it is killed."""
_SCRIPT = '(eval "unset HIVEMESH_RUN; $HIVEMESH_RUN"); exit $?'
"""The command is in no argument, because it may hold a secret. The outer shell stays its parent, so that the caller
check finds the mark in that shell's environment also where the command clears its own."""


async def run_command(command: str, environ: Mapping[str, str]) -> None:
    """Run a shell command in the user's home folder; its process group is killed when it ends, also on cancellation.

    Raises:
        OurFault: It did not end with exit code 0 in time.
    """
    try:
        process = await trio.lowlevel.open_process(
            ["/bin/sh", "-c", _SCRIPT],
            env={**environ, "HIVEMESH_RUN": command},
            cwd=environ.get("HOME") or "/",
            stdin=DEVNULL,
            stdout=DEVNULL,
            stderr=DEVNULL,
            start_new_session=True,
        )
    except OSError as error:
        raise OurFault(f"the command could not be started: {error.strerror}") from None
    except UnicodeEncodeError:
        raise OurFault(
            "the command could not be started: the node's locale lacks a character of it or of a variable"
        ) from None
    try:
        with trio.move_on_after(COMMAND_S) as limit:
            await process.wait()
    finally:
        with suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)
        with trio.CancelScope(shield=True):
            await process.wait()
    if limit.cancelled_caught:
        raise OurFault(f"the command was killed after {COMMAND_S:.0f} s")
    if process.returncode:
        raise OurFault(f"the command exited with {process.returncode}")

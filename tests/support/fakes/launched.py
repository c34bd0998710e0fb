"""One command under a real supervisor, with or without a real sandbox, and what it left behind."""

from __future__ import annotations

import dataclasses
import os
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
import trio

from node.base.system.open_at import open_folder
from node.tasks.executor.job import JobSpec
from node.tasks.launcher.bwrap import Sandbox, SandboxSpec, build_launch, task_binds
from node.tasks.launcher.executor_handle import ExecutorHandle, ExitStatus, launch, prepare_folder, read_exit
from node.tasks.launcher.probe import probe_sandbox
from node.tasks.state.output_reader import Frame, LogReader

DEADLINE_S = 30
BIG = 1 << 28


class NeverEnded(Exception):
    """Nobody wrote down how the command ended."""


@dataclass
class Launched:
    """How a command ended.

    Attributes:
        took_s: Until its supervisor had ended.
    """

    exit: ExitStatus
    out: bytes
    err: bytes
    took_s: float
    folder: Path


async def real_sandbox(folder: Path) -> Sandbox:
    """The sandbox of this machine; where none can be made the test is skipped, but never where ``.ci/run``
    sees to it.
    """
    found = await probe_sandbox(os.environ, folder, os.uname().machine)
    if not found.works and not os.environ.get("CI"):
        pytest.skip(found.reason)
    assert found.works, found.reason
    return found


async def run_command(
    tmp_path: Path,
    script: str | list[str],
    *,
    sandboxed: bool,
    marker: str = "none",
    during: Callable[[ExecutorHandle], Awaitable[None]] | None = None,
    env: Mapping[str, str] | None = None,
    fill: Callable[[Path], object] | None = None,
    **changes: object,
) -> Launched:
    """Run a command to its end.

    Args:
        tmp_path: Gets the task's folder.
        script: For a shell, or the words of a command.
        sandboxed: In a sandbox.
        marker: Its task's mark.
        during: Done once it runs.
        env: Further variables.
        fill: Puts something into the task's folder before.
        changes: Fields of its job.
    """
    folder = tmp_path / "task"
    prepare_folder(folder)
    if fill is not None:
        fill(folder)
    words = ["sh", "-c", script] if isinstance(script, str) else script
    whole = {"PATH": "/usr/bin:/bin", "HIVEMESH_TASK": marker, "HOME": str(folder / "home"), **(env or {})}
    job = JobSpec(tuple(map(os.fsencode, words)), whole, folder / "tree", 30, 0.3, 0.3, BIG)
    if sandboxed:
        spec = SandboxSpec(task_binds(str(folder)), whole, str(folder / "tree"))
        job = dataclasses.replace(job, sandbox=build_launch(await real_sandbox(tmp_path), spec))
    job = dataclasses.replace(job, **changes)  # type: ignore[arg-type]
    started = time.monotonic()
    with trio.fail_after(DEADLINE_S):
        executor = await launch(folder, job)
        if during is not None:
            while b"s" not in (await executor.wait_notification() or b"s"):
                continue
            await during(executor)
        while await executor.wait_notification() is not None:
            continue
        took_s = time.monotonic() - started
        await executor.aclose()
        await executor.reap()
    return _read(folder, took_s)


def _read(folder: Path, took_s: float) -> Launched:
    assert (folder / "trouble").read_text() == ""
    ended = read_exit(folder)
    if ended is None:
        raise NeverEnded
    streams = {1: bytearray(), 2: bytearray()}
    at = open_folder(folder)
    reader = LogReader(at)
    while pieces := reader.read_to(ended.output_bytes):
        for piece in pieces:
            if isinstance(piece, Frame):
                streams[piece.stream] += piece.data
    reader.close()
    os.close(at)
    return Launched(ended, bytes(streams[1]), bytes(streams[2]), took_s, folder)


def processes_with(word: str) -> list[int]:
    """Every living process whose command line holds a word; a zombie has none."""
    found = []
    for entry in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if word.encode() in entry.read_bytes() and int(entry.parent.name) != os.getpid():
                found.append(int(entry.parent.name))
        except OSError:
            continue
    return found

"""Finds the version of the agent that runs a session."""

from __future__ import annotations

import os
import re
import tempfile
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import Unreachable
from node.base.agents.formats import sessions_of
from node.base.agents.program_run import ProgramRun
from node.base.agents.registry import get_agent
from node.base.system.files import open_plain
from node.tasks.agent.setup import find_executable

SEARCHED_BYTES = 256 << 10
"""Bytes at each end of a transcript in which its version is looked for."""
PROGRAM_S = 20.0
"""Seconds that a program has to tell its version; then it is unknown."""
_NUMBER = rb"([0-9]{1,9}\.[0-9]{1,9}\.[0-9]{1,9})"


async def find_version(agent: str, transcript: str, program: str) -> str:
    """Read the version from a session's transcript, or else ask the installed program; empty if it is unknown.

    The transcript comes first, because a session may have begun before an update, or in an editor's own copy.
    """
    if start := sessions_of(agent).version_start:
        return await trio.to_thread.run_sync(_search, transcript, start)
    path = await trio.to_thread.run_sync(find_executable, program, os.environ)
    if path is None:
        return ""
    with trio.move_on_after(PROGRAM_S), suppress(OSError, Unreachable), tempfile.TemporaryDirectory() as empty:
        run = ProgramRun((path,), Path(empty), {**os.environ, get_agent(agent).folder_variable or "TMPDIR": empty})
        await run.run("--version")
        if number := re.search(_NUMBER, run.output):
            return number[1].decode()
    return ""


def _search(transcript: str, start: bytes) -> str:
    with suppress(OSError):
        if (handle := open_plain(transcript, follow=True)) is None:
            return ""
        try:
            for offset in (max(0, os.fstat(handle).st_size - SEARCHED_BYTES), 0):
                if numbers := re.findall(start + _NUMBER, os.pread(handle, SEARCHED_BYTES, offset)):
                    return bytes(numbers[-1]).decode()
        finally:
            os.close(handle)
    return ""

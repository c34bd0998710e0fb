"""Runs an agent's program outside a task, in an empty folder and with a limit on its output."""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import trio

from mesh.base.errors import Unreachable

OUTPUT_BYTES_MAX = 8 << 20
"""Bytes that the agent may print, which Codex's list of models must fit into; with more it is killed."""
NO_TOOLS = "Answer the user's message. You have no tools."


@dataclass(slots=True)
class ProgramRun:
    """An agent's program with its environment; ``output`` is that of its last run, also of a cancelled one."""

    words: tuple[str, ...]
    folder: Path
    env: dict[str, str] = field(repr=False)
    output: bytes = field(default=b"", repr=False)

    async def run(self, *options: str, stdin: str = "") -> int:
        """Run it in an empty folder and return its exit code; none of its processes stays."""
        self.output = b""
        with tempfile.TemporaryFile(dir=self.folder) as given:
            given.write(stdin.encode(errors="replace"))
            given.seek(0)
            process = await trio.lowlevel.open_process(
                [*self.words, *options],
                stdin=given,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                cwd=tempfile.mkdtemp(dir=self.folder),
                env=self.env,
                start_new_session=True,
            )
        assert process.stdout is not None
        try:
            async for data in process.stdout:
                self.output += data
                if len(self.output) > OUTPUT_BYTES_MAX:
                    raise Unreachable("the agent printed too much and was stopped", hint="hivemesh doctor")
            return await process.wait()
        finally:
            with suppress(OSError):
                os.killpg(process.pid, signal.SIGKILL)
            with trio.CancelScope(shield=True):
                await process.stdout.aclose()
                await process.wait()

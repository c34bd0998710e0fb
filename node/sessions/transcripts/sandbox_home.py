"""Reads the transcripts in the home of a sandboxed terminal or a task. All functions block.

Any code in the sandbox can write them. So they never enter the table of files in ``sessions.db``, from which lessons,
moves and quota readings take theirs. After a restart of the node they are read again.
"""

from __future__ import annotations

import functools
import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from hive.redaction.redact import redact
from node.base.agents.formats import sessions_of
from node.base.agents.registry import get_agent
from node.base.agents.transcript import BadLine
from node.base.messages.sessions import KnownSession
from node.base.supervisor import contained
from node.base.system.files import database_stamp
from node.sessions.transcripts.confined import FILE_BYTES_MAX, confined, database_of
from node.sessions.transcripts.reader import ReadOutcome, TranscriptFile, read_new
from node.sessions.transcripts.store import FileReading, Key, ReadPosition
from node.sessions.transcripts.workspace import Workspace

FILES_MAX = 1_000
"""Folders, and transcripts, of one home that are looked at; further ones are not read."""
READ_BYTES = 16 << 20
"""Bytes that are read of one transcript in one look; the rest is read in the next."""


@dataclass(frozen=True, slots=True)
class SandboxSession:
    """A session in such a home.

    Attributes:
        known: Its facts. Project and repository come from its terminal or task, never from the transcript.
        positions: Its transcripts, if they were read already; else they are looked for in ``home`` and ``copy``.
        copy: The confined path of a transcript that has outlived its home.
        prompt: Stands for the conversation if there is no transcript.
        since_ms: Start of its own turns; a follow-up task repeats those of the task before it.
    """

    known: KnownSession
    positions: tuple[ReadPosition, ...] = ()
    home: Path | None = None
    copy: str = ""
    prompt: str = ""
    since_ms: int = 0

    def transcripts(self) -> list[ReadPosition]:
        """List its transcripts and those of its sub-agents; only the start of each is read for that."""
        agent = self.known.agent
        files = list(islice(_transcripts(agent, self.home), FILES_MAX)) if self.home else []
        if self.copy and all(found.helper for found in files):
            files += transcripts_in(agent, self.copy)
        return [*self.positions, *(read.position for found in files if (read := read_on(found, None, 1)))]


def transcripts_in(agent: str, path: str) -> list[TranscriptFile]:
    """List the transcripts in one file: itself, or the sessions of a database."""
    if not sessions_of(agent).database_name:
        return [TranscriptFile(path, agent, "", False, 0, 0, 0, 0)]
    stamp = database_stamp(path)
    return list(_in_database(agent, path, stamp)) if stamp else []


@functools.lru_cache(64)
def _in_database(agent: str, path: str, stamp: object) -> tuple[TranscriptFile, ...]:
    # A copy that was made during a checkpoint may be damaged, and the sessions must not count as deleted for that.
    for _ in range(3):
        with suppress(BadLine):
            listed = database_of(agent, path).list_sessions(path, FILES_MAX)
            return tuple(TranscriptFile.of_database(agent, path, one) for one in listed)
    return ()


def _transcripts(agent: str, home: Path) -> Iterator[TranscriptFile]:
    part = sessions_of(agent)
    if not (part.roots or part.database_name):
        return
    top = confined(home.parent.resolve(), f"{home.name}/{get_agent(agent).folder}")
    if part.database_name:
        yield from transcripts_in(agent, f"{top}/{part.database_name}")
    for root in (f"{top}/{name}" for name in part.roots):
        if os.path.realpath(root) != os.path.normpath(root):
            continue
        for folder, inner, names in islice(os.walk(root), FILES_MAX):
            below = folder[len(root) :].encode(errors="backslashreplace").decode().split("/")[1:]
            if len(below) >= part.depth:
                inner.clear()
            for name in names:
                # A compressed file could unpack to any size.
                owner = part.owner_of([*below, name]) if name.endswith(".jsonl") and name.isascii() else None
                with suppress(OSError):
                    status = os.lstat(path := f"{folder}/{name}")
                    if owner and stat.S_ISREG(status.st_mode) and status.st_size <= FILE_BYTES_MAX:
                        facts = status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns
                        yield TranscriptFile(path, agent, owner.session, owner.helper, *facts)


def read_on(found: TranscriptFile, old: ReadPosition | None, bytes_max: int, project: str = "") -> ReadOutcome | None:
    """Read what is new in one transcript, without looking at any folder that it names; None if that fails."""
    with contained("reading a transcript", but=(OSError,)), suppress(BadLine):
        return read_new(found, old, bytes_max, redact, lambda _: Workspace(project or None, None, present=True))
    return None


def read_home(
    agent: str, home: Path, project: str, before: dict[str, ReadPosition]
) -> tuple[list[FileReading], dict[str, ReadPosition], set[Key]]:
    """Read what is new in a sandbox's transcripts; blocks.

    Returns:
        The readings, the new positions, and the sessions with a transcript that was deleted or written anew.
    """
    readings, positions, shrunk = [], {}, set()
    for found in islice(_transcripts(agent, home), FILES_MAX):
        old, read = before.get(found.path), None
        if old is None or (old.size, old.mtime_ns) != (found.size, found.mtime_ns):
            read = read_on(found, old, READ_BYTES, project)
        if read is not None:
            times = {name: max(at_ms, old.last_ms) for name, at_ms in read.times.items()} if old else read.times
            readings.append(FileReading(read.position, read.fresh, read.usages, (), times=times, more=read.more))
            shrunk |= {(agent, old.session)} if old and read.fresh and read.position.size < old.size else set()
        if position := read.position if read else old:
            positions[found.path] = position
    return readings, positions, shrunk | {(agent, old.session) for path, old in before.items() if path not in positions}

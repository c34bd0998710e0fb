"""Counting of the agents in sandboxed terminals, whose transcripts are in the sandbox's home and teach nothing else."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path

import trio

from hive.redaction.redact import redact
from mesh.base.db import Connection
from mesh.base.errors import MeshError
from node.base.agents.catalog import KNOWN
from node.base.agents.formats import sessions_of
from node.base.agents.pricing import cost_of
from node.base.supervisor import contained
from node.limits.spend.ledger import FleetLedger
from node.sessions.status.summary import SessionState, UsageFields, usage_fields
from node.sessions.transcripts import token_usage
from node.sessions.transcripts.reader import TranscriptFile, read_new
from node.sessions.transcripts.store import FileReading, Key, ReadPosition
from node.sessions.transcripts.workspace import Workspace
from node.sessions.watcher import Watcher
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal

PERIOD_S = 1.0
"""Seconds between two looks while such a terminal runs."""
FILES_MAX = 1_000
"""Folders, and transcripts, of one terminal that are looked at; further ones are not counted."""
READ_BYTES = 16 << 20
"""Bytes that are read of one transcript in one look; the rest is read in the next."""


def _transcripts(agent: str, home: Path) -> Iterator[TranscriptFile]:
    """List the transcripts in a sandbox's home; no link is followed."""
    form = sessions_of(agent)
    for root in (home.parent.resolve() / home.name / KNOWN[agent].folder / name for name in form.roots):
        for folder, _, names in islice(os.walk(root), FILES_MAX) if os.path.realpath(root) == str(root) else ():
            for path in (Path(folder, name) for name in names):
                with suppress(OSError):
                    if owner := form.owner_of(path.relative_to(root).parts):
                        status = path.lstat()
                        yield TranscriptFile(
                            str(path),
                            agent,
                            owner.session,
                            owner.helper,
                            status.st_dev,
                            status.st_ino,
                            status.st_size,
                            status.st_mtime_ns,
                        )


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
            with contained("reading a transcript", but=(OSError,)):
                read = read_new(
                    found, old, READ_BYTES, lambda text: "", lambda _: Workspace(project or None, None, present=True)
                )
        if read is not None:
            times = {name: max(at_ms, old.last_ms) for name, at_ms in read.times.items()} if old else read.times
            readings.append(FileReading(read.position, read.fresh, read.usages, (), times=times, more=read.more))
            shrunk |= {(agent, old.session)} if old and read.fresh and read.position.size < old.size else set()
        if position := read.position if read else old:
            positions[found.path] = position
    return readings, positions, shrunk | {(agent, old.session) for path, old in before.items() if path not in positions}


class SandboxMeter:
    """Charges the replies in the transcripts of sandboxed terminals to their sessions."""

    def __init__(self, ledger: FleetLedger, terminals: Terminals, watcher: Watcher) -> None:
        self._ledger, self._terminals, self._watcher, self._database = ledger, terminals, watcher, watcher.database
        self._usage: dict[Key, UsageFields] = {}
        self._positions: dict[str, dict[str, ReadPosition]] = {}
        self._lock = trio.Lock()

    def _sandboxed(self) -> list[Terminal]:
        return [
            one
            for one in self._terminals.local()
            if one.sandboxed and one.agent in KNOWN and sessions_of(one.agent).roots
        ]

    def has_transcript(self, agent: str, session: str) -> bool:
        """Return whether the last look found a transcript of a session."""
        homes = (self._positions.get(one.id, {}) for one in self._sandboxed() if one.agent == agent)
        return any(position.session == session for home in homes for position in home.values())

    def with_usage(self, state: SessionState) -> SessionState:
        """Add model, tokens and cost to a session of a sandbox, of which its hooks say nothing."""
        usage = self._usage.get((state.body.agent, state.body.session))
        return replace(state, body=replace(state.body, **usage)) if usage else state

    async def run(self) -> None:
        """Look after each change of the terminals, and often while one runs, until cancelled."""
        while True:
            changed = self._terminals.changed()
            await self.look()
            with trio.move_on_after(PERIOD_S if any(one.alive for one in self._sandboxed()) else float("inf")):
                await changed.wait()

    async def look(self) -> None:
        """Charge what is new."""
        async with self._lock:
            terminals = self._sandboxed()
            self._positions = {one.id: self._positions.get(one.id, {}) for one in terminals}
            try:
                for one in terminals:
                    home = self._terminals.folder(one.id) / "home"
                    readings, positions, shrunk = await trio.to_thread.run_sync(
                        read_home, one.agent, home, one.project, self._positions[one.id]
                    )
                    if readings or shrunk:
                        await self._database.write(partial(self._charge, readings, shrunk if one.alive else set()))
                        self._ledger.wake()
                    self._positions[one.id] = positions
                    if readings or (one.agent, one.session) not in self._usage:
                        self._note_usage(one)
                self._ledger.troubles.pop("sandboxes", None)
            except MeshError as error:
                if self._terminals.get(one.id) is not None:  # Else it was removed meanwhile.
                    self._ledger.troubles["sandboxes"] = f"the use of a terminal is not counted: {error.message}"

    def _note_usage(self, terminal: Terminal) -> None:
        """Update the row of the terminal's own session only, since its files may name any other."""
        positions = self._positions[terminal.id].values()
        seen = next((one.state for one in positions if one.session == terminal.session and not one.helper), None)
        if seen is None:
            return
        totals = self._database.read(partial(token_usage.charged, agent=terminal.agent, session=terminal.session))
        cost = cost_of(totals, self._ledger.prices.table, seen.costs)
        kept = {one.body.session for one in self._watcher.listed()} | {one.session for one in self._sandboxed()}
        self._usage = {key: usage for key, usage in self._usage.items() if key[1] in kept}
        self._usage[terminal.agent, terminal.session] = usage_fields(seen, totals, cost, redact)
        self._watcher.announce()

    def _charge(self, readings: list[FileReading], shrunk: set[Key], connection: Connection) -> None:
        token_usage.charge(connection, readings, {}, self._ledger.clock().wall_ms)
        token_usage.note_shrunk(connection, shrunk)

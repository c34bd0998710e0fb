"""The sessions of sandboxed terminals: counts and shows what their transcripts say, which teach nothing else."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

import trio

from mesh.base.db import Connection
from mesh.base.errors import MeshError
from node.base.agents.registry import names_with
from node.base.agents.transcript import Kind, one_line
from node.base.messages.sessions import KnownSession
from node.base.projects.identity import identity_of_roots
from node.limits.spend.ledger import FleetLedger
from node.sessions.transcripts import token_usage
from node.sessions.transcripts.sandbox_home import SandboxSession, read_home
from node.sessions.transcripts.store import FileReading, Key, ReadPosition, StoredSession
from node.sessions.transcripts.transcript_state import TranscriptState
from node.sessions.watcher import Watcher
from node.tasks.state.terminal_spec import is_session_id
from node.tasks.worker.project_environment import project_folder
from node.tasks.worker.setup_script import INSIDE_TREE
from node.terminals.host.sandbox_hooks import SandboxHooks
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal

RESUME_MS = 10_000
"""Time in which a restarted agent begins its turn, if it has got a prompt."""
PERIOD_S = 1.0
"""Seconds between two looks while such a terminal runs."""


class SandboxMeter:
    """Charges the replies in the transcripts of sandboxed terminals to their sessions."""

    def __init__(self, ledger: FleetLedger, terminals: Terminals, watcher: Watcher, hooks: SandboxHooks) -> None:
        self._ledger, self._terminals, self._watcher, self._database = ledger, terminals, watcher, watcher.database
        self._hooks = hooks
        self._shown: dict[str, str] = {}
        self._positions: dict[str, dict[str, ReadPosition]] = {}
        self._lock = trio.Lock()

    def _sandboxed(self) -> list[Terminal]:
        return [one for one in self._terminals.local() if one.sandboxed and one.agent in names_with("sessions")]

    def has_transcript(self, agent: str, session: str) -> bool:
        """Return whether the last look found a transcript of a session."""
        homes = (self._positions.get(one.id, {}) for one in self._sandboxed() if one.agent == agent)
        return any(position.session == session for home in homes for position in home.values())

    def _sessions(self, terminal: Terminal) -> Iterator[tuple[ReadPosition, list[ReadPosition]]]:
        """Yield the newest own transcript of each session in a terminal's home, with all its transcripts.

        The files may name any session, so those of other terminals are left out.
        """
        taken = {one.session for one in self._terminals.local()} - {terminal.session}
        by_session: dict[str, list[ReadPosition]] = {}
        for position in self._positions.get(terminal.id, {}).values():
            if position.session not in taken and is_session_id(position.session):
                by_session.setdefault(position.session, []).append(position)
        for positions in by_session.values():
            if own := [one for one in positions if not one.helper]:
                yield max(own, key=lambda one: one.last_ms), positions

    def find(self, prefix: str) -> list[SandboxSession]:
        """List the sessions whose id has a prefix."""
        found = []
        for terminal in self._sandboxed():
            for own, positions in self._sessions(terminal):
                if own.session.startswith(prefix):
                    title = own.state.title and one_line(own.state.title, 120)
                    repository = identity_of_roots(self._terminals.task(terminal.id).spec.repository)
                    facts = terminal.project or None, title, self._last_ms(positions), repository
                    found.append(SandboxSession(KnownSession(own.agent, own.session, *facts), tuple(positions)))
        return found

    def _last_ms(self, positions: list[ReadPosition]) -> int:
        return max(0, min(max(one.last_ms for one in positions), self._ledger.clock().wall_ms))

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
            self._shown = {id_: session for id_, session in self._shown.items() if id_ in self._positions}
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
                    if readings or self._shown.get(one.id) != one.session:
                        self._show(one)
                    self._recall_resumed(one)
                self._ledger.troubles.pop("sandboxes", None)
            except MeshError as error:
                if self._terminals.get(one.id) is not None:  # Else it was removed meanwhile.
                    self._ledger.troubles["sandboxes"] = f"the use of a terminal is not counted: {error.message}"

    def _recall_resumed(self, terminal: Terminal) -> None:
        """Take a session for idle that has written nothing since its restart; Codex fires no hook before a prompt."""
        last_ms = max((position.last_ms for position in self._positions[terminal.id].values()), default=0)
        if (
            terminal.alive
            and terminal.session
            and 0 < last_ms < terminal.since_ms < self._ledger.clock().wall_ms - RESUME_MS
        ):
            self._hooks.recall_idle(terminal, terminal.since_ms)

    def _show(self, terminal: Terminal) -> None:
        tree = f"{INSIDE_TREE}/{project_folder(self._terminals.task(terminal.id))}"
        for own, positions in self._sessions(terminal):
            key, seen = (own.agent, own.session), _shown_part(own.state, tree)
            totals = self._database.read(token_usage.charged, agent=own.agent, session=own.session)
            bad = sum(one.bad + one.oversized for one in positions)
            stored = StoredSession(*key, seen, tuple(totals), self._last_ms(positions), 0, bad, False, sandboxed=True)
            self._watcher.show_sandboxed(stored, is_current=own.session == terminal.session)
            if own.session == terminal.session and not (self._terminals.get(terminal.id) or terminal).alive:
                self._watcher.terminal_ended(*key)
            elif own.session == terminal.session and seen.event:
                self._hooks.recall_idle(terminal, self._last_ms(positions))
        self._shown[terminal.id] = terminal.session

    def _charge(self, readings: list[FileReading], shrunk: set[Key], connection: Connection) -> None:
        token_usage.charge(connection, readings, {}, self._ledger.clock().wall_ms)
        token_usage.note_shrunk(connection, shrunk)


def _shown_part(state: TranscriptState, tree: str) -> TranscriptState:
    """Remove the paths, which the node would look at, and leave the status within a turn to the hooks.

    Outside a sandbox, the agent's status file and its processes correct a transcript that ends in the middle of a turn.
    The quota shows only in the session's own row and item, and brakes nothing.
    """
    state = replace(state, cwd=tree, folder=tree, edits=(), planned=(), pending=(), person=None)
    if state.event in (Kind.ENDED, Kind.INTERRUPTED, Kind.LIMIT):
        return state
    return replace(state, event="", event_ms=None, final=False)

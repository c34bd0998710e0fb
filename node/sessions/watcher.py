"""Watches the agents' transcripts and processes, and reports changes to the list of sessions.

Each pass finds changed files, reads a limited number of new bytes in a worker thread, stores the results with the new
offsets in one transaction, and computes the state of every session. The next pass follows at once if there is more to
read, else after a second. It polls instead of using file system notifications, whose limits it would otherwise run
into.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import trio

from mesh.base.clock import Now
from mesh.base.db import Database
from mesh.base.errors import Damaged, OurFault
from mesh.link.ticks import next_tick
from node.agents.pricing import PRICES
from node.sessions import detail, store
from node.sessions.processes import AgentProcess, AgentProcesses, in_terminals
from node.sessions.scan import roots
from node.sessions.session_list import HOUR_MS, KEPT_MAX, Listing
from node.sessions.status import Life, is_mid_turn
from node.sessions.store import Key, PromptDecision
from node.sessions.summary import SessionState, Workspace
from node.sessions.transcript_state import Redact
from node.sessions.transcripts import Transcripts
from node.sessions.workspace import read_place

PERIOD_S = 1.0
"""Seconds between two checks of recently changed transcripts."""
PROCESS_PERIOD_S = 2.0
"""Seconds between two checks of the agents' processes, and between updates of states that depend on time."""
BRANCH_PERIOD_S = 10.0
"""Seconds between two checks of a running session's branch; for other sessions it is read once."""
PLACES_MAX = 2_000
"""Folders whose project and branch are remembered; beyond it the oldest are dropped, and read again if needed."""
RETRY_S = 30.0
"""Pause in seconds after a pass that could not be stored, for example on a full disk; the same bytes are read again."""
_CLOSED = Life("gone", "its terminal was closed; Codex's background server still has the session loaded")


@dataclass(frozen=True, slots=True)
class ScanReport:
    """Result of one pass.

    Attributes:
        files: Number of transcripts read.
        bytes_read: Bytes read from transcripts, including those for recognising replaced files.
        decisions: Number of new answers by the user to permission prompts.
        changed: The list of sessions has changed.
        more: There is more to read at once.
    """

    files: int
    bytes_read: int
    lines: int
    decisions: int
    changed: bool
    more: bool


class Watcher:
    """Watches the agents' sessions on this machine.

    Args:
        database: ``sessions.db``, opened with :data:`node.sessions.store.SCHEMA`.
        claude_dirs: Claude Code's folders, such as ``~/.claude``; they need not exist.
        codex_dirs: Codex's folders, such as ``~/.codex``; they need not exist.
        listed_h: Hours after its last activity during which a session without a process is listed.
        redact: Removes secrets and personal data from a text; also called in a worker thread.
        clock: Reads this machine's clocks.
    """

    def __init__(
        self,
        database: Database,
        claude_dirs: Sequence[Path],
        codex_dirs: Sequence[Path],
        listed_h: int,
        redact: Redact,
        clock: Callable[[], Now],
    ) -> None:
        self._database = database
        self._redact = redact
        self._clock = clock
        self._listing = Listing(PRICES, redact, listed_h)
        self._listed_ms = listed_h * HOUR_MS
        self._processes = AgentProcesses(claude_dirs, [root for agent, root in roots((), codex_dirs)])
        self._readers: list[trio.MemorySendChannel[None]] = []
        self.changed = self.changes()
        self._pass = trio.Lock()
        self._transcripts = Transcripts(database, claude_dirs, codex_dirs, redact)
        self._places: dict[str, tuple[Workspace, float]] = {}
        self._next_look_s = float("-inf")
        self._running: list[AgentProcess] = []
        self.disk_trouble = ""
        now = clock()
        for row in store.sessions_since(database.reader, now.wall_ms - self._listed_ms, KEPT_MAX):
            self._load_session((row.agent, row.session))

    @property
    def trouble(self) -> str:
        """Reason why sessions are missing from the list, or empty: an error of the disk, or a transcript that is left out."""
        return self.disk_trouble or self._transcripts.trouble

    def listed(self) -> list[SessionState]:
        """Return the sessions as of the last pass: running ones, and those active in the last ``listed_h`` hours."""
        return self._listing.listed()

    def changes(self) -> trio.MemoryReceiveChannel[None]:
        """Subscribe to changes of the sessions, until the channel is closed; at most one notification waits."""
        send, receive = trio.open_memory_channel[None](1)
        self._readers = [*(reader for reader in self._readers if reader.statistics().open_receive_channels), send]
        return receive

    def life(self, agent: str, session: str) -> Life:
        """Return the evidence about a session's process."""
        return self._listing.life((agent, session))

    def process_of(self, agent: str, session: str) -> AgentProcess | None:
        """Return the running process of a session, as of the last check."""
        return next((found for found in self._running if found.life.state == "alive" and self._session_of(found) == (agent, session)), None)

    def pids(self) -> list[int]:
        """Return the process ids of running sessions, as of the last check."""
        return [running.pid for running in self._running if running.pid is not None and running.life.state == "alive"]

    def decisions(self, limit: int = 100) -> list[PromptDecision]:
        """List the user's answers to permission prompts that the hive has not stored yet, oldest first.

        They stay in the list until :meth:`take_decisions` confirms them, even after a crash.
        """
        return store.decisions_waiting(self._database.reader, limit)

    async def take_decisions(self, taken: Iterable[PromptDecision]) -> None:
        """Confirm that answers are stored elsewhere, so that they are not returned again.

        If cancelled: they may be returned again, with the same ``source_id``.
        """
        names = [decision.source_id for decision in taken]
        now_ms = self._clock().wall_ms
        await self._database.write(lambda connection: store.take_decisions(connection, names, now_ms))

    async def erase_deleted(self) -> None:
        """Remove the text of answers that were stored elsewhere, and then forgotten there, from the database's files."""
        await self._database.erase_deleted()

    async def session_detail(self, prefix: str, listed: Iterable[str] = ()) -> dict[str, Any] | None:
        """Describe one session of this machine for ``session show``.

        Args:
            prefix: The session's id or its start.
            listed: Ids of the sessions of all machines that are listed.

        Returns:
            The session's state, latest events, tokens by model, files and process; None if only another machine has it.

        Raises:
            Usage: No session, or several, have an id with this prefix.
        """
        row = detail.pick(self._database.reader, prefix, listed)
        if row is None:
            return None
        state = next((s for s in self.listed() if (s.body.agent, s.body.session) == (row.agent, row.session)), None)
        life = self._listing.life((row.agent, row.session))
        return await trio.to_thread.run_sync(
            partial(detail.describe, detail.load(self._database.reader, row), state, life, PRICES, self._redact)
        )

    async def recent_events(self, agent: str, session: str) -> list[dict[str, Any]]:
        """Read the latest events of one session of this machine; empty if it has no transcript here."""
        position = store.main_position(self._database.reader, agent, session)
        if position is None or position.helper or store.is_gone(self._database.reader, position.path):
            return []
        return await trio.to_thread.run_sync(detail.recent_events, agent, position.path, self._redact)

    async def scan_once(self) -> ScanReport:
        """Run one pass: find changes, read new lines, store the results, update the states.

        Returns:
            A report; ``more`` means that there is more to read at once.

        Raises:
            StorageFull, OurFault, Damaged: Nothing of this pass was stored; the next one reads the same bytes again.

        If cancelled: the results are stored completely or not at all.
        """
        async with self._pass:
            now = self._clock()
            read = await self._transcripts.read(now)
            touched = {key for key, last_ms in read.touched.items() if last_ms >= now.wall_ms - self._listed_ms or self._listing.knows(key)}
            if read.deleted:
                touched |= {(state.body.agent, state.body.session) for state in self.listed()}
            for key in touched:
                self._load_session(key)
            changed = await self._judge(now, anew=bool(read.files or read.deleted))
            if changed or read.decisions:
                self._wake()
            return ScanReport(read.files, read.bytes_read, read.lines, read.decisions, changed, read.more)

    async def _judge(self, now: Now, *, anew: bool) -> bool:
        """Update the state of every session if something was read or the processes are due for a check."""
        look = now.steady_s >= self._next_look_s
        if look:
            self._running = await trio.to_thread.run_sync(self._processes.look, now)
            self._next_look_s = now.steady_s + PROCESS_PERIOD_S
            self._note_running(now)
        if not (look or anew):
            return False
        await self._read_places(now)
        return self._listing.update({cwd: place for cwd, (place, _) in self._places.items()}, now.wall_ms)

    def _wake(self) -> None:
        for reader in list(self._readers):
            try:
                reader.send_nowait(None)
            except trio.WouldBlock:
                continue
            except trio.BrokenResourceError:
                self._readers.remove(reader)

    def _load_session(self, key: Key) -> None:
        """Load a session from the database into the list."""
        if (stored := self._transcripts.load(key)) is not None:
            self._listing.keep(stored)

    def _note_running(self, now: Now) -> None:
        found = {}
        live: list[str] = []
        closed = self._closed()
        for running in self._running:
            key = self._session_of(running)
            if key is None:
                continue
            found[key] = (_CLOSED if key in closed else running.life, running.note)
            if found[key][0].state == "alive":
                position = store.main_position(self._database.reader, *key)
                live += [position.path] if position else []
                if not self._listing.knows(key):
                    self._load_session(key)
        self._transcripts.follow(live)
        self._listing.note_running(found, now.wall_ms)

    def _closed(self) -> set[Key]:
        """Return the sessions that only Codex's background server still has open; one in the middle of a turn goes on there."""
        served = [store.position_of(self._database.reader, running.path) for running in self._running if running.served and running.path]
        sessions = sorted((p for p in served if p is not None and not p.helper), key=lambda position: -position.last_ms)
        used = in_terminals([((p.agent, p.session), p.state.cwd) for p in sessions], self._processes.terminals)
        return {(p.agent, p.session) for p in sessions if not is_mid_turn(p.state)} - used

    def _session_of(self, running: AgentProcess) -> Key | None:
        if running.path is None:
            return running.agent, running.session
        position = store.position_of(self._database.reader, running.path)
        return None if position is None or position.helper else (position.agent, position.session)

    async def _read_places(self, now: Now) -> None:
        """Read project and branch of new folders, and again for those of running sessions."""
        living = self._listing.living_folders()
        wanted = [
            cwd
            for cwd in self._listing.folders()
            if cwd not in self._places or (cwd in living and now.steady_s - self._places[cwd][1] >= BRANCH_PERIOD_S)
        ]
        if not wanted:
            return
        places = await trio.to_thread.run_sync(lambda: [read_place(cwd) for cwd in wanted])
        for cwd, place in zip(wanted, places, strict=True):
            self._places[cwd] = (place, now.steady_s)
        while len(self._places) > PLACES_MAX:
            del self._places[next(iter(self._places))]


async def run_watch(watcher: Watcher, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
    """Watch until cancelled; reports as started after the first pass.

    After an error of the disk or database, the pass is repeated after RETRY_S; until then ``watcher.disk_trouble`` has
    the reason.

    Args:
        watcher: The watcher.
        task_status: Started after the first pass.

    If cancelled: the results of the current pass are stored completely or not at all.
    """
    started = False
    while True:
        pause_s = 0.0
        try:
            report = await watcher.scan_once()
            watcher.disk_trouble = ""
            if not report.more:
                pause_s = next_tick(PERIOD_S) - trio.current_time()
        except (OurFault, Damaged) as error:
            watcher.disk_trouble = error.message
            pause_s = RETRY_S
        if not started:
            task_status.started()
            started = True
        await trio.sleep(pause_s)

"""Finds running agents: by the status files of Claude Code, and by Codex processes that have a transcript open.

A process is identified by its id and start time, so that a later process with the same id is not mistaken for it. No
signals are sent.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from mesh.base.clock import Now
from node.agents.claude.transcript import NOTE_BYTES_MAX, parse_note_untrusted
from node.agents.transcript import ProcessNote
from node.sessions.status import Life
from node.sessions.store import Key
from node.system.files import read_plain
from node.system.process_table import ProcessFacts, ProcessTable, process_table

NOTES_MAX = 500
"""Status files of Claude Code read at one time; those with the highest process ids come first."""
RECHECK_S = 5.0
"""Seconds until a process that was not an agent is checked again, because a process can start another program. The
longer it has been something else, the longer the pause, up to RECHECK_S_MAX."""
RECHECK_S_MAX = 60.0
SAMPLE_S = 30.0
QUIET_SHARE = 0.005
"""Share of a processor core below which a process counts as idle between two samples."""
_CODEX = "codex"
_SERVER = "app-server"
_MANAGED = "--managed-daemon"
"""Argument of the background server that Codex's terminals share; an editor's own server has none and ends with the editor."""
_NOTE = re.compile(r"[0-9]{1,10}\.json\Z")


@dataclass(frozen=True, slots=True)
class AgentProcess:
    """The process of one session.

    Attributes:
        path: Transcript that the process has open (Codex), or None.
        note: The agent's status file for the process (Claude Code), or None.
        served: The process is Codex's background server. It keeps a session open for some time after its terminal was
            closed, so the process alone does not show that the session is in use.
    """

    agent: str
    session: str
    pid: int | None
    life: Life
    path: str | None = None
    note: ProcessNote | None = None
    served: bool = False


@dataclass(slots=True)
class _Sample:
    cpu_s: float
    at_s: float
    quiet_since_ms: int | None


class AgentProcesses:
    """Finds the processes of all sessions on this machine, repeatedly.

    Args:
        claude_dirs: Claude Code's folders, which contain ``sessions``.
        rollouts: Codex's folders of transcripts, with symbolic links resolved.
        table: Reads processes.

    Attributes:
        terminals: Working folder of each terminal of Codex that uses the background server, as of the last :meth:`look`.
    """

    def __init__(self, claude_dirs: Iterable[Path], rollouts: Iterable[str], table: ProcessTable | None = None) -> None:
        self.terminals: list[str] = []
        self._notes = [folder / "sessions" for folder in claude_dirs]
        self._rollouts = tuple(folder + os.sep for folder in rollouts)
        self._table = table or process_table()
        self._others: dict[int, tuple[float, float]] = {}
        self._samples: dict[tuple[int, str], _Sample] = {}
        self._domain = _domain()

    def look(self, now: Now) -> list[AgentProcess]:
        """Find the agents' processes; blocks for some milliseconds.

        Args:
            now: This machine's clocks.

        Returns:
            Each session with a process, running or ended.
        """
        found = [running for folder in self._notes for running in self._claude(folder, now)] + self._codex(now)
        pids = {running.pid for running in found}
        self._samples = {key: sample for key, sample in self._samples.items() if key[0] in pids}
        return found

    def _claude(self, folder: Path, now: Now) -> list[AgentProcess]:
        try:
            names = [name for name in os.listdir(folder) if _NOTE.match(name)]
        except OSError:
            return []
        names = sorted(names, key=lambda name: -int(name[:-5]))[:NOTES_MAX]
        found: dict[str, AgentProcess] = {}
        for name in names:
            note = self._read_note(folder / name)
            if note is None:
                continue
            running = AgentProcess("claude", note.session, note.pid, self._life(note, now), note=note)
            known = found.get(note.session)
            if known is None or (known.life.state != "alive" and running.life.state == "alive"):
                found[note.session] = running
        return list(found.values())

    def _read_note(self, path: Path) -> ProcessNote | None:
        data = read_plain(path, NOTE_BYTES_MAX + 1)
        note = None if data is None else parse_note_untrusted(data)
        return note if note is not None and f"{note.pid}.json" == path.name else None

    def _life(self, note: ProcessNote, now: Now) -> Life:
        """Verify a status file: process id, start time and process namespace must all match."""
        if note.domain is not None and self._domain and not note.domain.endswith(self._domain):
            return Life("none", "it runs in another process namespace")
        if note.start is None:
            return Life("none", "the agent does not report when its process started")
        facts = self._table.facts(note.pid)
        if facts is None or facts.start != note.start:
            return Life("gone", f"process {note.pid} has ended")
        return self._alive(note.pid, facts, now, note)

    def _alive(self, pid: int, facts: ProcessFacts, now: Now, note: ProcessNote | None) -> Life:
        return Life(
            "alive",
            f"process {pid}",
            word=note.word if note else None,
            waiting_for=note.waiting_for if note else None,
            word_ms=note.word_ms if note else None,
            newest_child_ms=self._table.newest_child_ms(pid, besides=_CODEX),  # Codex starts helpers of its own name.
            children_known=True,
            quiet_since_ms=self._quiet(pid, facts, now),
        )

    def _quiet(self, pid: int, facts: ProcessFacts, now: Now) -> int | None:
        """Return since when a process has been idle, from samples that are SAMPLE_S apart; None if it is not."""
        key = (pid, facts.start)
        sample = self._samples.get(key)
        if sample is None:
            self._samples[key] = _Sample(facts.cpu_s, now.steady_s, None)
            return None
        passed_s = now.steady_s - sample.at_s
        if passed_s >= SAMPLE_S:
            quiet = facts.cpu_s - sample.cpu_s < QUIET_SHARE * passed_s
            since_ms = sample.quiet_since_ms or now.wall_ms - int(passed_s * 1000)
            self._samples[key] = _Sample(facts.cpu_s, now.steady_s, since_ms if quiet else None)
        return self._samples[key].quiet_since_ms

    def _codex(self, now: Now) -> list[AgentProcess]:
        """Find processes named codex that have a transcript open, and the terminals without one."""
        found = []
        self.terminals = []
        if not any(map(os.path.isdir, self._rollouts)):
            return []  # Codex was never used here, so no process can have a transcript open.
        pids = self._table.pids()
        self._others = {pid: self._others[pid] for pid in pids if pid in self._others}
        for pid in pids:
            first_s, last_s = self._others.get(pid, (now.steady_s, float("-inf")))
            if now.steady_s - last_s < min(RECHECK_S_MAX, max(RECHECK_S, last_s - first_s)):
                continue
            if not self._table.name(pid).startswith(_CODEX):
                self._others[pid] = first_s, now.steady_s
                continue
            paths = {path for path in self._table.open_files(pid) if path.startswith(self._rollouts) and path.endswith(".jsonl")}
            facts = self._table.facts(pid)
            arguments, folder = self._table.command(pid)
            if not paths and folder and _SERVER not in arguments and facts is not None and facts.in_terminal:
                self.terminals.append(folder)
            elif paths and facts is not None:
                life = replace(self._alive(pid, facts, now, None), children_shared=len(paths) > 1)
                found += [AgentProcess("codex", "", pid, life, path=path, served=_MANAGED in arguments) for path in sorted(paths)]
        return found


def in_terminals(sessions: Iterable[tuple[Key, str | None]], terminals: Iterable[str]) -> set[Key]:
    """Guess which of the sessions in Codex's background server are open in a terminal, since nothing on the disk says so.

    Args:
        sessions: Each session with its folder, the most recently active first.
        terminals: Working folder of each terminal.

    Returns:
        As many sessions as there are terminals: the newest one in each terminal's folder, and for a terminal without
        one, such as after ``codex -C FOLDER``, the newest of the others.
    """
    rest, free = list(sessions), []
    found: set[Key] = set()
    for terminal in terminals:
        match = next((session for session in rest if session[1] == terminal), None)
        if match is None:
            free.append(terminal)
        else:
            rest.remove(match)
            found.add(match[0])
    return found | {key for key, _ in rest[: len(free)]}


def _domain() -> str:
    """Return the process namespace of this program; empty where there are none."""
    try:
        return os.readlink("/proc/self/ns/pid")
    except OSError:
        return ""

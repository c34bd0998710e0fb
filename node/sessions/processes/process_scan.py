"""Finds running agents: Claude Code by its status files, Codex by its open transcripts, others by their programs, and
those named by hooks.

A process is identified by its id and start time, so that a later process with the same id is not mistaken for it. No
signals are sent.

Its folder does not tell if several terminals share it, or if a terminal has changed to it, as with ``/worktree``.
"""

from __future__ import annotations

import os
import re
import time
from collections.abc import Container, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from mesh.base.clock import Now
from node.base.agents.formats import AgentFolders, sessions_of
from node.base.agents.parts.sessions import STATUS_BYTES_MAX
from node.base.agents.registry import get_agent, names_with
from node.base.agents.transcript import ProcessNote
from node.base.operations.caller import ProcessKey
from node.base.system.files import read_plain
from node.base.system.process_table import ProcessFacts, ProcessTable, process_table
from node.base.system.processes import start_time
from node.base.system.terminal_input import input_of, is_typed_into, is_typing
from node.sessions.processes.terminals import AgentTerminal
from node.sessions.status.status_rules import Life
from node.sessions.transcripts.store import Key

NOTES_MAX = 500
"""Status files of Claude Code read at one time; those with the highest process ids come first."""
RECHECK_S_MAX = 60.0
"""Longest time until a process that was not an agent is checked again, because it can start another program. The pause
is as long as it has been something else."""
STAMP_S = 3.0
"""Age up to which a status file is read in every check: file times are too coarse to show a quick second change."""
SAMPLE_S = 30.0
QUIET_SHARE = 0.005
"""Share of a processor core below which a process counts as idle between two samples."""
ASK_PREFIX = "ask-"
"""Start of the names of the folders in which the node itself asks an agent a question."""
_RESUME = frozenset({"resume", "--resume", "-r", "--continue", "--session"})
_NOTE = re.compile(r"[0-9]{1,10}\.json\Z")

LOGGED_MS = 15_000
"""Time after a session's creation within which its agent has logged the terminal; then the terminal is guessed."""
EARLY_MS = 3_000
"""Time by which a session's creation may lie after the start of a check."""


@dataclass(frozen=True, slots=True)
class AgentProcess:
    """The process of one session.

    Attributes:
        path: Transcript that the process has open (Codex), or None.
        note: The agent's status file for the process (Claude Code), or None.
        served: The process is Codex's background server. It keeps a session open for some time after its terminal was
            closed, so the process alone does not show that the session is in use.
        server: The process is any server of Codex, also that of an editor.
        input_path: Where the process reads its input (Claude Code), or empty.
    """

    agent: str
    session: str
    pid: int | None
    life: Life
    path: str | None = None
    note: ProcessNote | None = None
    served: bool = False
    server: bool = False
    input_path: str = ""

    @property
    def terminal_pid(self) -> int | None:
        """The process that has the session's terminal; None if there is none."""
        return self.life.terminal_pid


@dataclass(frozen=True, slots=True)
class ProcessLook:
    """Result of one check of the processes.

    Attributes:
        found: Each session with a status file or an open transcript, running or ended.
        hooked: The processes named by hooks that still run.
        terminals: The agents' processes whose session is not certain.
        retries: Time of the latest retry of some sessions of Codex.
        openers: The terminal that opened each session of Codex, if several could have; None while that is not known
            yet, 0 if never.
        blank: The sessions that a shared server has loaded and that have no transcript yet, as after ``/clear``.
    """

    found: list[AgentProcess] = field(default_factory=list)
    hooked: list[AgentProcess] = field(default_factory=list)
    terminals: list[AgentTerminal] = field(default_factory=list)
    retries: Mapping[str, int] = field(default_factory=dict)
    openers: Mapping[str, int | None] = field(default_factory=dict)
    blank: list[AgentProcess] = field(default_factory=list)


@dataclass(slots=True)
class _Sample:
    cpu_s: float
    at_s: float
    quiet_since_ms: int | None


class AgentProcesses:
    """Finds the processes of all sessions on this machine, repeatedly.

    Args:
        folders: The agents' folders.
        table: Reads processes.
        tasks_dir: Has the folders with ASK_PREFIX, whose agents are left out.
    """

    def __init__(self, folders: AgentFolders, table: ProcessTable | None = None, tasks_dir: Path | None = None) -> None:
        self._asked = (f"{os.path.realpath(tasks_dir)}/{ASK_PREFIX}",) if tasks_dir else ()
        self._last_notes: dict[str, tuple[object, ProcessNote]] = {}
        self._last_found: dict[int | None, AgentProcess] = {}
        self._parts = {agent: sessions_of(agent) for agent in names_with("sessions")}
        places = [(agent, part, folder) for agent, part in self._parts.items() for folder in folders.get(agent, ())]
        self._notes = [
            (agent, f"{folder}/{part.status_folder}") for agent, part, folder in places if part.status_folder
        ]
        self._open_roots = tuple(
            os.path.realpath(folder / root) + os.sep
            for _, part, folder in places
            if part.keeps_open
            for root in part.roots
        )
        self._table = table or process_table()
        self._others: dict[int, tuple[float, float]] = {}
        self._samples: dict[tuple[int, str], _Sample] = {}
        self._domain = _domain()

    def look(
        self,
        now: Now,
        hooked: Mapping[Key, ProcessKey] | None = None,
        *,
        by_folder: bool = False,
        resting: Container[Key] = (),
    ) -> ProcessLook:
        """Find the agents' processes; blocks for some milliseconds.

        Args:
            now: This machine's clocks.
            hooked: The processes that hook events have named.
            by_folder: There are sessions of agents whose processes are found by their folder.
            resting: Sessions whose child processes and processor use do not matter. While nothing else changes, they
                get the same object as in the last check.
        """
        look = ProcessLook([running for place in self._notes for running in self._by_status(*place, now, resting)])
        self._last_found = {running.pid: running for running in look.found if running.life.state == "alive"}
        if by_folder or any(map(os.path.isdir, self._open_roots)):
            self._search(look, now)
        lives = {running.pid: running.life for running in look.found if running.life.state == "alive"}
        for key, (pid, start_ticks) in (hooked or {}).items():
            if key in resting and pid in self._last_found and self._last_found[pid].session == key[1]:
                continue
            if (facts := self._table.facts(pid)) is not None and start_time(pid) == start_ticks:
                role = sessions_of(key[0]).role_of("", self._table.command(pid)[0])
                life = lives.get(pid) or self._alive(key[0], pid, facts, now)
                life = replace(life, word=None, background=False, started_ms=facts.started_ms)
                look.hooked.append(AgentProcess(*key, pid, life, served=role.shared, server=role.server))
        pids = {running.pid for running in (*look.found, *look.hooked)} | {terminal.pid for terminal in look.terminals}
        self._samples = {key: sample for key, sample in self._samples.items() if key[0] in pids}
        self._last_notes = {path: last for path, last in self._last_notes.items() if last[1].pid in pids}
        return look

    def _by_status(self, agent: str, folder: str, now: Now, resting: Container[Key] = ()) -> list[AgentProcess]:
        try:
            names = [name for name in os.listdir(folder) if _NOTE.match(name)]
        except OSError:
            return []
        names = sorted(names, key=lambda name: -int(name[:-5]))[:NOTES_MAX]
        found: dict[str, AgentProcess] = {}
        for name in names:
            note = self._read_note(agent, f"{folder}/{name}")
            if note is None or (note.cwd or "").startswith(self._asked):
                continue
            running = self._last_found.get(note.pid)
            if running is None or (agent, note.session) not in resting or not self._is_same(running, note):
                life = self._life(agent, note, now)
                path = input_of(note.pid) if life.terminal_pid else ""
                running = AgentProcess(agent, note.session, note.pid, life, note=note, input_path=path)
            known = found.get(note.session)
            if known is None or (known.life.state != "alive" and running.life.state == "alive"):
                found[note.session] = running
        return list(found.values())

    def _is_same(self, running: AgentProcess, note: ProcessNote) -> bool:
        """Check that the status file is unchanged, its process runs, and nobody has begun or ceased to type."""
        return (
            running.note is note
            and (facts := self._table.facts(note.pid)) is not None
            and facts.start == note.start
            and running.life.typing == (facts.in_terminal and is_typed_into(running.input_path))
        )

    def _read_note(self, agent: str, path: str) -> ProcessNote | None:
        try:
            status = os.lstat(path)
        except OSError:
            return None
        stamp = status.st_ino, status.st_size, status.st_ctime_ns
        last_stamp, last = self._last_notes.get(path, (None, None))
        if stamp == last_stamp:
            return last
        is_old = time.time() - status.st_ctime > STAMP_S
        data = read_plain(Path(path), STATUS_BYTES_MAX + 1)
        # It is rewritten in place.
        note = None if data is None else sessions_of(agent).parse_status(data) or last
        if note is None or f"{note.pid}.json" != os.path.basename(path):
            return None
        self._last_notes[path] = stamp if is_old else None, note
        return note

    def _life(self, agent: str, note: ProcessNote, now: Now) -> Life:
        """Verify a status file: process id, start time and process namespace must all match."""
        if note.domain is not None and self._domain and not note.domain.endswith(self._domain):
            return Life("none", "it runs in another process namespace")
        if note.start is None:
            return Life("none", "the agent does not report when its process started")
        word = "idle" if note.word == "shell" else note.word  # The turn is over, and a command runs in the background.
        facts = self._table.facts(note.pid)
        if facts is None or facts.start != note.start:
            return Life("gone", f"process {note.pid} has ended", word=word, word_ms=note.word_ms)
        return replace(
            self._alive(agent, note.pid, facts, now),
            word=word,
            waiting_for=note.waiting_for,
            word_ms=note.word_ms,
            background=note.word == "shell",
        )

    def _alive(self, agent: str, pid: int, facts: ProcessFacts, now: Now) -> Life:
        table, part = self._table, sessions_of(agent)
        children = sorted((found.started_ms, child) for child in table.children(pid) if (found := table.facts(child)))
        helper = part.helper_prefix
        tools = [at_ms for at_ms, child in children if not (helper and table.name(child).startswith(helper))]
        return Life(
            "alive",
            f"process {pid}",
            newest_child_ms=max(tools, default=None),
            children_known=True,
            quiet_since_ms=self._quiet(pid, facts, now),
            pid=pid,
            terminal_pid=pid if facts.in_terminal else None,
            started_ms=facts.started_ms,
            commands={
                thread: at_ms
                for at_ms, child in children
                if part.command_variable and (thread := table.variable(child, part.command_variable))
            },
            typing=facts.in_terminal and is_typing(pid),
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

    def _search(self, look: ProcessLook, now: Now) -> None:
        """Add the agents that have no status files, found among all processes."""
        pids = self._table.pids()
        self._others = {pid: self._others[pid] for pid in pids if pid in self._others}
        for pid in pids:
            first_s, last_s = self._others.get(pid, (now.steady_s, float("-inf")))
            if now.steady_s - last_s < min(RECHECK_S_MAX, last_s - first_s):
                continue
            agent = self._agent_of(pid)
            if agent is None:
                self._others[pid] = first_s, now.steady_s
            elif (facts := self._table.facts(pid)) is not None:
                self._examine(look, agent, pid, facts, now)

    def _agent_of(self, pid: int) -> str | None:
        name = self._table.name(pid).lstrip(".")
        if name.startswith(("node", "MainThread")):
            program, *words = self._table.command(pid)[0] or [""]
            script = os.path.basename(next((word for word in words if not word.startswith("-")), ""))
            if found := next((agent for agent, part in self._parts.items() if script in part.scripts), None):
                return found
            name = os.path.basename(program)  # A program that has Node.js built in.
        for agent, part in self._parts.items():
            if (name and name == part.process_name) or (part.process_prefix and name.startswith(part.process_prefix)):
                return agent
        return None

    def _examine(self, look: ProcessLook, agent: str, pid: int, facts: ProcessFacts, now: Now) -> None:
        arguments, folder = self._table.command(pid)
        part = self._parts[agent]
        role = part.role_of(self._table.name(pid), arguments)
        # Codex also reads the transcripts of earlier sessions as it starts.
        files = self._table.open_files(pid, only_writable=True) if part.keeps_open else []
        paths = sorted(
            {found for path in files if path.startswith(self._open_roots) and (found := part.transcript_of(path))}
        )
        if role.helper:
            terminal = False
        elif part.keeps_open:
            terminal = facts.in_terminal and (bool(paths) or not self._has_other_home(agent, pid))
        else:  # Gemini CLI starts itself again as its own child.
            terminal = all(
                self._agent_of(child) != agent or part.role_of("", self._table.command(child)[0]).helper
                for child in self._table.children(pid)
            )
        if not (paths or terminal):
            return
        life = replace(self._alive(agent, pid, facts, now), children_shared=len(paths) > 1)
        loaded: dict[str, Life] = {}  # A shared server outlasts its sessions, so each starts when it is loaded.
        for path in files if role.shared else ():
            if session := part.lock_owner(path):
                with suppress(OSError):
                    loaded[session] = replace(life, started_ms=os.stat(path).st_mtime_ns // 1_000_000)
        for path in paths:
            own = loaded.pop(next((session for session in loaded if session in path), ""), life)
            look.found.append(AgentProcess(agent, "", pid, own, path, served=role.shared))
        look.blank.extend(AgentProcess(agent, session, pid, own, served=True) for session, own in loaded.items())
        if terminal and folder:
            # While it starts or ends, it has no transcript open.
            standalone = bool(paths) or role.standalone
            resumes = not _RESUME.isdisjoint(arguments)
            look.terminals.append(AgentTerminal(agent, pid, folder, life, resumes, standalone))

    def _has_other_home(self, agent: str, pid: int) -> bool:
        """Check whether a process keeps its sessions in a folder that is not watched, so that it shows none of ours."""
        record, variable = get_agent(agent), self._table.variable
        home = variable(pid, record.folder_variable) or f"{variable(pid, 'HOME')}/{record.folder}"
        return (
            os.path.isabs(home)
            and os.path.isdir(home)
            and os.path.realpath(f"{home}/{self._parts[agent].roots[0]}") + os.sep not in self._open_roots
        )


def _domain() -> str:
    """Return the process namespace of this program; empty where there are none."""
    try:
        return os.readlink("/proc/self/ns/pid")
    except OSError:
        return ""


class Openers:
    """Reads each session's terminal once."""

    def __init__(self, folders: AgentFolders) -> None:
        self._folders = folders
        self._known: dict[str, int | None] = {}
        self._clients: dict[str, int] = {}

    def read(self, look: ProcessLook, now_ms: int) -> dict[str, int | None]:
        """Return the terminals' process ids by session: None while the log may still show one, and 0 if it does not.
        Blocks.
        """
        agents = {one.agent for one in look.terminals if not one.standalone}
        created = {
            found[0]: (one.agent, found[1])
            for one in (*look.found, *look.hooked, *look.blank)
            if one.served and one.agent in agents
            if (found := sessions_of(one.agent).creation_of(one.path or one.session))
        }
        self._known = {session: self._known.get(session) for session in created}
        served = [terminal for terminal in look.terminals if not terminal.standalone]
        running = {terminal.pid for terminal in served}
        self._clients = {client: pid for client, pid in self._clients.items() if pid in running}
        for session, (agent, created_ms) in created.items():
            if self._known[session] is None:
                starts = {terminal.pid: terminal.life.started_ms for terminal in served if terminal.agent == agent}
                pid = sessions_of(agent).opener(self._folders.get(agent, ()), created_ms, starts, self._clients)
                may_come = -EARLY_MS <= now_ms - created_ms < LOGGED_MS
                self._known[session] = 0 if pid is None and not may_come else pid
        return dict(self._known)

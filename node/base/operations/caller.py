"""Caller check: refuses privileged operations to agents and delegated tasks, which run as the same user as the person.

The control socket shows only the user id of a caller, and the agents on this machine have the same one. So an
operation that grants access is refused if the calling process or one of its parents is a delegated task or an agent's
session. Operations that submit work are allowed to agents, but not with the options that grant rights. Operations that
read are told the calling agent, and give it only its own project.

Agents are recognised by process id and start time, or by environment variables that agents set for the
commands they start. This is no security boundary: a process that clears its environment and detaches from its parents
is not recognised (see ``docs/internals/threats.md``). Elsewhere than on Linux and macOS only the user id is checked.

An agent that creates a home for itself, for a demo or a test, may use all operations there, if it also started the
node.
"""

from __future__ import annotations

import json
import os
import pwd
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from mesh.base.errors import OurFault, Refused
from node.base.agents.all_records import MARKS, PROGRAMS, SESSION_VARIABLES
from node.base.home.lock import make_home, write_note
from node.base.home.paths import Home, find_home, read_note
from node.base.operations.operation import Operation
from node.base.system import processes

RUN_IT_YOURSELF = "run it yourself, in a terminal that no agent started"

TASK_MARK = "HIVEMESH_TASK"
AGENT_MARKS = MARKS | {"HIVEMESH_NOTICE"}
"""Environment variables that agents, and nothing else, set for the commands they start, and the node for a rule's
command.
"""
AGENT_PROGRAMS = frozenset(map(str.encode, PROGRAMS))
"""Program names of agents, to recognise commands without the variables above."""
DEPTH_MAX = 64
"""Parent processes of a caller that are checked; further ones are ignored."""
ENVIRON_BYTES_MAX = 1 << 20
"""Bytes of a process's environment that are searched for agents' variables."""
MAKERS_MAX = 8
"""Agents recorded as creators of a home; if there are more, none is recorded, and all are refused."""


class ProcessKey(NamedTuple):
    """Process id and start time, which distinguish a process from a later one with the same id.

    Attributes:
        start_ticks: Start time in clock ticks since boot, field 22 of ``/proc/PID/stat``; on macOS since 1970.
    """

    pid: int
    start_ticks: int


@dataclass(frozen=True, slots=True)
class Process:
    """A caller or one of its parent processes.

    Attributes:
        marked: Its environment contains the variable of a task or agent.
        task: Id of the task in that variable, or empty.
        agent: Its program name is that of an agent.
        session: Id of the agent's session in its environment, or empty.
    """

    key: ProcessKey
    marked: bool
    task: str = ""
    agent: bool = False
    session: str = ""


@dataclass(frozen=True, slots=True)
class CallingAgent:
    """Agent or task from which an operation was called.

    Attributes:
        process: Its process; the topmost one if an agent started another.
        task: Id of the delegated task to which the caller belongs; empty for an agent's session on this machine.
        folder: Working folder of the agent's own process, which a ``cd`` in its shell does not change. Empty for a
            task, below a server, and if the agent's process has ended.
        server: Process id of Codex's server among the caller's parents, or 0. It runs the commands of many sessions,
            and its folder and parents are those of the terminal that happened to start it.
        session: Id of the session as the caller's environment states it, which is no proof.
        project: The only project whose texts it may read; None if that is not known, and it may read none.
        address: Proven id of its session or task, to which the agents that it starts can write; set only by
            ``submit_task``.
        repository: Identity of its project's repository; empty if there is none, or it is not known.
        sure_sessions: If another repository has its project's name, the sessions known to be of its own; else None.
        name: The agent of its session, such as ``codex``; empty if that is not known.
        start: The folder in which its session began.
        is_read_only: Its session may change nothing.
        is_offline: It has stated a sandbox without network.
        waiting_pid: Process of the command that waits for the task which it submits; 0 for a tool, None if none waits.
    """

    process: ProcessKey
    task: str = ""
    folder: str = ""
    server: int = 0
    session: str = ""
    project: str | None = None
    address: str = ""
    repository: str = ""
    sure_sessions: frozenset[str] | None = field(default=None, compare=False, repr=False)
    name: str = ""
    start: str = ""
    is_read_only: bool = False
    is_offline: bool = False
    waiting_pid: int | None = field(default=None, compare=False)


def agents_behind(chain: Sequence[Process], known: Collection[ProcessKey] = ()) -> frozenset[ProcessKey]:
    """Find the agents and tasks that a process was started by.

    An agent's variable is in the environment of the commands it starts, not in its own. So the agent is the parent of
    the topmost process with the variable; if that parent has ended, the process itself is returned.

    Args:
        chain: The process, followed by its parents.
        known: Processes of running agent sessions.

    Returns:
        The responsible processes; empty if a person started it.
    """
    found = {process.key for process in chain if process.agent or process.key in known}
    marked = [at for at, process in enumerate(chain) if process.marked]
    if marked:
        above = marked[-1] + 1
        has_parent = above < len(chain) and chain[above].key.pid > 1
        found.add(chain[above if has_parent else marked[-1]].key)
    return frozenset(found)


@dataclass(frozen=True, slots=True)
class CallerGuard:
    """Checks the callers of one running node.

    Attributes:
        own_agents: Agents that created this home and started this node; they may use all operations.
        proc: The ``/proc`` folder.
    """

    own_agents: frozenset[ProcessKey]
    proc: str = "/proc"

    def admit(
        self, operation: Operation, args: Mapping[str, object], pid: int, known: Callable[[], Collection[ProcessKey]]
    ) -> CallingAgent | None:
        """Allow or refuse a call.

        Args:
            operation: The operation that is called.
            args: Its arguments.
            pid: Id of the calling process, as reported by the kernel; 0 if unknown.
            known: Returns the processes of running agent sessions; called only for operations that are checked.

        Returns:
            The calling agent, without its project; None for a user, and for an unchecked operation.

        Raises:
            Refused: The operation or one of its arguments is only for users, and an agent or task started the caller,
                or the caller has ended.
        """
        if operation.agents == "unchecked":
            return None
        chain, readable = read_chain(pid, self.proc), _readable(self.proc)
        sessions = known()
        command = operation.command or str(operation.name).replace(".", " ")
        if operation.agents == "refused":
            judge(command, chain, sessions, self.own_agents, readable=readable)
            return None
        agent = find_agent(chain, sessions, self.own_agents) if readable else None
        if agent is None:
            return None
        if option := next((option for name, option in operation.person_only.items() if args.get(name)), ""):
            judge(f"{command} {option}", chain, sessions, self.own_agents)
        server = next(
            (process.key.pid for process in reversed(chain) if process.agent and self._is_server(process.key.pid)), 0
        )
        return replace(agent, server=server, folder="" if server else self._folder(agent, chain, sessions))

    def _is_server(self, pid: int) -> bool:
        if processes.DARWIN:
            from node.base.system.darwin import arguments

            return b"app-server" in arguments(pid)[0]
        try:
            with open(f"{self.proc}/{pid}/cmdline", "rb") as file:
                return b"app-server" in file.read(ENVIRON_BYTES_MAX).split(b"\0")
        except OSError:
            return False

    def _folder(self, agent: CallingAgent, chain: Sequence[Process], known: Collection[ProcessKey]) -> str:
        """Return the working folder of an agent's process; empty if that is a task's executor, or a command whose agent
        has ended.
        """
        process = next((process for process in chain if process.key == agent.process), None)
        if process is None or not (process.agent or process.key in known or not (process.marked or agent.task)):
            return ""
        return working_folder(process.key.pid, self.proc)


def working_folder(pid: int, proc: str = "/proc") -> str:
    """Return the working folder of a process; empty if it cannot be read."""
    if processes.DARWIN:
        from node.base.system.process_table import OtherProcesses

        return OtherProcesses().command(pid)[1]
    try:
        return os.readlink(f"{proc}/{pid}/cwd")
    except OSError:
        return ""


def find_agent(
    chain: Sequence[Process], known: Collection[ProcessKey], excused: frozenset[ProcessKey]
) -> CallingAgent | None:
    """Find the agent that a call comes from.

    Args:
        chain: The caller, followed by its parents; empty if they could not be read, which counts as an agent.
        known: Processes of running agent sessions.
        excused: Agents that created this home.

    Returns:
        The agent, or None if a user called.
    """
    found = agents_behind(chain, known)
    if chain and found <= excused:
        return None
    topmost = next((process.key for process in reversed(chain) if process.key in found), ProcessKey(0, 0))
    # A task can change the variable for the processes that it starts, but not for the topmost one.
    task = next((process.task for process in reversed(chain) if process.task), "")
    return CallingAgent(
        topmost, task, session=next((process.session for process in reversed(chain) if process.session), "")
    )


def judge(
    command: str,
    chain: Sequence[Process],
    known: Collection[ProcessKey],
    excused: frozenset[ProcessKey],
    *,
    readable: bool = True,
) -> None:
    """Decide about a call of a privileged operation.

    Args:
        command: The operation as a person types it, for the message.
        chain: The caller, followed by its parents; empty if they could not be read.
        known: Processes of running agent sessions.
        excused: Agents that created this home.
        readable: This platform shows other processes.

    Raises:
        Refused: An agent or task started the caller, or the caller is unknown.
    """
    if not readable:
        return
    if not chain:
        raise Refused(
            f"{command} was refused: the calling process cannot be identified",
            reason="caller_unknown",
            hint=RUN_IT_YOURSELF,
        )
    if agents_behind(chain, known) <= excused:
        return
    who = "a delegated task" if any(process.task for process in chain) else "an agent's session"
    raise Refused(
        f"{command} was refused: it was called from within {who}", reason="agent_caller", hint=RUN_IT_YOURSELF
    )


def read_chain(pid: int, proc: str = "/proc", *, depth_max: int = DEPTH_MAX) -> list[Process]:
    """Read a process and its parents.

    Args:
        pid: Id of the process.
        proc: The ``/proc`` folder.
        depth_max: Number of processes to read.

    Returns:
        The process, followed by its parents; empty if it has ended or cannot be read.
    """
    chain: list[Process] = []
    while (
        pid > 0
        and len(chain) < depth_max
        and (found := _read_darwin(pid) if processes.DARWIN else _read_linux(pid, proc))
    ):
        name, parent, start_ticks, entries = found
        variables = {
            os.fsdecode(key): os.fsdecode(value) for key, _, value in (entry.partition(b"=") for entry in entries)
        }
        marked = TASK_MARK in variables or not AGENT_MARKS.isdisjoint(variables)
        chain.append(
            Process(
                ProcessKey(pid, start_ticks),
                marked,
                variables.get(TASK_MARK, ""),
                name in AGENT_PROGRAMS,
                next(filter(None, map(variables.get, SESSION_VARIABLES)), ""),
            )
        )
        pid = parent
    return chain


def _read_linux(pid: int, proc: str) -> tuple[bytes, int, int, list[bytes]] | None:
    """Return a process's name, parent, start time and environment; that of another user's process cannot be read."""
    try:
        with open(f"{proc}/{pid}/stat", "rb") as file:
            # The program's name is in parentheses and may contain anything, including parentheses.
            head, _, tail = file.read(4096).rpartition(b")")
        columns = tail.split()
        parent, start_ticks = int(columns[1]), int(columns[19])
    except (OSError, IndexError, ValueError):
        return None
    entries = []
    with suppress(OSError), open(f"{proc}/{pid}/environ", "rb") as file:
        entries = file.read(ENVIRON_BYTES_MAX).split(b"\0")
    return head.partition(b"(")[2], parent, start_ticks, entries


def _read_darwin(pid: int) -> tuple[bytes, int, int, list[bytes]] | None:
    from node.base.system import darwin

    found = darwin.entry(pid)
    if found is None:
        return None
    words, entries = darwin.arguments(pid)
    return (
        os.fsencode(darwin.program_name(found.name, [os.fsdecode(word) for word in words[:1]])),
        found.parent,
        found.start_ticks,
        entries,
    )


def _readable(proc: str) -> bool:
    return processes.start_time(os.getpid()) != 0 if processes.DARWIN else os.path.exists(f"{proc}/self/stat")


def open_guard(home: Home, behind: frozenset[ProcessKey], *, fresh: bool, proc: str = "/proc") -> CallerGuard:
    """Create the caller check of a starting node.

    Args:
        home: The node's folders, locked by this process.
        behind: Agents that started this node, determined before the process detached from its parents.
        fresh: This start creates the home's identity; then ``behind`` is recorded as its creators, unless it has some.
        proc: The ``/proc`` folder.

    Returns:
        The caller check.
    """
    if fresh:
        _record_makers(home, behind, proc)
    return CallerGuard(behind & read_makers(home, proc), proc)


def _makers_file(home: Home) -> str:
    return os.path.join(home.data_dir, "run", "makers")


def _record_makers(home: Home, behind: frozenset[ProcessKey], proc: str) -> None:
    """Record who changes a home first; it may get rules and hooks long before a node runs on it."""
    path = _makers_file(home)
    if not os.path.lexists(path):
        write_note(path, json.dumps([_boot(proc), *(behind if len(behind) <= MAKERS_MAX else ())]))


def agents_behind_me(proc: str = "/proc") -> frozenset[ProcessKey]:
    """Find the agents and tasks that started this process, as far as their variables show."""
    return agents_behind(read_chain(os.getpid(), proc))


def read_makers(home: Home, proc: str = "/proc") -> frozenset[ProcessKey]:
    """Return the agents that created a home; empty if a person did, or after a reboot."""
    text = read_note(_makers_file(home))
    try:
        boot, *keys = json.loads(text)
        makers = frozenset(ProcessKey(int(pid), int(start_ticks)) for pid, start_ticks in keys)
    except (ValueError, TypeError):
        return frozenset()
    return makers if boot == _boot(proc) and not _borrows_settings(home) else frozenset()


def _borrows_settings(home: Home) -> bool:
    """Check whether a home has its own data but the settings file of the user's usual home, as with another
    ``XDG_DATA_HOME``.
    """
    environs = [{}, {**os.environ, "HIVEMESH_HOME": ""}, {"XDG_CONFIG_HOME": os.environ.get("XDG_CONFIG_HOME", "")}]
    with suppress(KeyError):
        environs.append({"HOME": pwd.getpwuid(os.getuid()).pw_dir})
    real, usual = os.path.realpath, (find_home(None, environ) for environ in environs)
    return any(
        real(one.config_file) == real(home.config_file) and real(one.data_dir) != real(home.data_dir) and _is_made(one)
        for one in usual
    )


def _is_made(home: Home) -> bool:
    return home.identity_dir.exists() or os.path.lexists(_makers_file(home))


def _boot(proc: str) -> str:
    return processes.boot_id() if processes.DARWIN else read_note(f"{proc}/sys/kernel/random/boot_id")


def refuse_agents_here(command: str, home: Home, proc: str = "/proc", *, creates: bool = True) -> None:
    """Refuse a privileged operation that a command runs itself because no node is running.

    Args:
        command: The operation as a person types it, for the message.
        home: The node's folders; if nobody has changed them yet, everything is allowed.
        proc: The ``/proc`` folder.
        creates: The operation changes a new home, so that its caller becomes the creator.

    Raises:
        Refused: An agent or task started this process.
    """
    if _is_made(home) or _borrows_settings(home):
        judge(command, read_chain(os.getpid(), proc), (), read_makers(home, proc), readable=_readable(proc))
    elif creates:
        make_home(home)
        with suppress(OurFault):  # The operation cannot write there either, and names the file that the user means.
            _record_makers(home, agents_behind_me(proc), proc)

"""Kills the remaining processes of a task whose executor is gone or no longer responds.

They are never searched by name. Killed are the processes of this user whose environment contains the task's mark (its
executor's does), their descendants, and the command's main process, which is known by pid and start time.
"""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path

from node.base.system.processes import DARWIN, descendants, send_signal, start_time
from node.tasks.executor.main import MARK
from node.tasks.launcher.executor_handle import has_started, read_exit, read_main_process

TERMINAL_MARK = "HIVEMESH_TERMINAL"
"""Environment variable with the id of a terminal. Unlike the mark of a task, it does not make a process an agent's."""
RELEASED_EXECUTOR = b"node.tasks.supervisor"
"""Part of the command line of every executor of the first release: its module's name in that version."""
ENVIRON_BYTES_MAX = 1 << 20
"""Bytes searched of a process's environment for a task's mark; a process with the mark after that is not found."""
ROUNDS_MAX = 20
"""Rounds in which a task's remaining processes are searched and killed; processes that still multiply after that are
left.
"""
ROUND_S = 0.02


def continue_stopped(task: str) -> None:
    """Send SIGCONT to a task's executor and all processes with the task's mark, in case they were stopped."""
    for pid in _marked(task):
        send_signal(pid, signal.SIGCONT)


def task_processes(task: str) -> set[int]:
    """List the processes with a task's mark, and their descendants; blocks."""
    return _found(task, 0)


def lacks_modules(folder: Path, task: str, inode: int = 0) -> bool:
    """Check whether a task's command cannot start after its setup script, because an update removed modules that its
    executor still has to load.

    Only executors of the first release (commit b149e15) load modules while they run: those of the egress proxy, for
    each sandbox. Later ones have all modules in memory (``bundle``).

    Args:
        folder: Folder of a task with a setup script and a sandbox.
        task: Value of HIVEMESH_TASK in its environment.
        inode: Inode of the folder, or 0.
    """
    if (exit_ := read_exit(folder, inode)) is not None:
        # ``bwrap`` itself was ended: no proxy was there to read from its pipe.
        return exit_.status == -signal.SIGPIPE
    if has_started(folder, inode):
        return False
    # The executor and the setup script's proxy, which is a fork of it. Their sixth argument is the folder from which
    # they load modules.
    places = [
        words[5] for words in map(_command_line, _marked(task)) if len(words) > 5 and RELEASED_EXECUTOR in words[4]
    ]
    return len(places) > 1 and not os.path.exists(os.path.join(places[0], b"node/tasks/outflow.py"))


def kill_processes(folder: Path, task: str, inode: int = 0, executor: int = 0) -> int:
    """Kill all processes of a task, its executor last and only if it is running.

    All processes are stopped before any is killed, and searched again until none is found, so that none can start
    another one meanwhile. After ROUNDS_MAX rounds the remaining ones are left.

    Args:
        folder: The task's folder.
        task: Value of HIVEMESH_TASK in its environment.
        inode: Inode of the folder, or 0.
        executor: Pid of its executor if that is a child of this process that was not collected yet; else 0.

    Returns:
        Number of killed processes, without the executor.
    """
    killed: set[int] = set()
    born = _born(folder, inode)
    for _ in range(ROUNDS_MAX):
        found = _found(task, executor) | {pid for pid, started in born.items() if start_time(pid) == started}
        rest = found - {executor}
        if not rest:
            break
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid in rest | (_found(task, executor) - {executor}):
                send_signal(pid, number)
                killed.add(pid)
        time.sleep(ROUND_S)
    if executor:
        send_signal(executor, signal.SIGKILL)
    return len(killed)


def _found(task: str, executor: int) -> set[int]:
    roots = _marked(task) | ({executor} if executor else set())
    return roots | {pid for root in roots for pid in descendants(root)}


def _born(folder: Path, inode: int) -> dict[int, int]:
    """Return the command's main process and its descendants with their start times, if that pid still belongs to the
    same process.
    """
    pid, started = read_main_process(folder, inode)
    if not started or start_time(pid) != started:
        return {}
    return {pid: started} | {below: start_time(below) for below in descendants(pid)}


def _command_line(pid: int) -> list[bytes]:
    """Read the arguments of a process; none if it has ended."""
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return []


def _marked(task: str) -> set[int]:
    """Find the running processes whose environment contains a task's mark, except this one."""
    markers = {f"{name}={task}".encode() for name in (MARK, TERMINAL_MARK)}
    if DARWIN:
        from node.base.system.darwin import arguments, entries

        return {one.pid for one in entries() if not markers.isdisjoint(arguments(one.pid)[1])} - {os.getpid()}
    found = set()
    for entry in Path("/proc").glob("[0-9]*/environ"):
        try:
            with entry.open("rb") as file:
                if not markers.isdisjoint(file.read(ENVIRON_BYTES_MAX).split(b"\0")):
                    found.add(int(entry.parent.name))
        except OSError:
            continue
    return found - {os.getpid()}

"""Facts about the processes of this user, read without signals: from ``/proc`` on Linux, through psutil elsewhere.

Both readers have the same methods. Linux has its own because it is asked every second, and psutil takes ten times as
long there.
"""

from __future__ import annotations

import os
import stat
import time
from contextlib import suppress
from typing import NamedTuple

from node.base.system import processes
from node.base.system.processes import LINUX, parents, stat_fields

CHILDREN_MAX = 200
"""Child processes whose start time is read; further ones are ignored."""
HANDLES_MAX = 1_000
"""Open files of a process that are listed; further ones are ignored."""
THREADS_MAX = 500
"""Threads of a process whose children are listed; those of further ones are ignored."""
ARGUMENTS_BYTES_MAX = 64 << 10
"""Bytes of a process's arguments or environment that are read; the rest is cut off."""
_HERTZ = os.sysconf("SC_CLK_TCK")


class ProcessFacts(NamedTuple):
    """A running process.

    Attributes:
        start: When it started, as Claude Code writes it into its status files: clock ticks since boot on Linux,
            elsewhere the ``lstart`` of ``ps`` in UTC. With the process id it tells a process from a later one with the
            same id.
        cpu_s: Processor time it has used.
        in_terminal: It has a controlling terminal.
        started_ms: When it started, in milliseconds since 1970.
    """

    start: str
    cpu_s: float
    in_terminal: bool = False
    started_ms: int = 0


class LinuxProcesses:
    """Reads ``/proc``."""

    def pids(self) -> list[int]:
        """List all process ids."""
        return [int(name) for name in os.listdir("/proc") if name.isdigit()]

    def facts(self, pid: int) -> ProcessFacts | None:
        """Read a process; None if it has ended."""
        fields = stat_fields(pid)
        if len(fields) < 20 or fields[0] in (b"Z", b"X"):
            return None
        boot_ms = round(1000 * (time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)))
        started_ms = boot_ms + int(fields[19]) * 1000 // _HERTZ
        return ProcessFacts(
            fields[19].decode(), (int(fields[11]) + int(fields[12])) / _HERTZ, fields[4] != b"0", started_ms
        )

    def name(self, pid: int) -> str:
        """Read the name of a process's program; empty if the process has ended."""
        try:
            with open(f"/proc/{pid}/comm", "rb", buffering=0) as file:  # A node does this for every process.
                return file.read(64).rstrip(b"\n").decode(errors="replace")
        except OSError:
            return ""

    def command(self, pid: int) -> tuple[list[str], str]:
        """Read a process's command line and working directory; empty if the process has ended."""
        try:
            with open(f"/proc/{pid}/cmdline", "rb") as file:
                return [os.fsdecode(part) for part in file.read(ARGUMENTS_BYTES_MAX).split(b"\0")], os.readlink(
                    f"/proc/{pid}/cwd"
                )
        except OSError:
            return [], ""

    def children(self, pid: int) -> list[int]:
        """List the ids of a process's children."""
        try:
            children = []
            for thread in os.listdir(f"/proc/{pid}/task")[:THREADS_MAX]:  # Each thread has its own children.
                with open(f"/proc/{pid}/task/{thread}/children", encoding="ascii") as file:
                    children += [int(child) for child in file.read().split()[:CHILDREN_MAX]]
        except OSError:  # A kernel that is built without this file, or a thread that ended.
            children = [child for child, parent in parents().items() if parent == pid][:CHILDREN_MAX]
        return children

    def variable(self, pid: int, name: str) -> str:
        """Read one environment variable of a process."""
        try:
            with open(f"/proc/{pid}/environ", "rb") as file:
                return os.fsdecode(
                    (b"\0" + file.read(ARGUMENTS_BYTES_MAX)).partition(f"\0{name}=".encode())[2].partition(b"\0")[0]
                )
        except OSError:
            return ""

    def open_files(self, pid: int, *, only_writable: bool = False) -> list[str]:
        """List the paths of a process's open files."""
        found = []
        with suppress(OSError):
            for handle in os.listdir(f"/proc/{pid}/fd")[:HANDLES_MAX]:
                link = f"/proc/{pid}/fd/{handle}"
                with suppress(FileNotFoundError):  # It was closed meanwhile.
                    # The link's own permissions are the mode in which the file was opened.
                    if not only_writable or os.lstat(link).st_mode & stat.S_IWUSR:
                        found.append(os.readlink(link))
        return found


class OtherProcesses:
    """Reads through psutil, which Linux installations do not have."""

    def __init__(self) -> None:
        import psutil

        self._psutil = psutil

    def pids(self) -> list[int]:
        """List all process ids."""
        return self._psutil.pids()

    def facts(self, pid: int) -> ProcessFacts | None:
        """Read a process; None if it has ended."""
        try:
            process = self._psutil.Process(pid)
            if process.status() == self._psutil.STATUS_ZOMBIE:
                return None
            used, start_s, terminal = process.cpu_times(), process.create_time(), process.terminal()
        except self._psutil.Error:
            return None
        if processes.DARWIN:
            from node.base.system.darwin import entry

            if found := entry(pid):
                start_s, terminal = found.start_ticks / 100, found.terminal
        return ProcessFacts(
            time.strftime("%a %b %e %H:%M:%S %Y", time.gmtime(start_s)),
            used.user + used.system,
            bool(terminal),
            int(start_s * 1000),
        )

    def name(self, pid: int) -> str:
        """Read the name of a process's program; empty if the process has ended."""
        from node.base.system.darwin import program_name

        try:
            name = self._psutil.Process(pid).name()
            return program_name(name, self.command(pid)[0] if name[:1].isdigit() else [])
        except self._psutil.Error:
            return ""

    def command(self, pid: int) -> tuple[list[str], str]:
        """Read a process's command line and working directory; empty if the process has ended."""
        try:
            process = self._psutil.Process(pid)
            return process.cmdline(), process.cwd()
        except self._psutil.Error:
            return [], ""

    def children(self, pid: int) -> list[int]:
        """List the ids of a process's children."""
        try:
            return [child.pid for child in self._psutil.Process(pid).children()[:CHILDREN_MAX]]
        except self._psutil.Error:
            return []

    def variable(self, pid: int, name: str) -> str:
        """Read one environment variable of a process."""
        try:
            return self._psutil.Process(pid).environ().get(name, "")
        except self._psutil.Error:
            return ""

    def open_files(self, pid: int, *, only_writable: bool = False) -> list[str]:
        """List the paths of a process's open files; on macOS, psutil does not know their mode."""
        try:
            files = self._psutil.Process(pid).open_files()[:HANDLES_MAX]
        except self._psutil.Error:
            return []
        return [file.path for file in files if not only_writable or getattr(file, "mode", None) != "r"]


ProcessTable = LinuxProcesses | OtherProcesses
"""Reads facts about processes; a process that has ended or belongs to another user has none."""


def process_table() -> ProcessTable:
    """Make the reader for this system."""
    return LinuxProcesses() if LINUX else OtherProcesses()

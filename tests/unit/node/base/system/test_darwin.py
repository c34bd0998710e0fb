"""Processes on macOS, against a stand-in for its C library.

The bytes are constructed: ``kinfo_proc`` from its fields as golang.org/x/sys generates them from Apple's headers
(unix/ztypes_darwin_arm64.go). The values in them are from ``tests.support.fakes.mac``, which names the Macs'
recordings. The names ``2.1.233`` and ``claude.exe``, and the paths beside them, are as users report them in
anthropics/claude-code, issues 87199, 74641 and 50662.
"""

from __future__ import annotations

import ctypes as c
import json
import os
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.base import db
from mesh.base.errors import Refused
from mesh.discovery.interfaces import LocalAddress, choose_announced
from node.base.home.paths import control_address, find_home
from node.base.operations.caller import CallerGuard, ProcessKey, read_chain
from node.base.system import darwin, process_terminal, processes
from node.base.system.process_table import OtherProcesses
from node.sessions.processes.process_scan import AgentProcesses
from node.tasks.launcher import kill
from tests.support.fakes import mac as recorded
from tests.support.fakes.operations import OPERATIONS

I, P, L = c.c_int32, c.c_void_p, c.c_int64  # noqa: E741


def struct(*fields: object) -> type[c.Structure]:
    named = [field if isinstance(field, tuple) else (f"_{number}", field) for number, field in enumerate(fields)]
    return type("Struct", (c.Structure,), {"_fields_": named})


TIME = struct(("s", L), ("us", I))
PROC = struct(
    ("start", TIME),
    P,
    P,
    I,
    ("stat", c.c_int8),
    ("pid", I),
    I,
    I,
    P,
    P,
    I * 5,
    P,
    P,
    I,
    I,
    TIME * 3,
    L * 3,
    I,
    P,
    I,
    P,
    I * 4,
    c.c_int8 * 3,
    ("comm", c.c_char * 17),
    P,
    P,
    c.c_int16 * 2,
    P,
)
EPROC = struct(
    P,
    P,
    struct(c.c_int8 * 72, P, I * 6),
    struct(I, I, c.c_int16, I * 16),
    struct(I, P, I * 5, P * 3),
    ("ppid", I),
    I,
    c.c_int16,
    ("tdev", I),
    I,
    P,
    c.c_char * 8,
    I,
    c.c_int16 * 3,
    I,
    c.c_char * 12,
    I * 5,
)
KINFO = struct(("proc", PROC), ("eproc", EPROC))
ME, START_S = os.getpid(), 1_790_000_000
LOGIN, SHELL, CLAUDE, TOOL_SHELL, COMMAND, TYPED = range(ME + 1, ME + 7)


class Mac:
    """A kernel with Terminal's ``login``, a shell, Claude Code and a command of each."""

    def __init__(self) -> None:
        self.table: dict[int, bytes] = {}
        self.arguments: dict[int, bytes] = {}
        self.add(0, 0, "kernel_task")
        self.add(1, 0, "launchd")
        self.add(ME, 1, "python3.11", "hivemesh up")
        self.add(LOGIN, 1, "login")
        self.add(SHELL, LOGIN, "zsh", "-zsh")
        self.add(CLAUDE, SHELL, "2.1.233", "claude --resume", "TERM=xterm")
        self.add(TOOL_SHELL, CLAUDE, "zsh", "/bin/zsh -c hivemesh")
        self.add(COMMAND, TOOL_SHELL, "python3.11", "python hivemesh", "TERM=xterm CLAUDECODE=1")
        self.add(TYPED, SHELL, "python3.11", "python hivemesh run --env CLAUDECODE=1", "TERM=xterm")

    def add(
        self,
        pid: int,
        parent: int,
        name: str,
        words: str = "",
        variables: str = "",
        state: int = 2,
        tty: int = -1,
        start_s: int = 0,
    ) -> None:
        one = KINFO.from_buffer_copy(b"\xee" * c.sizeof(KINFO))
        one.proc.pid, one.proc.stat, one.proc.comm, one.eproc.ppid = pid, state, name.encode(), parent
        one.proc.start.s, one.proc.start.us = start_s or START_S + pid, 250_000
        one.eproc.tdev = tty if tty < 0 else 16 << 24 | tty
        self.table[pid] = bytes(one)
        if words:
            strings = "\0".join([*words.split(), *variables.split(), "", "", *recorded.KERNEL_STRINGS, ""])
            self.arguments[pid] = (
                len(words.split()).to_bytes(4, "little") + f"/some/where/{name}\0\0\0\0{strings}".encode()
            )

    def sysctl(self, name: list[int], count: int, buffer: c.Array[c.c_char], size: object, *_: object) -> int:
        match list(name)[:count]:
            case [1, 14, 0]:
                found: bytes | None = b"".join(self.table.values())
            case [1, 14, 1, pid]:
                found = self.table.get(pid, b"")
            case [1, 49, pid]:
                found = self.arguments.get(pid)
        return self._answer(found, buffer, size)

    def sysctlbyname(self, name: bytes, buffer: c.Array[c.c_char], size: object, *_: object) -> int:
        return self._answer(
            {b"kern.bootsessionuuid": recorded.SYSCTL["kern.bootsessionuuid"].encode() + b"\0"}.get(name), buffer, size
        )

    def _answer(self, found: bytes | None, buffer: c.Array[c.c_char], size: object) -> int:
        room = c.cast(size, c.POINTER(c.c_size_t))
        if found is None or len(found) > room[0]:
            return -1
        buffer[: len(found)], room[0] = found, len(found)
        return 0


@pytest.fixture
def mac(monkeypatch: pytest.MonkeyPatch) -> Mac:
    kernel = Mac()
    monkeypatch.setattr(darwin, "_libc", lambda: kernel)
    for module in (processes, kill):
        monkeypatch.setattr(module, "DARWIN", True)
    monkeypatch.setattr(OtherProcesses, "command", lambda _, pid: (["claude"], f"/Users/ana/{pid}"))
    return kernel


def test_a_process_is_read_from_the_kernels_structure(mac: Mac):
    assert c.sizeof(KINFO) == 0x288
    assert darwin.entry(CLAUDE) == (CLAUDE, SHELL, (START_S + CLAUDE) * 100 + 25, b"R", "2.1.233", "")
    assert darwin.arguments(TYPED)[0][-1] == b"CLAUDECODE=1"
    assert (darwin.entry(TYPED + 1), processes.start_time(TYPED + 1), darwin.arguments(LOGIN)) == (None, 0, ([], []))
    assert processes.boot_id() == recorded.SYSCTL["kern.bootsessionuuid"]
    assert int(recorded.SYSCTL["kern.argmax"]) <= darwin.ARGUMENTS_BYTES_MAX
    assert int(recorded.SYSCTL["kern.maxproc"]) <= darwin.PROCESSES_MAX


def test_a_command_in_terminal_is_a_persons_although_roots_login_stands_above_it(mac: Mac):
    for pid, parent, user, tty, name in recorded.PROCESSES:
        mac.add(pid, parent, name, name if user else "", tty=tty)
    assert [process.key.pid for process in read_chain(609)] == [609, 606, 556, 1]
    assert CallerGuard(frozenset()).admit(OPERATIONS["invite"], {}, 609, tuple) is None
    assert (process_terminal.tty_of(609), process_terminal.tty_of(556)) == ("/dev/ttys000", "")


def test_a_recorded_session_stays_alive_after_the_clock_was_set_and_has_a_terminal_newer_than_the_node(
    mac: Mac, tmp_path: Path
):
    """psutil 7.1 shifts start times when the clock is set, and knows only the terminals that existed at its
    first call.
    """
    note = recorded.CLAUDE_STATUS
    start_s = note["startedAt"] // 1000 - 2
    mac.add(note["pid"], SHELL, "2.1.257", "claude", tty=12, start_s=start_s)
    used = SimpleNamespace(user=1.0, system=0.5)
    process = SimpleNamespace(
        status=str, cpu_times=lambda: used, create_time=lambda: start_s + 3.0, terminal=lambda: None, children=list
    )
    table = OtherProcesses()
    table._psutil = SimpleNamespace(Process=lambda _: process, Error=OSError, STATUS_ZOMBIE="zombie")
    (tmp_path / "sessions").mkdir()
    (tmp_path / f"sessions/{note['pid']}.json").write_text(json.dumps(note))
    scan = AgentProcesses({"claude": [tmp_path]}, table)
    scan._domain = ""
    (found,) = scan._by_status(
        "claude", str(tmp_path / "sessions"), SimpleNamespace(steady_s=0.0, wall_ms=note["startedAt"])
    )
    assert (found.life.state, found.life.word, found.terminal_pid) == ("alive", "busy", note["pid"])


def test_the_address_of_the_wlan_is_announced_and_none_of_apples_own_or_of_virtual_machines():
    addresses = [LocalAddress(name, 0, host, 24, True) for name, host in recorded.ADDRESSES]
    assert choose_announced(addresses) == ("192.168.1.221",)


def test_of_a_macs_file_systems_only_the_network_disk_is_refused():
    assert [name for name in recorded.FILE_SYSTEMS if name in db._NETWORK_FILE_SYSTEMS] == ["afpfs"]


def test_stopped_and_ended_processes_are_told_apart(mac: Mac):
    mac.add(TOOL_SHELL, CLAUDE, "zsh", state=4)
    mac.add(TYPED, SHELL, "python3.11", state=5)
    assert [processes.state_and_start(pid)[0] for pid in (CLAUDE, TOOL_SHELL, TYPED)] == [b"R", b"T", b"Z"]
    assert processes.descendants(SHELL) == [CLAUDE, TOOL_SHELL, COMMAND]


def test_a_busy_mac_is_listed_whole(mac: Mac):
    mac.table |= dict.fromkeys(range(TYPED + 1, TYPED + 3000), mac.table[LOGIN])
    assert len(darwin.entries()) == len(mac.table)


def test_an_agent_is_refused_and_a_person_in_the_same_terminal_is_not(mac: Mac):
    guard = CallerGuard(frozenset())
    assert [process.key.pid for process in read_chain(TYPED)] == [TYPED, SHELL, LOGIN, 1]
    assert guard.admit(OPERATIONS["invite"], {}, TYPED, tuple) is None
    with pytest.raises(Refused, match="an agent's session"):
        guard.admit(OPERATIONS["invite"], {}, COMMAND, tuple)
    with pytest.raises(Refused, match="cannot be identified"):
        guard.admit(OPERATIONS["invite"], {}, TYPED + 1, tuple)


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("2.1.233", "claude"),
        ("2.1.201", "/Users/a/.local/share/claude/versions/2.1.201 --bg-spare"),
        ("claude.exe", "claude"),
    ],
)
def test_the_calling_session_is_found_although_its_shell_hides_its_variables(mac: Mac, name: str, words: str):
    mac.add(CLAUDE, SHELL, name, words)
    agent = CallerGuard(frozenset()).admit(OPERATIONS["mail.send"], {}, COMMAND, tuple)
    assert agent is not None
    assert (agent.process, agent.folder, agent.server) == (
        ProcessKey(CLAUDE, processes.start_time(CLAUDE)),
        f"/Users/ana/{CLAUDE}",
        0,
    )


def test_the_server_of_codex_is_recognised(mac: Mac):
    mac.add(CLAUDE, SHELL, "codex", "codex app-server")
    agent = CallerGuard(frozenset()).admit(OPERATIONS["mail.send"], {}, COMMAND, tuple)
    assert agent is not None
    assert (agent.server, agent.folder) == (CLAUDE, "")


def test_a_kernel_with_another_structure_locks_nobody_out(mac: Mac):
    mac.table = {pid: raw[8:] for pid, raw in mac.table.items()}
    assert CallerGuard(frozenset()).admit(OPERATIONS["invite"], {}, TYPED, tuple) is None


def test_the_processes_of_a_task_are_found_by_its_mark(mac: Mac):
    mac.add(TOOL_SHELL, 1, "python3.11", "python", "HIVEMESH_TASK=t1")
    assert kill.task_processes("t1") == {TOOL_SHELL, COMMAND}
    assert kill.task_processes("t") == set()


def test_psutils_name_of_claude_code_is_corrected(mac: Mac):
    table = OtherProcesses()
    table._psutil = SimpleNamespace(Process=lambda pid: SimpleNamespace(name=lambda: "2.1.233"), Error=OSError)
    assert table.name(CLAUDE) == "claude"


def test_the_home_has_no_space_and_its_socket_fits(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(sys, "platform", "darwin")
    home = find_home(None, {"HOME": "/Users/ana", "XDG_DATA_HOME": "/elsewhere"})
    assert (str(home.config_file), str(home.log_dir)) == (
        "/Users/ana/.local/share/hivemesh/config.toml",
        "/Users/ana/Library/Logs/hivemesh",
    )
    assert control_address(home) == "/Users/ana/.local/share/hivemesh/run/control.sock"

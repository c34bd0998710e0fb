"""Both readers of processes agree, with each other and with what Claude Code writes down."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from node.base.system.process_table import LinuxProcesses, OtherProcesses
from tests.process.nodes import until

TABLES = [LinuxProcesses(), OtherProcesses()]
CODE = """
import subprocess, sys, threading
ended = threading.Event()
def run():
    child = subprocess.Popen(['sleep', '60'])
    print(child.pid, flush=True)
    ended.wait()
    child.kill()
threading.Thread(target=run).start()
sys.stdin.read()
ended.set()
"""


@pytest.fixture
def parent(tmp_path: Path) -> Iterator[tuple[int, int]]:
    """A process with an open file, and one child that another thread started; gives both ids."""
    with (
        (tmp_path / "held").open("w") as held,
        subprocess.Popen(
            [sys.executable, "-c", CODE], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=held
        ) as process,
    ):
        assert process.stdout is not None
        child = psutil.Process(int(process.stdout.readline()))
        # Popen can return during exec, before the kernel shows the new name, arguments and environment.
        until("the child sleeps", lambda: child.status() == psutil.STATUS_SLEEPING)
        yield process.pid, child.pid


@pytest.mark.parametrize("table", TABLES, ids=["linux", "other"])
def test_what_a_process_is(table: LinuxProcesses | OtherProcesses, parent: tuple[int, int], tmp_path: Path) -> None:
    pid, child = parent
    assert {pid, child} <= set(table.pids())
    assert table.name(child) == "sleep"
    arguments, folder = table.command(child)
    assert (arguments[:2], folder) == (["sleep", "60"], os.getcwd())
    assert os.path.realpath(tmp_path / "held") in table.open_files(pid)
    assert os.path.realpath(tmp_path / "held") in table.open_files(pid, only_writable=True)
    assert (table.children(pid), table.children(child)) == ([child], [])
    facts = table.facts(child)
    assert facts is not None
    assert abs(facts.started_ms - time.time() * 1000) < 60_000
    assert (table.variable(child, "PATH"), table.variable(child, "ATH")) == (os.environ["PATH"], "")


@pytest.mark.parametrize("table", TABLES, ids=["linux", "other"])
def test_one_that_has_ended_is_gone_before_it_is_collected(table: LinuxProcesses | OtherProcesses) -> None:
    process = subprocess.Popen(["true"])
    os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
    assert table.facts(process.pid) is None
    process.wait()
    assert table.command(process.pid) == ([], "")
    assert (
        table.facts(process.pid),
        table.name(process.pid),
        table.open_files(process.pid),
        table.children(process.pid),
    ) == (None, "", [], [])


@pytest.mark.skipif(not os.path.exists("/proc/self/fd"), reason="needs /proc")
def test_a_file_that_is_closed_meanwhile_hides_no_other(tmp_path: Path) -> None:
    """The handle that lists the open files is such a file."""
    with (tmp_path / "first").open("w") as first, (tmp_path / "held").open("w"):
        first.close()
        assert os.path.realpath(tmp_path / "held") in LinuxProcesses().open_files(os.getpid())


def test_start_times_are_written_as_claude_code_does(parent: tuple[int, int]) -> None:
    pid, _ = parent
    linux, other = (table.facts(pid) for table in TABLES)
    assert linux is not None
    assert other is not None
    assert linux.start == Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19]
    said = subprocess.run(
        ["ps", "-o", "lstart=", "-p", str(pid)],
        env={**os.environ, "LC_ALL": "C", "TZ": "UTC"},
        capture_output=True,
        text=True,
        check=True,
    )
    form = "%a %b %d %H:%M:%S %Y"
    # On Linux, ps and psutil round the time of the boot each in their way.
    assert (
        abs(time.mktime(time.strptime(other.start, form)) - time.mktime(time.strptime(said.stdout.strip(), form))) <= 1
    )

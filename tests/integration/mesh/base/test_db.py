"""Databases with other processes, kills and full disks."""

from __future__ import annotations

import os
import re
import shutil
import signal
import stat
import subprocess
import sys
import time
from pathlib import Path

import pytest
import trio

from mesh.base import db
from mesh.base.db import Connection, Database
from tests.unit.mesh.base.test_db import SCHEMA, add_one, count, filled

ROOT = Path(__file__).parents[4]


def child(code: str, *arguments: object) -> subprocess.Popen[str]:
    command = [sys.executable, "-c", code, *map(str, arguments)]
    return subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


ADDING = """
import sys
from pathlib import Path
from mesh.base.db import Database
from tests.unit.mesh.base.test_db import SCHEMA, add_one
database = Database(Path(sys.argv[1]), SCHEMA, durable=False)
for _ in range(int(sys.argv[2])):
    database.write_now(add_one)
print("done", flush=True)
"""


async def test_eight_tasks_and_a_second_process_read_then_write_without_a_lock_error(tmp_path: Path):
    """No error, exact sum."""
    path = tmp_path / "x.db"
    database = Database(path, SCHEMA, durable=False)
    other = child(ADDING, path, 200)

    async def add() -> None:
        for _ in range(100):
            await database.write(add_one)

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            for _ in range(8):
                nursery.start_soon(add)
        out, problems = await trio.to_thread.run_sync(other.communicate)
    assert (out, problems, other.returncode) == ("done\n", "", 0)
    assert count(database) == 8 * 100 + 200
    database.close()


async def test_many_questions_writes_and_child_processes_at_once_do_no_harm(tmp_path: Path):
    """One reader and one writer a file, both of this process; what is spawned meanwhile inherits
    nothing of them.
    """
    database = Database(tmp_path / "x.db", SCHEMA)
    descriptors: list[str] = []

    async def ask() -> None:
        for _ in range(20):
            assert count(database) >= 0
            await database.write(add_one)

    async def spawn() -> None:
        for _ in range(5):
            done = await trio.run_process(["ls", "-l", "/proc/self/fd"], capture_stdout=True)
            descriptors.append(done.stdout.decode())

    async with trio.open_nursery() as nursery:
        for _ in range(50):
            nursery.start_soon(ask)
        nursery.start_soon(spawn)
    assert count(database) == 50 * 20
    assert len(descriptors) == 5
    assert not any("x.db" in listed for listed in descriptors)
    database.close()


@pytest.mark.skipif(shutil.which("strace") is None, reason="strace is not installed")
def test_acknowledged_writes_are_synced_first(tmp_path: Path):
    """The sync precedes the acknowledgement, in the order of system calls."""
    writing = WRITING.replace("while True:", "for _ in range(3):")
    trace = tmp_path / "trace"
    command = [
        "strace",
        "-f",
        "-o",
        str(trace),
        "-e",
        "trace=fsync,fdatasync,write",
        sys.executable,
        "-c",
        writing,
        str(tmp_path / "x.db"),
    ]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)
    if "ptrace" in done.stderr or "Operation not permitted" in done.stderr:
        pytest.skip("tracing is not allowed here")
    assert done.stdout.split() == ["1", "2", "3"]
    lines = trace.read_text().splitlines()
    said = [at for at, line in enumerate(lines) if re.search(r'write\(1, "[123](\\n)?", [12]\)', line)]
    synced = [at for at, line in enumerate(lines) if "sync(" in line and "= 0" in line]
    assert len(said) == 3
    before = 0
    for at in said:
        assert any(before <= sync < at for sync in synced), "a word without a sync before it"
        before = at


COPYING = """
import itertools, sys
from pathlib import Path
from mesh.base.db import Database
from tests.unit.mesh.base.test_db import SCHEMA
database = Database(Path(sys.argv[1]), SCHEMA)
for number in itertools.count(1):
    database.write_now(lambda c: c.execute("INSERT INTO blob VALUES (?)", (b"%d" % number,)))
    print(number, flush=True)
"""


def test_a_checked_backup_with_all_commits_is_kept_before_a_migration(tmp_path: Path):
    """Whole with its log while others write, private, named in one step; the last one stays."""
    path = tmp_path / "x.db"
    filled(path)
    writer = child(COPYING, path)
    assert writer.stdout is not None
    try:
        committed = int(writer.stdout.readline())
        for _ in range(10):
            while committed % 5:
                committed = int(writer.stdout.readline())
            connection = Connection(str(path))
            db._keep_copy(connection, path, 1)
            connection.close()
            kept = Connection(str(tmp_path / "x.db.version-1"))
            assert kept.execute("PRAGMA integrity_check").get == "ok"
            assert (
                kept.execute("SELECT max(CAST(CAST(data AS TEXT) AS INTEGER)) FROM blob WHERE length(data)<20").get
                >= committed
            )
            kept.close()
            committed = int(writer.stdout.readline())
    finally:
        writer.kill()
        writer.communicate()
    Database(path, (*SCHEMA, "CREATE TABLE later (x)")).close()
    assert stat.S_IMODE((tmp_path / "x.db.version-1").stat().st_mode) == 0o600
    Database(path, (*SCHEMA, "CREATE TABLE later (x)", "CREATE TABLE last (x)")).close()
    assert sorted(p.name for p in tmp_path.iterdir() if "version" in p.name or "copy" in p.name) == ["x.db.version-2"]


def two_processes_migrate(path: Path) -> list[subprocess.Popen[str]]:
    code = """
import sys
from pathlib import Path
from mesh.base.db import Database
from tests.unit.mesh.base.test_db import SCHEMA
Database(Path(sys.argv[1]), (*SCHEMA, "CREATE TABLE later (x)")).close()
"""
    return [child(code, path) for _ in range(3)]


def test_processes_that_open_a_new_file_at_once_make_it_once(tmp_path: Path):
    for started in two_processes_migrate(tmp_path / "x.db"):
        assert started.communicate(timeout=60) == ("", "")
        assert started.returncode == 0


def test_an_unreadable_folder_is_our_fault(tmp_path: Path):
    """Run as a user without permission: a real process and a real refusal by the kernel."""
    if os.geteuid() != 0:
        pytest.skip("only root can start a process as somebody else")
    folder = tmp_path / "closed"
    folder.mkdir(mode=0o700)
    filled(folder / "x.db", rows=1)
    code = """
import ctypes, os, sys
from pathlib import Path
from mesh.base.db import Database
from mesh.base.errors import OurFault
os.setgid(65534); os.setuid(65534)
try:
    Database(Path(sys.argv[1]), ())
except OurFault as fault:
    print("our fault:", fault.message)
"""
    out, problems = child(code, folder / "x.db").communicate(timeout=60)
    assert out.startswith("our fault:"), problems


WRITING = """
import sys
from pathlib import Path
from mesh.base.db import Database
from tests.unit.mesh.base.test_db import SCHEMA, add_one
database = Database(Path(sys.argv[1]), SCHEMA)
while True:
    print(database.write_now(add_one), flush=True)
"""


def test_a_killed_process_loses_nothing_it_acknowledged(tmp_path: Path):
    """kill -9 in a write loop, again and again on one file."""
    path = tmp_path / "x.db"
    acknowledged = 0
    for round_number in range(6):
        writer = child(WRITING, path)
        assert writer.stdout is not None
        deadline_s = time.monotonic() + 30
        for line in writer.stdout:
            acknowledged = int(line)
            if acknowledged >= (round_number + 1) * 20 + round_number:
                break
            assert time.monotonic() < deadline_s
        writer.send_signal(signal.SIGKILL)
        rest = writer.stdout.read()  # communicate() would pass over the lines that were read ahead.
        writer.communicate(timeout=30)
        whole = [line for line in rest.splitlines(keepends=True) if line.endswith("\n")]
        acknowledged = int(whole[-1]) if whole else acknowledged
        database = Database(path, SCHEMA)
        assert database.reader.execute("PRAGMA integrity_check").get == "ok"
        assert acknowledged <= count(database) <= acknowledged + 1
        database.close()
        acknowledged = max(acknowledged, 0)


FULL = """
import os, sys
from pathlib import Path
from mesh.base.db import Database, StorageFull
from mesh.base.readonly_db import write_whole
from mesh.base.errors import OurFault
from tests.unit.mesh.base.test_db import SCHEMA
folder = Path(sys.argv[1])
database = Database(folder / "x.db", SCHEMA)
kept = full = 0
for number in range(2000):
    try:
        database.write_now(lambda c: c.execute("INSERT INTO blob (rowid, data) VALUES (?, ?)", (number, os.urandom(3000))))
        kept += 1
    except StorageFull:
        full += 1
        if full == 3:
            break
assert full == 3, (kept, full)
try:
    Database(folder / "y.db", SCHEMA)
except OurFault as fault:
    print("second file:", type(fault).__name__)
try:
    write_whole(folder / "z.db", "CREATE TABLE blob (data)", lambda c: [c.execute("INSERT INTO blob VALUES (?)", (os.urandom(3000),)) for _ in range(50)])
except OurFault as fault:
    print("whole file:", type(fault).__name__, sorted(p.name for p in folder.iterdir() if p.name.startswith((".z", "z"))))
database.close()
(folder / "ballast").unlink()
database = Database(folder / "x.db", SCHEMA)
rows = database.reader.execute("SELECT count(*) FROM blob").get
assert rows == kept, (rows, kept)
assert database.reader.execute("PRAGMA integrity_check").get == "ok"
database.write_now(lambda c: c.execute("INSERT INTO blob VALUES (1)"))
print("kept all")
"""  # noqa: E501


def test_a_really_full_disk_loses_nothing_acknowledged(tmp_path: Path):
    """A tmpfs of two megabytes in a mount namespace of its own."""
    script = tmp_path / "full.py"
    script.write_text(FULL)
    disk = tmp_path / "disk"
    disk.mkdir()
    command = (
        f"mount -t tmpfs -o size=2m tmpfs {disk} && head -c 400000 /dev/zero > {disk}/ballast && exec "
        f"{sys.executable} {script} {disk}"
    )
    flags = ["-m"] if os.geteuid() == 0 else ["-rm"]
    if (
        shutil.which("unshare") is None
        or subprocess.run(["unshare", *flags, "true"], capture_output=True, check=False).returncode
    ):
        pytest.skip("mount namespaces cannot be made here")
    done = subprocess.run(
        ["unshare", *flags, "sh", "-c", command],
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines()[0].startswith("second file: ")
    assert done.stdout.splitlines()[1:] == ["whole file: StorageFull []", "kept all"]

"""Ending a command lets a real ``psql`` cancel its statement, and no shell goes on to its next command."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from node.base.operations.caller import ProcessKey
from node.base.system.processes import start_time
from node.sessions.processes.family import ProcessFamily
from tests.process.nodes import until

PROGRAMS = next((path.parent for path in Path("/usr/lib/postgresql").glob("*/bin/initdb")), None)
pytestmark = pytest.mark.skipif(PROGRAMS is None, reason="PostgreSQL is not installed")


@pytest.fixture(scope="module")
def psql() -> Iterator[str]:
    """The command line of a client, for a server that has only a Unix socket."""
    user = "nobody" if os.geteuid() == 0 else None  # PostgreSQL refuses root.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        if user:
            shutil.chown(folder, user)

        def run(program: str, *words: str) -> None:
            subprocess.run([PROGRAMS / program, "-D", "data", *words], cwd=folder, user=user, check=True)

        run("initdb", "--no-sync", "--auth=trust", "--username=postgres")
        run("pg_ctl", "-l", "log", "-o", f"-k {folder} -c listen_addresses=", "start")
        yield f"{PROGRAMS}/psql -XAtq -h {folder} -U postgres"
        run("pg_ctl", "-m", "immediate", "stop")


@pytest.mark.parametrize(
    ("shell", "before", "files"),
    [
        ("sh", "", []),
        ("bash", "", []),
        ("bash", "trap '' TERM;", []),
        ("bash", "trap ': > cleaned' EXIT;", ["cleaned"]),
    ],
)
def test_an_update_is_cancelled(psql: str, tmp_path: Path, shell: str, before: str, files: list[str]) -> None:
    def query(statement: str) -> str:
        return subprocess.check_output([*psql.split(), "-c", statement], text=True).strip()

    def is_updating() -> bool:
        return bool(query("SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'UPDATE%'"))

    query("DROP TABLE IF EXISTS stock; CREATE TABLE stock AS SELECT 20 AS amount")
    line = f"{before} {psql} -c 'UPDATE stock SET amount = 0 FROM pg_sleep(15)'; touch after"
    with subprocess.Popen([shell, "-c", line], cwd=tmp_path, start_new_session=True) as command:
        until("the statement runs", is_updating)
        assert trio.run(ProcessFamily(ProcessKey(command.pid, start_time(command.pid))).end)
    until("the statement has ended", lambda: not is_updating())
    assert query("SELECT amount FROM stock") == "20"
    assert os.listdir(tmp_path) == files

"""Time and memory of ``backup`` and ``restore``, for a usual home and one of ten times its size.

A usual home has 30 000 events, 500 tasks and 10 000 entries of spending. Argon2id takes 256 MiB for a moment whatever
the size, so memory is also shown for the lowest cost of the passphrase.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path

from mesh.base.names import TaskId
from node.base.home.paths import Home
from node.base.journal import store as journal_store
from node.limits.spend import store as spend_store
from node.limits.spend.entries import Amount
from node.tasks.state import store as task_store
from tests.integration.node.machines.backup.test_restore import task
from tests.unit.node.machines.backup.homes import PASSPHRASE, empty, founded, sql

_PROGRAM = """
import sys
from node.machines.backup import archive
from node.cli.entry import main
if sys.argv.pop(1) == "low":
    archive.Cost.__new__.__defaults__ = (1, 1)
code = main()
with open("/proc/self/status") as file:
    print(next(line.split()[1] for line in file if line.startswith("VmHWM")))
sys.exit(code)
"""


def _fill(home: Home, times: int) -> None:
    fields = (
        {
            "session": os.urandom(16).hex(),
            "tool": "Bash",
            "verdict": "allow",
            "command": f"pytest -q tests/test_{at}.py " * 6,
        }
        for at in range(30_000 * times)
    )
    sql(
        home,
        "journal.db",
        lambda connection: journal_store.append(
            connection, (journal_store.Entry(at, "gate.decided", one) for at, one in enumerate(fields))
        ),
    )
    done = task(1, "worked", "done")
    tasks = (replace(done, key=replace(done.key, task=TaskId(os.urandom(16)))) for _ in range(500 * times))
    sql(home, "tasks.db", lambda connection: task_store.put_tasks(connection, tasks))
    amounts = {(slot, "model"): Amount(9, 9, False, 9) for slot in range(100)}
    sql(
        home,
        "spend.db",
        lambda connection: [
            spend_store.put_own(connection, "claude", str(at), "shop", amounts, 1) for at in range(100 * times)
        ],
    )


def _run(cost: str, *words: object) -> str:
    started_s = time.monotonic()
    command = [sys.executable, "-c", _PROGRAM, cost, "--json", "--yes", *map(str, words)]
    done = subprocess.run(
        command, env=os.environ | {"HIVEMESH_PASSPHRASE": PASSPHRASE}, capture_output=True, text=True, check=True
    )
    return f"{time.monotonic() - started_s:5.1f} s {int(done.stdout.split()[-1]) / 1024:4.0f} MB"


def main() -> None:
    """Print the figures."""
    for times in (1, 10):
        with tempfile.TemporaryDirectory() as name:
            home, file = Path(name, "home"), Path(name, "backup")
            _fill(founded(empty(home)), times)
            print(f"{times} x a usual home, {sum(path.stat().st_size for path in home.glob('*.db')) / 1e6:.0f} MB")
            for cost in ("usual", "low"):
                print(
                    f"  {cost:5} cost  backup {_run(cost, '--home', home, 'backup', file)} "
                    f"({file.stat().st_size / 1e6:.1f} MB)",
                    end="",
                )
                print(
                    f"   restore on a new machine {_run(cost, '--home', Path(name, cost), 'restore', file)}", flush=True
                )
            print(f"  low   cost  restore on the same machine {_run('low', '--home', home, 'restore', file)}")


if __name__ == "__main__":
    main()

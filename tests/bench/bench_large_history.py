"""A task with a tree of 15 kB whose history holds 1.1 GB of deleted files.

``python -m tests.bench.bench_large_history``. Needs that much free disk space.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from tests.bench.bench_commands import open_machines, timed


def repository(folder: Path) -> Path:
    def commit() -> None:
        git = ["git", "-c", "core.compression=0", "-c", "user.name=t", "-c", "user.email=t@example.invalid"]
        subprocess.run([*git, "add", "-A"], cwd=folder, check=True)
        subprocess.run([*git, "commit", "-qm", "change"], cwd=folder, check=True)

    subprocess.run(["git", "init", "-q", "-b", "main", folder], check=True)
    for _ in range(11):
        (folder / "large").write_bytes(os.urandom(100_000_000))
        commit()
    (folder / "large").unlink()
    for number in range(100):
        (folder / f"{number}.txt").write_text(os.urandom(75).hex())
    commit()
    os.sync()
    return folder


def main() -> None:
    with open_machines() as machines:
        tree = repository(machines.folder / "tree")
        first, second = (timed([*machines.run, "--", "true"], cwd=tree) * 1000 for _ in range(2))
        print(f"  a 15 kB tree with 1.1 GB of history: the first run {first:.0f} ms, the second {second:.0f} ms")


if __name__ == "__main__":
    main()

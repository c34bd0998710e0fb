"""Tasks for ``any`` among real processes that die: each starts at most once, and is done or named in the inbox."""

from __future__ import annotations

import os
import random
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from tests.process.coordination import operate
from tests.process.matrix import FINAL
from tests.process.nodes import Node, open_network, repository, until

FULL_DISK = """import shutil, sys
from node.cli.entry import main
usage = shutil.disk_usage
shutil.disk_usage = lambda path: usage(path)._replace(free=1_000_000)
sys.exit(main())
"""


def lines_in(path: Path) -> list[str]:
    return path.read_text().split() if path.exists() else []


def ended_rows(laptop: Node) -> list[dict]:
    rows = operate(laptop, "tasks")
    return rows if all(row["state"] in FINAL for row in rows) else []


def kill_tasks_of(worker: Node) -> None:
    """Kill the executors of a worker's tasks, and the commands, which have noted their processes and parents."""
    for path in worker.network.folder.glob("began-*"):
        for line in lines_in(path):
            place, executor, command = line.split(":")
            if Path(place).is_relative_to(worker.home) and not path.with_name(f"ended-{path.name[6:]}").exists():
                for pid in (executor, command):
                    with suppress(ProcessLookupError):
                        os.kill(int(pid), signal.SIGKILL)


def test_fifty_tasks_get_past_a_full_a_slow_and_a_rebooted_worker(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, *workers = network.mesh("laptop", "full", "slow", "rebooted", "fourth", "fifth", "sixth")
        full, slow, rebooted = workers[:3]
        for worker in workers:
            worker.ask("config", "set", "tasks.slots", "2")
        (tmp_path / "full_disk.py").write_text(FULL_DISK)
        full.end()
        full.up("--runs", "mine", through=(str(tmp_path / "full_disk.py"),))
        until("the full worker is back", lambda: laptop.sees(full))
        top, lengths, gate = repository(laptop), random.Random(117), tmp_path / "gate"

        def send(number: int, length_s: float) -> str:
            script = (
                f"echo $PWD:$PPID:$$ >> {tmp_path}/began-{number}; until [ -e {gate} ]; do sleep 0.3; done; "
                f"sleep {length_s}; case $PWD in {slow.home}/*) sleep {3 * length_s};; esac; "
                f"echo x >> {tmp_path}/ended-{number}"
            )
            args = {"node": "any", "argv": ["sh", "-c", script], "cwd": str(top), "tree": True, "detach": True}
            return operate(laptop, "run", **args)["task"]

        with ThreadPoolExecutor(4) as threads:
            tasks = list(threads.map(send, range(50), [lengths.uniform(0.1, 1.5) for _ in range(50)]))
        until("every slot is taken", lambda: len(list(tmp_path.glob("began-*"))) == 10)
        until("all have arrived", lambda: {row["state"] for row in operate(laptop, "tasks")} == {"accepted", "running"})
        cut = {
            row["task"] for row in operate(laptop, "tasks") if (row["name"], row["state"]) == ("rebooted", "running")
        }
        rebooted.kill()
        kill_tasks_of(rebooted)
        gate.touch()
        rebooted.up("--runs", "mine")

        rows = {row["task"]: row for row in until("all have ended", lambda: ended_rows(laptop), 120)}
        assert (len(rows), len(cut)) == (50, 2)
        for number, task in enumerate(tasks):
            counts = [len(lines_in(tmp_path / f"{what}-{number}")) for what in ("began", "ended")]
            assert (rows[task]["state"], counts) == (("lost", [1, 0]) if task in cut else ("done", [1, 1]))
        assert full.ask("task", "list") == []
        assert any(earlier["name"] == "slow" for row in rows.values() for earlier in row["moved_from"])
        until("the inbox has both", lambda: "2 tasks did not finish: 2 lost" in str(laptop.ask("inbox")))
        [item] = laptop.ask("inbox")
        assert {task for task in tasks if task[:12] in item["command"]} == cut

"""Tasks for ``any`` among real processes that die: each starts at most once, and is done or named in the inbox."""

from __future__ import annotations

import os
import signal
from collections import Counter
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
TASKS, RUNNING = 14, 6
"""Three workers have room, each with two slots; so each also gets tasks that wait."""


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


def test_tasks_get_past_a_full_a_slow_and_a_rebooted_worker(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, *workers = network.mesh("laptop", "full", "slow", "rebooted", "fourth")
        full, slow, rebooted = workers[:3]
        for worker in workers:
            worker.ask("config", "set", "tasks.slots", "2")
        (tmp_path / "full_disk.py").write_text(FULL_DISK)
        full.end()
        full.up("--runs", "mine", through=(str(tmp_path / "full_disk.py"),))
        until("the full worker is back", lambda: laptop.sees(full))
        top, gate, slow_gate = repository(laptop), tmp_path / "gate", tmp_path / "slow-gate"

        def send(number: int) -> str:
            script = (
                f"echo $PWD:$PPID:$$ >> {tmp_path}/began-{number}; "
                f"case $PWD in {slow.home}/*) gate={slow_gate};; *) gate={gate};; esac; "
                f"until [ -e $gate ]; do sleep 0.3; done; echo x >> {tmp_path}/ended-{number}"
            )
            args = {"node": "any", "argv": ["sh", "-c", script], "cwd": str(top), "tree": True, "detach": True}
            return operate(laptop, "run", **args)["task"]

        def have_all_arrived() -> bool:
            states = Counter(row["state"] for row in operate(laptop, "tasks"))
            return states == {"running": RUNNING, "accepted": TASKS - RUNNING}

        def has_one_left_the_slow_worker() -> bool:
            return any(earlier["name"] == "slow" for row in operate(laptop, "tasks") for earlier in row["moved_from"])

        with ThreadPoolExecutor(4) as threads:
            tasks = list(threads.map(send, range(TASKS)))
        until("every slot is taken", lambda: sum(len(lines_in(path)) for path in tmp_path.glob("began-*")) == RUNNING)
        until("all have arrived", have_all_arrived)
        cut = {
            row["task"] for row in operate(laptop, "tasks") if (row["name"], row["state"]) == ("rebooted", "running")
        }
        rebooted.kill()
        kill_tasks_of(rebooted)
        gate.touch()
        rebooted.up("--runs", "mine")
        until("a waiting task has left the slow worker", has_one_left_the_slow_worker, 120)
        slow_gate.touch()

        rows = {row["task"]: row for row in until("all have ended", lambda: ended_rows(laptop), 120)}
        assert (len(rows), len(cut)) == (TASKS, 2)
        for number, task in enumerate(tasks):
            counts = [len(lines_in(tmp_path / f"{what}-{number}")) for what in ("began", "ended")]
            assert (rows[task]["state"], counts) == (("lost", [1, 0]) if task in cut else ("done", [1, 1]))
        assert full.ask("task", "list") == []
        until("the inbox has both", lambda: "2 tasks did not finish: 2 lost" in str(laptop.ask("inbox")))
        [item] = laptop.ask("inbox")
        assert {task for task in tasks if task[:12] in item["command"]} == cut

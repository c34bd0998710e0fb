"""A requester or a worker dies at each step of a task's move: the task runs once, or the inbox names it."""

from __future__ import annotations

import os
import random
import signal
from pathlib import Path

from tests.process.coordination import operate
from tests.process.matrix import FINAL, Point, Watch
from tests.process.nodes import Network, Node, open_network, repository, until
from tests.support.fakes.ports import free_port

POINTS = Path(__file__).parents[1] / "points.py"
SAMPLED = 6
"""Deaths that an ordinary run tries; ``HIVEMESH_MOVES=all`` tries every one."""


def lines_in(path: Path) -> list[str]:
    return path.read_text().split() if path.exists() else []


def ended_rows(laptop: Node) -> list[dict]:
    rows = operate(laptop, "tasks")
    return rows if all(row["state"] in FINAL for row in rows) else []


class Move:
    """A task that waits on ``first`` and moves to ``second``, with every point of the three nodes watched."""

    def __init__(self, network: Network) -> None:
        self.folder = network.folder
        self.watch = Watch(self.folder / "watch", self._kill)
        self.nodes = {name: network.node(name) for name in ("requester", "first", "second")}
        self._ports = {name: free_port() for name in self.nodes}
        self._rounds = 0
        self.deaths = 0
        for name in self.nodes:
            self._up(name)
        self.requester, self.first, self.second = self.nodes.values()
        for worker in (self.first, self.second):
            network.pair(self.requester, worker)
        self.first.ask("config", "set", "runs", "mine")
        self.first.ask("config", "set", "tasks.slots", "1")
        self.top = repository(self.requester)

    def _up(self, name: str) -> None:
        through = (str(POINTS), str(self.folder / "watch"), name)
        self.nodes[name].up(listen=f"127.0.0.1:{self._ports[name]}", through=through)

    def _kill(self, victim: str, _supervisor: int) -> bool:
        process = self.nodes[victim].process
        assert process is not None
        os.kill(process.pid, signal.SIGKILL)
        self.deaths += 1
        return True

    def _send(self, machine: str, script: str, state: str) -> str:
        args = {"node": machine, "argv": ["sh", "-c", script], "cwd": str(self.top), "tree": True, "detach": True}
        task = operate(self.requester, "run", **args)["task"]
        until(f"it is {state}", lambda: self._row(task)["state"] == state)
        return task

    def _row(self, task: str) -> dict:
        [row] = [row for row in operate(self.requester, "tasks") if row["task"] == task]
        return row

    def play(self, point: Point | None = None, victim: str = "") -> str:
        """Let one task move, kill the victim at the point, and check the end; returns its state and machine."""
        self._rounds += 1
        starts, gate = self.folder / f"starts-{self._rounds}", self.folder / f"gate-{self._rounds}"
        until("all are linked", lambda: self.requester.sees(self.first, self.second))
        self.second.ask("config", "set", "runs", "off")
        self._send("first", f"until [ -e {gate} ]; do sleep 0.1; done", "running")
        task = self._send("any", f"echo x >> {starts}", "accepted")
        deaths = self.deaths
        self.watch.arm(point, victim)
        self.second.ask("config", "set", "runs", "mine")
        if point is None:
            until("it has run", lambda: self._row(task)["state"] == "done")
        else:
            # The number of reports is chance, so a round may lack its point.
            until(f"{point} is reached", lambda: self.deaths > deaths or starts.exists())
            self.watch.arm(None, "")
        if self.deaths > deaths:
            self.nodes[victim].end(None)
            self._up(victim)
        gate.touch()
        until("all have ended", lambda: ended_rows(self.requester), 60)
        for worker in (self.first, self.second):
            until("the workers are idle", lambda worker=worker: ended_rows(worker) or not operate(worker, "tasks"))
        row = self._row(task)
        assert len(lines_in(starts)) == (row["state"] == "done"), (point, victim, row)
        if row["state"] != "done":
            until("the inbox names it", lambda: task[:12] in str(self.requester.ask("inbox")))
            operate(self.requester, "task", task=task)
        return f"{row['state']} on {row['name']}"


def steps_of(trace: list[Point]) -> list[Point]:
    """Return the points from the request to withdraw until the second worker has recorded the task."""
    labels = [point.label for point in trace]
    first = labels.index("before message Withdraw")
    last = labels.index("after commit of worked starting attempt 2")
    # How often the machines are asked is chance.
    return [point for point in trace[first : last + 1] if "Capacity" not in point.label]


def test_a_task_runs_once_or_is_named_whoever_dies_during_its_move(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        move = Move(network)
        try:
            move.play()  # Later moves send no objects, and so have the same points.
            assert move.play() == "done on second"
            steps = steps_of(move.watch.trace)
            together = "commit of requested cancelled, requested queued attempt 2"
            assert {f"before {together}", f"after {together}"} <= {point.label for point in steps}
            deaths = [(point, victim) for point in steps for victim in move.nodes]
            if os.environ.get("HIVEMESH_MOVES") != "all":
                deaths = random.Random(9).sample(deaths, SAMPLED)
            for point, victim in deaths:
                print(f"{victim} dies at {point}: {move.play(point, victim)}", flush=True)
            print(f"{move.deaths} deaths in {len(deaths)} rounds")
            assert move.deaths >= len(deaths) / 2
        finally:
            move.watch.close()

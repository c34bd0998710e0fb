"""A soak: warm-up, a measurement at rest, the work, and a second measurement at rest."""

from __future__ import annotations

import json
import os
import random
import threading
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from http.client import HTTPException
from pathlib import Path

from mesh.base.errors import MeshError, Unreachable
from node.cli.client import NodeError
from tests.soak import pages, work
from tests.soak.fleet import Machine, open_fleet, wait_linked
from tests.soak.measure import Sample, open_files, sample, sort_log_lines

GROWTH_MAX = 0.05
SAMPLE_S = 30.0
REST_S = 15.0
"""Pause before a measurement; idle worker threads end after 10 s."""
PERIODS_S = {
    work.session: 15,
    work.task: 12,
    work.terminal: 45,
    work.look: 15,
    work.cut: 75,
    pages.page: 25,
    pages.scrape: 8,
}
"""Each kind of work, with the time from the start of one piece to that of the next in the whole fleet."""
_LEAKS = {"descriptors": 0, "threads": 2, "children": 0}
"""The numbers that must not grow, with their tolerance: idle worker threads come and go with a node's timers."""


@dataclass(slots=True)
class Report:
    """The outcome of a soak.

    Attributes:
        warm, end: The measurements at rest, by machine.
        failed: Pieces of work that went wrong, by their error.
        opened: Descriptors that only the second measurement found.
    """

    warm_up_s: float
    work_s: float
    warm: dict[str, Sample] = field(default_factory=dict)
    end: dict[str, Sample] = field(default_factory=dict)
    done: Counter[str] = field(default_factory=Counter)
    failed: Counter[str] = field(default_factory=Counter)
    opened: Counter[str] = field(default_factory=Counter)
    explained: Counter[str] = field(default_factory=Counter)
    unexplained: Counter[str] = field(default_factory=Counter)

    def growth(self, name: str) -> float:
        return self.end[name].resident_kb / self.warm[name].resident_kb - 1

    def faults(self) -> list[str]:
        """Name each goal that was missed."""
        found = [f"{name}: memory {self.growth(name):+.1%}" for name in self.end if self.growth(name) > GROWTH_MAX]
        found += [
            f"{name}: more {what}"
            for name in self.end
            for what, slack in _LEAKS.items()
            if getattr(self.end[name], what) > getattr(self.warm[name], what) + slack
        ]
        return found + [
            f"{lines.total()} {what}"
            for what, lines in (("failures", self.failed), ("unexplained log lines", self.unexplained))
            if lines
        ]

    def text(self) -> str:
        lines = [
            f"soak of {len(self.end)} nodes: {self.work_s / 60:.1f} min after a warm-up of {self.warm_up_s / 60:.1f} "
            "min, both ends measured at rest",
            f"load {os.getloadavg()[2]:.1f} on {os.cpu_count()} cores",
            "",
            "node  resident MB           descriptors  threads  children  disk MB       % core",
        ]
        for name, end in self.end.items():
            warm = self.warm[name]
            memory = f"{warm.resident_kb / 1024:.1f} > {end.resident_kb / 1024:.1f} {self.growth(name):+.1%}"
            files, threads, children = (f"{getattr(warm, what)} > {getattr(end, what)}" for what in _LEAKS)
            disk = f"{warm.disk_kb / 1024:.1f} > {end.disk_kb / 1024:.1f}"
            lines.append(
                f"{name:<6}{memory:<22}{files:<13}{threads:<9}{children:<10}{disk:<14}"
                f"{100 * (end.cpu_s - warm.cpu_s) / self.work_s:.1f}"
            )
        parts = {"work done": self.done, "work that failed": self.failed, "new descriptors": self.opened}
        for title, counts in (
            parts | {"explained log lines": self.explained, "unexplained log lines": self.unexplained}
        ).items():
            lines += [
                "",
                f"{title}:{'' if counts else ' none'}",
                *(f"{count:>7}  {text}" for text, count in sorted(counts.items())),
            ]
        return "\n".join(
            [*lines, "", f"MISSED: {'; '.join(faults)}" if (faults := self.faults()) else "all goals are met"]
        )


class _Driver:
    """Runs each kind of work in a thread of its own, on one machine after the other."""

    def __init__(self, machines: list[Machine], report: Report, samples: Path, pace: float) -> None:
        self._machines, self._report, self._samples, self._pace = machines, report, samples, pace
        self._lock, self._start_s = threading.Lock(), time.monotonic()

    def work_for(self, time_s: float) -> None:
        """Work for a time, and until every machine has had each kind of work."""
        over, aborted = threading.Event(), threading.Event()
        threads = [
            threading.Thread(target=self._repeat, args=(piece, over, aborted), daemon=True) for piece in PERIODS_S
        ]
        end_s = time.monotonic() + time_s
        for thread in threads:
            thread.start()
        try:
            while (left_s := end_s - time.monotonic()) > 0:
                time.sleep(min(left_s, SAMPLE_S))
                self._record("work", {machine.node.name: sample(machine) for machine in self._machines})
        except BaseException:
            aborted.set()
            raise
        finally:
            over.set()
        for thread in threads:
            thread.join()

    def at_rest(self) -> dict[str, Sample]:
        """Measure with all links up; of each number the lowest of five, since a node's timers open files and start
        threads too.
        """
        wait_linked(self._machines)
        time.sleep(REST_S)
        rounds = [[sample(machine) for machine in self._machines] for _ in range(5) if not time.sleep(3)]
        found = {
            machine.node.name: Sample(*map(min, zip(*five, strict=True)))
            for machine, *five in zip(self._machines, *rounds, strict=True)
        }
        self._record("rest", found)
        return found

    def _record(self, phase: str, found: dict[str, Sample]) -> None:
        with self._lock, self._samples.open("a") as file:
            nodes = {name: one._asdict() for name, one in found.items()}
            row = {
                "at_s": round(time.monotonic() - self._start_s),
                "phase": phase,
                "nodes": nodes,
                "done": self._report.done,
                "failed": self._report.failed,
            }
            print(json.dumps(row), file=file)
        memory = " ".join(f"{one.resident_kb / 1024:.1f}" for one in found.values())
        print(f"{row['at_s']:>5} s  {phase}  private MiB: {memory}", flush=True)

    def _count(self, what: str, counts: Counter[str] | None = None) -> None:
        with self._lock:
            (self._report.done if counts is None else counts)[what] += 1

    def _repeat(self, piece: Callable[[work.Turn], None], over: threading.Event, aborted: threading.Event) -> None:
        chance, machines, number = random.Random(), self._machines, 0
        owed = 1 if piece is work.cut else len(machines)
        while not aborted.is_set() and (number < owed or not over.is_set()):
            begun_s = time.monotonic()
            step = 1 + number // len(machines) % (len(machines) - 1)
            here, there = machines[number % len(machines)], machines[(number + step) % len(machines)]
            try:
                piece(work.Turn(here, there, chance, self._count, is_first_round=number < len(machines)))
            except (MeshError, AssertionError, OSError, HTTPException, LookupError, ValueError) as error:
                if isinstance(error, NodeError) and (error.kind == Unreachable.kind or error.reason == "late"):
                    self._count(f"{piece.__name__}: told that the other machine was not reached in time")
                else:
                    self._count(f"{piece.__name__}: {type(error).__name__}: {str(error)[:400]}", self._report.failed)
            number += 1
            over.wait(begun_s + PERIODS_S[piece] / self._pace - time.monotonic())


def soak(folder: Path, *, nodes: int, warm_up_s: float, work_s: float, pace: float = 1.0) -> Report:
    """Run a soak with its homes in a folder; ``samples.jsonl`` there gets a line every 30 s."""
    report = Report(warm_up_s, work_s)
    with open_fleet(folder, nodes) as machines:
        driver = _Driver(machines, report, folder / "samples.jsonl", pace)
        driver.work_for(warm_up_s)
        report.warm = driver.at_rest()
        before = list(map(open_files, machines))
        driver.work_for(work_s)
        report.end = driver.at_rest()
        for machine, files in zip(machines, before, strict=True):
            if report.end[machine.node.name].descriptors > report.warm[machine.node.name].descriptors:
                report.opened += open_files(machine) - files
    report.explained, report.unexplained = sort_log_lines(folder)
    return report

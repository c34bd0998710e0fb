"""The cost of ten times the rules and ten times the steps: ``python -m tests.bench.bench_growth [rules] [job]``.

Prints processor seconds and bytes written, each size on a new node. Needs Linux.
"""

from __future__ import annotations

import json
import os
import resource
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.process.jobs import open_job_fleet


def read_costs(pid: int) -> dict[str, float]:
    """Read the totals so far of a node, of its children that have ended, and of our commands."""
    ticks = [int(word) for word in Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]]
    io = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return {
        "node, s": sum(ticks[:2]) / os.sysconf("SC_CLK_TCK"),
        "its children, s": sum(ticks[2:]) / os.sysconf("SC_CLK_TCK"),
        "command, s": sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]),
        "written, MB": int(io["write_bytes"]) / 1e6,
    }


def input_of(command: str, count: int) -> str:
    """Make the rules or the task file for a command."""
    if command == "rule add":
        return "".join(f'deny command="tool{at} push"\n' for at in range(count))
    if command == "job start":
        return json.dumps({"steps": [{"name": f"s{at}", "run": f"echo {at} > {at}.txt"} for at in range(count)]})
    return "".join(f'[rules.r{at}]\nmatch_command = ["tool{at} push"]\naction = "deny"\n' for at in range(count))


def measure(command: str, count: int) -> dict[str, float]:
    """Run a command once."""
    with tempfile.TemporaryDirectory() as folder, open_job_fleet(Path(folder), 1) as fleet:
        node, file = fleet.home, Path(folder, "input.json" if command == "job start" else "input.toml")
        file.write_text(text := input_of(command, count))
        rest = {"rule add": ["-"], "job start": ["--file", str(file)]}.get(command, [str(file)])
        node.run("job", "list")  # Loads the code of jobs, which would flatter the ratio.
        before = read_costs(node.process.pid)
        node.run("--yes", *command.split(), *rest, stdin=text, cwd=fleet.shop, timeout_s=3_600)
        return {name: total - before[name] for name, total in read_costs(node.process.pid).items()}


def main(argv: Sequence[str]) -> None:
    """Print one row for each command and cost."""
    for subject, command, count in (
        ("rules", "rule add", 50),
        ("rules", "rule import", 50),
        ("rules", "self import claudectl", 50),
        ("job", "job start", 20),
    ):
        if subject in argv or not argv:
            small, large = measure(command, count), measure(command, 10 * count)
            print(f"{command:<24}{count:>9}{10 * count:>9}")
            for name in filter(small.get, small):
                print(
                    f"  {name:<22}{small[name]:>9.2f}{large[name]:>9.2f}{large[name] / small[name]:>7.1f}x", flush=True
                )


if __name__ == "__main__":
    main(sys.argv[1:])

"""Benchmark of the processor time of both hooks around a call, beside those of another version and ``git status``.

``python -m tests.bench.bench_undo CHECKOUT PROJECT FILE``

It appends lines to FILE, a tracked file of the repository PROJECT, and writes it back at the end. No node runs.
"""

from __future__ import annotations

import json
import os
import resource
import statistics
import subprocess
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

ROUNDS, WARM_UPS = 21, 2
WRITE_RULES = "import sys; from node.hooks.gate.compiled import write_compiled; write_compiled(sys.argv[1], ())"


def used_ms(words: list[str], cwd: Path, feed: bytes = b"") -> float:
    """Run a program, and return its processor time."""
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    done = subprocess.run(words, input=feed, cwd=cwd, capture_output=True, check=True)
    if feed and done.stdout:
        print(done.stdout.decode(), end="")
    return 1000 * (sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before)


def hooks_ms(checkout: Path, home: str, top: Path, command: str) -> float:
    """Run the hooks before and after a command."""
    event = {"session_id": "s", "cwd": str(top), "tool_name": "Bash", "tool_input": {"command": command}}
    feed = json.dumps(event | {"tool_use_id": os.urandom(8).hex()}).encode()
    start = [sys.executable, "-I", "-S", f"{checkout}/node/hooks/start.py", "--agent", "claude", "--home", home]
    return sum(used_ms([*start, name], top, feed) for name in ("PreToolUse", "PostToolUse"))


def main() -> None:
    """Print the first time, the minimum and the median of each subject."""
    other, top = (Path(word).resolve() for word in sys.argv[1:3])
    edited, times = top / sys.argv[3], defaultdict(list)
    original = edited.read_bytes()
    with tempfile.TemporaryDirectory() as homes:
        try:
            for number in range(WARM_UPS + ROUNDS):
                edited.write_bytes(original + b"\n" * (number + 1))
                for name, checkout in (("other", other), ("this", Path(__file__).parents[2])):
                    if not os.path.isdir(home := f"{homes}/{name}"):
                        used_ms([sys.executable, "-S", "-c", WRITE_RULES, f"{home}/gate"], checkout)
                    for command in ("ls", "npm test"):
                        times[f"{command}, {name}"].append(hooks_ms(checkout, home, top, command))
                times["git status"].append(used_ms(["git", "status"], top))
        finally:
            edited.write_bytes(original)
    for subject, all_ms in sorted(times.items()):
        median_ms = statistics.median(all_ms[WARM_UPS:])
        print(f"{subject:16} first {all_ms[0]:5.0f} ms, least {min(all_ms):6.1f} ms, median {median_ms:6.1f} ms")


if __name__ == "__main__":
    main()

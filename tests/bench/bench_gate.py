"""Time of the whole hook at a prompt that gets advice or an answer, and from a decision on one node to advice on
another.

``python -m tests.bench.bench_gate``. Two real nodes on loopback, with LESSONS lessons and the starter set.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.process.nodes import NEAR_S, open_network, repository
from tests.process.prompts import Session, answer, reply, verb
from tests.support.fakes.transcripts import Claude

ROUNDS = 30
LESSONS = 500


def report(what: str, measure: Callable[[int], float], rounds: int = ROUNDS) -> None:
    """Print the median and the slowest of some rounds, each of which returns the time of its start."""
    times = []
    for number in range(rounds):
        time.sleep(0.2)
        start_s = measure(number)
        times.append(1000 * (time.monotonic() - start_s))
    print(f"  {what:44} {statistics.median(times):5.0f} {max(times):5.0f} ms", flush=True)


def bare(_: int) -> float:
    """Run the baseline."""
    start_s = time.monotonic()
    subprocess.run([sys.executable, "-c", "import json, socket"], check=True)
    return start_s


def prompt(session: Session, command: str, expected: bytes, _: int) -> float:
    """Run the hook of a prompt."""
    reply(session.hook("Stop"))
    time.sleep(0.1)
    start_s = time.monotonic()
    assert expected in session.prompt(command=command).communicate()[0]
    return start_s


def write_denials(session: Session, commands: list[str]) -> None:
    """Write a transcript in which a person denies commands."""
    transcript = Claude(str(uuid.uuid4()), str(session.cwd), at_ms=int(time.time() * 1000) - 10_000 * len(commands))
    transcript.prompt()
    for command in commands:
        transcript.denied(transcript.call("Bash", {"command": command}))
    transcript.write(session.node.user / ".claude")


def spread(here: Session, there: Session, way: str, number: int) -> float:
    """Deny a command here, and wait until that is advice there."""
    command, start_s = f"make {way}-{number}", time.monotonic()
    if way == "inbox":
        hook, item = here.prompt(command=command), here.item(here.node)
        start_s = time.monotonic()
        answer(here.node, item, "deny")
        reply(hook)
    else:
        write_denials(here, [command])
    while "advice" not in verb(
        there.node, "rule.test", cwd=str(there.cwd), tool="Bash", subject=command, verdict="none"
    ):
        assert time.monotonic() < start_s + NEAR_S, "the lesson did not arrive"
        time.sleep(0.02)
    return start_s


def main() -> None:
    """Print the times."""
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        laptop, tower = network.mesh("laptop", "tower")
        here, there = Session(laptop, repository(laptop)), Session(tower, repository(tower), "codex")
        write_denials(here, [f"make old-{number}" for number in range(LESSONS)])
        verb(laptop, "hive.learn")
        tower.run("allow", tower.ask("rule", "suggest", "--starter")["id"])
        print(f"gate: median and slowest; load {os.getloadavg()[0]:.1f}")
        for way in ("inbox", "transcript"):
            report(f"a deny by {way} until advice on the other", partial(spread, here, there, way), 10)
        report("import json, socket", bare)
        for mode, command, expected in (
            ("off", "make inbox-0", b""),
            ("advise", "make inbox-0", b"advises"),
            ("auto", "pytest -q", b"behavior"),
        ):
            verb(tower, "rule.mode", mode=mode)
            report(f"hook at a prompt, gate {mode}", partial(prompt, there, command, expected))


if __name__ == "__main__":
    main()

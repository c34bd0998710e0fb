"""The cost of the health checks, and how often each fires: ``python -m tests.bench.bench_health [FOLDER ...]``.

Every transcript of Claude Code or Codex in the folders is checked after each of its lines; the default is the recorded
ones.
"""

from __future__ import annotations

import random
import sys
import time
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from hive.redaction.redact import redact
from mesh.base.codec import encode
from node.base.agents.formats import FORMATS
from node.base.agents.pricing import PRICES
from node.base.agents.transcript import BadLine, Row
from node.sessions.status import health_checks
from node.sessions.status.summary import context_pct
from node.sessions.transcripts.activity import NO_ACTIVITY
from node.sessions.transcripts.store import StoredSession
from node.sessions.transcripts.transcript_state import TranscriptReducer, TranscriptState
from tests.fakes.symptoms import Work
from tests.homes import RECORDED


def rows_of(agent: str, lines: list[bytes]) -> list[Row]:
    rows: list[Row] = []
    for line in lines:
        with suppress(BadLine):
            rows += FORMATS[agent].parse(line)
    return rows


def stored(agent: str, state: TranscriptState) -> StoredSession:
    return StoredSession(agent, "s", state, (), 0, 0, 0, False)


def survey(paths: list[Path]) -> None:
    fired, sizes = Counter[str](), Counter[str]()
    for path in paths:
        agent = "codex" if path.name.startswith("rollout") else "claude"
        state, found = TranscriptState(), {}
        for row in rows_of(agent, path.read_bytes().splitlines()):
            reducer = TranscriptReducer(agent, state, helper="subagents" in str(path))
            reducer.apply(row)
            state = reducer.freeze(redact)
            found |= {
                one.check: one.text
                for one in (
                    *health_checks.measure(stored(agent, state), PRICES),
                    *health_checks.context(context_pct(state, PRICES)),
                )
            }
        fired.update(found.keys())
        sizes.update(transcripts=bool(state.turns), calls=state.vitals.finished, failed=state.vitals.failed)
        for check, text in found.items():
            print(f"  {path.name}: {check}: {text}")
    print(dict(sizes), {check: fired[check] for check in health_checks.SCORES if check not in ("stuck", "conflict")})


def cost() -> None:
    chance, work = random.Random(1), Work("claude")
    for at in range(1_000):
        work.minutes(chance.randrange(5, 20))
        work.run(f"make part{at % 50}", "error: no rule\n" * 20, failed=chance.random() < 0.08)
    lines, reading, folding = work.made.text.encode().splitlines(), [], []
    for _ in range(7):
        reducer, begun = TranscriptReducer("claude"), time.process_time()
        for row in rows_of("claude", lines):
            reducer.apply(row)
        read = time.process_time()
        reducer.tracker.activity.freeze(redact)
        reading.append(read - begun)
        folding.append(time.process_time() - read)
    state, begun = reducer.freeze(redact), time.process_time()
    for _ in range(100):
        health_checks.measure(stored("claude", state), PRICES)
    print(f"checks over full vitals, after each change of a transcript: {10 * (time.process_time() - begun):.2f} ms")
    print(
        f"{len(lines)} short lines: reading {1e3 * min(reading):.1f} ms, folding their vitals "
        f"{1e3 * min(folding):.1f} ms"
    )
    print(
        f"full vitals add {len(encode(state)) - len(encode(replace(state, vitals=NO_ACTIVITY)))} bytes to a "
        "transcript's state"
    )


def main(words: list[str] | None = None) -> None:
    folders = [Path(word) for word in (sys.argv[1:] if words is None else words)] or [
        RECORDED / "claude",
        RECORDED / "codex",
    ]
    survey(sorted(path for folder in folders for path in folder.rglob("*.jsonl")))
    cost()


if __name__ == "__main__":
    main()

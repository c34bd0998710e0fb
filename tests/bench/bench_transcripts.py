"""Benchmark of recorded sessions: the completeness of their cost, and their health marks.

``python -m tests.bench.bench_transcripts TRANSCRIPTS [--marks FILE]``

TRANSCRIPTS has folders named ``claude`` and ``codex`` at any depth, with one ``*.jsonl`` for each session and none for
sub-agents. Each session is booked alone. Its tokens are compared with a count that shares no code with the product.
"""

from __future__ import annotations

import argparse
import json
import shutil
import tempfile
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import trio

from mesh.base.clock import Now, parse_rfc3339_ms
from node.base.agents.formats import sessions_of
from node.base.agents.pricing import PRICES
from node.base.agents.transcript import BadLine
from node.sessions.status import health_checks
from node.sessions.transcripts.transcript_state import TranscriptReducer
from tests.unit.node.limits.spend.test_ledger import Machine

KINDS = ("input_tokens", "output_tokens", "cache_read_input_tokens", "cache_creation_input_tokens")


def recorded(path: Path) -> tuple[int, bool, int]:
    """Return the tokens in a transcript, whether it shows a sub-agent, and its last time."""
    replies: dict[str, int] = {}
    before = total = last_ms = 0
    has_helper = False
    for line in path.read_bytes().splitlines():
        with suppress(ValueError, AttributeError, KeyError, TypeError):
            entry = json.loads(line)
            last_ms = max(last_ms, parse_rfc3339_ms(entry.get("timestamp", "")) or 0)
            has_helper |= any(
                b'"agentId"' in line and "agentId" in entry.get(name, ()) for name in ("toolUseResult", "data")
            )
            if entry["type"] == "assistant":
                message = entry["message"]
                tokens = sum(message["usage"].get(kind) or 0 for kind in KINDS)
                replies[message["id"]] = max(tokens, replies.get(message["id"], 0))
            elif entry["payload"]["type"] == "token_count":
                usage = entry["payload"]["info"]["total_token_usage"]
                now = usage["input_tokens"] + usage["output_tokens"]
                before, total = now, total + (now - before if now >= before else now)
    return sum(replies.values()) + total, has_helper, last_ms


async def judge_cost(path: Path) -> str:
    """Book one session, and say whether its cost is complete."""
    tokens, has_helper, last_ms = recorded(path)
    with tempfile.TemporaryDirectory() as scratch, closing(Machine(Path(scratch, "machine"))) as machine:
        inner = "claude/projects/p" if path.parent.name == "claude" else "codex/sessions/2026/01/01"
        (folder := machine.folder / inner).mkdir(parents=True)
        is_named = path.parent.name == "claude" or path.name.startswith("rollout-")
        shutil.copy(path, folder / (path.name if is_named else f"rollout-{path.name}"))
        machine.now = Now(last_ms, 0.0)
        await machine.count()
        used = machine.ledger.since(0, None)
    if used.unpriced:
        return "marked"
    return "complete" if used.tokens >= tokens and not has_helper else f"too low: {used.tokens} of {tokens} tokens"


def marks_of(path: Path) -> Iterator[dict[str, Any]]:
    """Replay a session call by call, and yield the first mark of each kind with the calls before it."""
    agent, told = path.parent.name, set()
    reducer, calls = TranscriptReducer(agent), deque[str](maxlen=health_checks.RECENT_CALLS)
    for line in path.read_bytes().splitlines():
        with suppress(BadLine):
            for row in sessions_of(agent).parse(line):
                for result in row.results:
                    if call := reducer.pending.get(result.call_id):
                        error = f" -> {(result.output or result.text)[:160]}" if result.failed else ""
                        calls.append(f"{call.tool} {call.subject[-80:]}{error}")
                reducer.apply(row)
                if not row.results:
                    continue
                seen = reducer.freeze(str)
                reducer, stored = TranscriptReducer(agent, seen), SimpleNamespace(seen=seen, subagents=())
                for one in health_checks.current(health_checks.measure(stored, PRICES), seen.turn_ms, row.at_ms or 0):
                    if one.check not in told:
                        told.add(one.check)
                        yield {"session": path.stem, "check": one.check, "text": one.text, "calls": list(calls)}


def main() -> None:
    """Print both measurements."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("transcripts", type=Path)
    parser.add_argument("--marks", type=Path, help="gets each mark as a line of JSON, to be labelled")
    options = parser.parse_args()
    paths = [path for agent in ("claude", "codex") for path in sorted(options.transcripts.rglob(f"{agent}/*.jsonl"))]
    costs = {path: trio.run(judge_cost, path) for path in paths}
    for path, verdict in costs.items():
        if verdict.startswith("too low"):
            print(f"{path}: {verdict}")
    print(f"{len(paths)} sessions:", dict(Counter(verdict.partition(":")[0] for verdict in costs.values())))
    if options.marks:
        marks = [mark for path in paths for mark in marks_of(path)]
        options.marks.write_text("".join(json.dumps(mark) + "\n" for mark in marks))
        print("sessions with a mark:", dict(Counter(mark["check"] for mark in marks)))


if __name__ == "__main__":
    main()

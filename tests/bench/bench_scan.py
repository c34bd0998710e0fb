"""The cost of reading and watching transcripts, in real nodes: ``python -m tests.bench.bench_scan [--files N] [--many
N]``.

The transcripts have 100 kB on average and are spread over 30 days. Their lines are those recorded from Claude Code
2.1.357, with new ids and texts. ccusage is looked for in the folder that HIVEMESH_AGENTS names, else on PATH. Linux
only.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import shutil
import sqlite3
import statistics
import tempfile
import time
import uuid
from contextlib import closing, suppress
from pathlib import Path

from hive.knowledge.curator import ROUND_PERIOD_S
from node.base.home.paths import find_home
from tests.bench.bench_fleet import asked, cpu_s, pid_of
from tests.process.nodes import ROOT, Network, Node, until
from tests.support.fakes.transcripts import Claude, claude_usage, compact, stamp, write
from tests.support.homes import CCUSAGE, RECORDED, ccusage_tokens

DAY_MS = 86_400_000
PROSE, CODE = (ROOT / "README.md").read_text(), Path(argparse.__file__).read_text()
RECORDS = [json.loads(line) for line in max(RECORDED.glob("claude/projects/*/*.jsonl")).read_text().splitlines()]
LINES = {"result" if "toolUseResult" in record else record["type"]: record for record in reversed(RECORDS)}
OPENING = [
    *(("attachment", size) for size in (1_000, 400, 900, 3_400, 13_700, 900, 100, 800, 7_100)),
    ("api-request-blob", 11_000),
]
"""Kinds and sizes of the bookkeeping after the first prompt of the recorded session, without its two lines of over 30
kB.
"""


def transcript(chance: random.Random, session: str, cwd: str, at_ms: int, *, bookkeeping: bool) -> str:
    """Make one transcript of 50 to 150 kB: a prompt, rounds of prose, a call and its result, and last words."""
    lines: list[str] = []

    def text(source: str, size: int) -> str:
        return (source * (1 + size // 2_000))[(start := chance.randrange(2_000)) : start + size]

    def add(kind: str, **more: object) -> None:
        own = {"sessionId": session, "cwd": cwd, "timestamp": stamp(at_ms + len(lines)), "uuid": str(uuid.uuid4())}
        lines.append(
            compact(LINES[kind] | {key: value for key, value in own.items() if key in LINES[kind]} | more) + "\n"
        )

    def reply(stop: str, *blocks: object) -> None:
        name, message = uuid.uuid4().hex, LINES["assistant"]["message"]
        usage = message["usage"] | claude_usage(*(chance.randrange(1, top) for top in (20, 900, 90_000, 4_000)))
        if bookkeeping:
            add("api-request")
        for block in blocks:
            add(
                "assistant",
                requestId=f"req_{name}",
                message=message | {"id": name, "content": [block], "stop_reason": stop, "usage": usage},
            )

    add("user", message={"role": "user", "content": text(PROSE, 200)})
    for kind, size in OPENING if bookkeeping else ():
        add(kind, attachment={"type": "note", "text": text(PROSE, size)})
    size = chance.randrange(45_000, 145_000)
    while sum(map(len, lines)) < size:
        call, output = f"toolu_{uuid.uuid4().hex}", text(CODE, int(chance.expovariate(1 / 1_500)))
        edit = {
            "file_path": f"{cwd}/f{chance.randrange(9)}.py",
            "old_string": text(CODE, 150),
            "new_string": text(CODE, 250),
        }
        tool, given = (
            ("Edit", edit)
            if chance.random() < 0.25
            else ("Bash", {"command": "make test", "description": "Run the tests"})
        )
        reply(
            "tool_use",
            {"type": "text", "text": text(PROSE, 150)},
            {"type": "tool_use", "id": call, "name": tool, "input": given},
        )
        block = {"tool_use_id": call, "type": "tool_result", "content": output}
        add("result", message={"role": "user", "content": [block]}, toolUseResult={"stdout": output, "stderr": ""})
    reply("end_turn", {"type": "text", "text": text(PROSE, 800)})
    return "".join(lines)


def write_home(claude: Path, files: int, **kind: bool) -> list[Path]:
    """Write the transcripts, the newest first."""
    chance, paths = random.Random(1), []
    for number in range(files):
        made = Claude(
            str(uuid.uuid4()),
            f"/srv/p{number % 100}",
            at_ms=int(time.time() * 1000) - 30 * DAY_MS * number // files - 9_000,
        )
        paths.append(
            write(made.path(claude), transcript(chance, made.session, made.cwd, made.at_ms, **kind), made.at_ms)
        )
    return paths


def peaks_of(pid: int) -> dict[str, int]:
    """Return the peak memory in kB of a node and of its children, by process id."""
    found = {}
    with suppress(OSError, IndexError):
        children = [
            child for path in Path(f"/proc/{pid}/task").glob("*/children") for child in path.read_text().split()
        ]
        for one in (str(pid), *children):
            found[one] = int(Path(f"/proc/{one}/status").read_text().partition("VmHWM:")[2].split()[0])
    return found


def first_scan(node: Node, files: int) -> tuple[float, tuple[int, ...]]:
    """Start a node and wait until it has read all files; returns the seconds, its start included, and the tokens."""
    os.sync()
    begun_s = time.monotonic()
    node.up()
    peaks_kb: dict[str, int] = {}
    with closing(sqlite3.connect(f"file:{find_home(str(node.home), {}).sessions_db}?mode=ro", uri=True)) as database:
        while database.execute("SELECT max(id) FROM files").fetchall() != [(files,)]:
            peaks_kb |= peaks_of(pid_of(node))
            time.sleep(0.05)
        took_s = time.monotonic() - begun_s
        tokens = database.execute(
            "SELECT sum(input), sum(output), sum(cache_read), sum(write_5m + write_1h) FROM totals"
        ).fetchone()
    peak_mb = 1.024e-3 * sum((peaks_kb | peaks_of(pid_of(node))).values())
    print(f"  first scan, with the node's start: {took_s:.1f} s, at most {peak_mb:.0f} MB in all its processes")
    return took_s, tokens


def warm(paths: list[Path]) -> None:
    """Bring the files into the page cache; otherwise whoever reads first does that for the other."""
    os.sync()
    for path in paths:
        path.read_bytes()


def compare(node: Node, files: int, *, bookkeeping: bool) -> list[Path]:
    paths = write_home(node.user / ".claude", files, bookkeeping=bookkeeping)
    print(
        f"{files} transcripts, {sum(path.stat().st_size for path in paths) / 1e6:.0f} MB, "
        f"{'with' if bookkeeping else 'without'} bookkeeping"
    )
    warm(paths)
    ours_s, tokens = first_scan(node, files)
    if CCUSAGE is None:
        print("  ccusage: not installed (npm install ccusage@18.0.5)")
        return paths
    warm(paths)
    begun_s = time.monotonic()
    same = ccusage_tokens(node.user / ".claude") == tokens
    took_s = time.monotonic() - begun_s
    print(f"  ccusage: {took_s:.1f} s ({took_s / ours_s:.1f}x); equal totals: {same}")
    return paths


def watch(node: Node, empty: Node, seconds: float) -> None:
    """Measure the idle node, once it has stored and published what its scan taught."""
    scanned_s = cpu_s(pid_of(node))
    node.run("lesson", "add", timeout_s=600)
    time.sleep(2 * ROUND_PERIOD_S)
    print(f"  learning after the scan: {cpu_s(pid_of(node)) - scanned_s:.2f} s of CPU")
    before = [cpu_s(pid_of(one)) for one in (node, empty)]
    time.sleep(seconds)
    shares = [100 * (cpu_s(pid_of(one)) - start) / seconds for one, start in zip((node, empty), before, strict=True)]
    print(f"  idle for {seconds:.0f} s: {shares[0]:.2f} % of a core; a node without transcripts: {shares[1]:.2f} %")


def append(node: Node, other: Node, paths: list[Path], what: str) -> None:
    """Append a reply of 1 kB to each file in turn, and wait until the other node shows it; then measure as long a time
    of rest.
    """
    delays, before_s, first_s = [], cpu_s(pid_of(node)), time.monotonic()
    for number, path in enumerate(paths):
        made, words = Claude(path.stem, at_ms=int(time.time() * 1000) - 1_000), f"{what} {number}."
        made.reply(f"{words} {PROSE[:350]}", message_id=uuid.uuid4().hex)
        begun_s = time.monotonic()
        with path.open("a") as file:
            file.write(made.text)
        until("it is shown", lambda: words in json.dumps(asked(other, "fleet", {"all": True})))
        delays.append(time.monotonic() - begun_s)
        time.sleep(random.uniform(0.2, 0.6))
    after_s = cpu_s(pid_of(node))
    time.sleep(time.monotonic() - first_s)
    each_ms, idle_ms = (1000 * used_s / len(paths) for used_s in (after_s - before_s, cpu_s(pid_of(node)) - after_s))
    print(f"  1 kB appended to {what}: {each_ms:.0f} ms of CPU, of which the idle node uses {idle_ms:.0f}", end="; ")
    print(f"on another node in {statistics.median(delays):.2f} s, at most {max(delays):.2f} s")


def write_many(claude: Path, files: int) -> None:
    """Write sessions with 99 sub-agents each, in files of one line."""
    for number in range(files):
        at_ms = int(time.time() * 1000) - 30 * DAY_MS * number // files
        made = Claude(
            f"s{number // 100}",
            f"/srv/p{number // 100 % 100}",
            at_ms=at_ms,
            helper=f"h{number}" if number % 100 else None,
        )
        made.reply()
        made.write(claude)


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("--files", type=int, default=10_000)
    parser.add_argument("--many", type=int, default=0, help="instead, a home of so many small files, such as 300000")
    parser.add_argument("--seconds", type=float, default=120, help="time for which the idle node is measured")
    options = parser.parse_args(words)
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as folder, closing(Network(Path(folder))) as network:
        node, dense, other = network.node("scans"), network.node("dense"), network.node("other").up()
        if options.many:
            write_many(node.user / ".claude", options.many)
            print(f"{options.many} transcripts of one line")
            first_scan(node, options.many)
            watch(node, other, options.seconds)
            return
        compare(dense, options.files, bookkeeping=False)
        dense.end()
        shutil.rmtree(dense.user)
        paths = compare(node, options.files, bookkeeping=True)
        watch(node, other, options.seconds)
        network.pair(node, other)
        until("the sessions are shown", lambda: paths[0].stem in json.dumps(asked(other, "fleet", {"all": True})))
        time.sleep(3)
        append(node, other, paths[:1] * 20, "an active file")
        append(node, other, paths[-20:], "a long idle file")
    print(f"  load {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()

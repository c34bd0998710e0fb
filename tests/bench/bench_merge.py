"""Times of inspecting, merging and accepting a job's results in a repository of 3 400 files:
``python -m tests.bench.bench_merge [FILES]``.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from pathlib import Path

import trio

from node.jobs.branch.accept import accept
from node.jobs.state.actions import Inspect, Merge, MoveLine
from node.jobs.state.events import Failed
from tests.support.fakes.job_lines import JobLine
from tests.support.fakes.trees import git, make_repository, write

STEPS = 20


async def measure(folder: Path, count: int) -> None:
    files = {
        f"{'tests' if number % 5 == 0 else 'src'}/part{number % 60}/file{number}.py": f"VALUE = {number}\n" * 100
        for number in range(count)
    }
    top = make_repository(folder / "repo", files | {"Makefile": "test:\n\tpytest\n"})
    git(top, "gc", "-q")
    write(top, {"notes.txt": "not committed\n"})
    times: dict[str, list[float]] = {}

    async def timed(name, work):
        began = time.perf_counter()
        found = await work
        times.setdefault(name, []).append(time.perf_counter() - began)
        assert not isinstance(found, Failed), found
        return found

    job = await timed("take the base", JobLine.start(top, folder))
    base, paths, commands = job.end, list(files), ("make test",)
    for step in range(STEPS):
        # Every second result changes an existing test, and so needs a control.
        changed = paths[5 * step + step % 2 :][:4]
        new = job.result({path: files[path] + "MORE = 1\n" for path in changed}, base)
        await timed(
            "inspect a result",
            job.line.perform(Inspect(id="i", old=base, new=new, owns=tuple(changed), commands=commands)),
        )
        merge = Merge(id="m", onto=job.end, old=base, new=new, message="A step", commands=commands)
        merged = await timed("merge it" if step % 2 else "merge it, with a control", job.line.perform(merge))
        await timed("move the line", job.line.perform(MoveLine(id="l", old=job.end, new=merged.commit)))
        job.end = merged.commit
    await timed(f"accept {STEPS} steps onto a dirty tree", accept(job.line, job.end, "Merge job"))
    print(f"the line of a job, {count} files")
    for name, found in times.items():
        print(f"  {name:36} median {statistics.median(found) * 1000:6.0f} ms, at most {max(found) * 1000:6.0f} ms")


def main(argv: list[str]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        trio.run(measure, Path(folder), int(argv[0]) if argv else 3400)


if __name__ == "__main__":
    main(sys.argv[1:])

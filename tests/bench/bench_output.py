"""Time of a run without a workspace that writes 5,000 ignored files, beside 0.6.0, which deleted them.

``python -m tests.bench.bench_output`` lets the versions take turns, and prints the medians.
"""

from __future__ import annotations

import subprocess
import tempfile
import time
from pathlib import Path
from statistics import median

from tests.bench.bench_ignored import nodes_s, own_s
from tests.process.nodes import Node, open_network, repository, until
from tests.released.installation import V0_6_0, Installation, build

ROUNDS = 11
BUILDS = {
    "only writes": "open(name, 'w').write(text)",
    "compiles 20 lines for each file": "marshal.dump(compile(text, name, 'exec'), open(name, 'wb'))",
}
PROGRAM = """
import marshal, os
text = "price = amount * 2 + tax\\n" * 20
for number in range(5000):
    os.makedirs(f"dist/part{number // 50}", exist_ok=True)
    name = f"dist/part{number // 50}/module{number}.js"
    """


def time_run(laptop: Node, mini: Node, top: Path, step: str) -> tuple[float, float]:
    """Return the time of a run, and the processor time up to the end of its clean-up."""
    words = laptop.words("run", mini.name, "--yes", "--", "python3", "-c", PROGRAM + step)
    used_s = own_s() + nodes_s([laptop, mini])
    begun_s = time.monotonic()
    subprocess.run(words, cwd=top, env=laptop.environ, check=True, capture_output=True)
    taken_s = time.monotonic() - begun_s
    until("it is cleaned up", lambda: not list(mini.home.glob("tasks/*/tree")))
    return taken_s, own_s() + nodes_s([laptop, mini]) - used_s


def main(folder: Path) -> None:
    with open_network(folder) as network:
        fleets = []
        for name, wheel in (("old", V0_6_0), ("new", build(folder / "wheel"))):
            installed = Installation(folder / name, wheel)
            laptop = installed.given_to(network.node(f"{name}-laptop")).up()
            mini = installed.given_to(network.node(f"{name}-mini")).up("--runs", "mine")
            network.pair(laptop, mini)
            top = repository(laptop, "shop")
            (top / ".gitignore").write_text("dist/\n")
            fleets.append((laptop, mini, top))
        for title, step in BUILDS.items():
            rounds = [[time_run(*fleet, step) for fleet in fleets] for _ in range(ROUNDS)]
            for at, figure in enumerate(("time", "processor time of the nodes and the command line")):
                old_s, new_s = (median(times[at] for times in version) for version in zip(*rounds, strict=True))
                ratio = median(new[at] / old[at] for old, new in rounds)
                print(f"{title}, {figure}: 0.6.0 {old_s:.2f} s, now {new_s:.2f} s, ratio {ratio:.2f}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(Path(scratch))

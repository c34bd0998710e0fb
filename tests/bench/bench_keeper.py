"""The cost of exclusive claims: ``python -m tests.bench.bench_keeper [CLAIMS]``.

Prints the time of a grant and of the hook before an edit on the keeper's machine and on another, beside none and beside
many claims.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from node.coordination.claims.claim import SESSION_CLAIMS_MAX
from tests.features.coordination.test_exclusive import clones, free, take
from tests.process.coordination import open_fleet
from tests.process.coordination.test_exclusive import edit

ROUNDS = 20


def _timed(work: Callable[[], object]) -> tuple[float, object]:
    began = time.perf_counter()
    result = work()
    return 1000 * (time.perf_counter() - began), result


def main(claims: int = 1_000) -> None:
    with (
        tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as name,
        open_fleet(Path(name), "keeper", "other") as fleet,
    ):
        folders = clones(*fleet.nodes)
        sessions = [fleet.session(node, folder) for node, folder in zip(fleet.nodes, folders, strict=True)]
        edit(sessions[1], "a.py")
        print(
            "an edit's hook without a keeper: "
            f"{statistics.median(_timed(partial(edit, sessions[1], 'a.py'))[0] for _ in range(ROUNDS)):.0f} ms"
        )
        print(
            f"the first claim, with the election: {_timed(partial(take, fleet.nodes[0], folders[0], 'first'))[0]:.0f} "
            "ms"
        )
        for count in (0, claims):
            for number in range(count):
                if number % SESSION_CLAIMS_MAX == 0:
                    holder = fleet.session(fleet.nodes[0], folders[0])
                holder.call("claim.take", paths=[f"many/{number}"], mode="exclusive")
            for node, folder, session in zip(fleet.nodes, folders, sessions, strict=True):
                grants = []
                for _ in range(ROUNDS):
                    took_ms, claim = _timed(partial(take, node, folder, "db"))
                    grants.append(took_ms)
                    free(node, claim)
                hook_ms = statistics.median(_timed(partial(edit, session, "a.py"))[0] for _ in range(ROUNDS))
                print(
                    f"on {node.name}, beside {count} claims: a grant {statistics.median(grants):.0f} ms, "
                    f"an edit's hook {hook_ms:.0f} ms"
                )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))

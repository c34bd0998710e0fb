"""Whether the time of a refusal by ``share index serve`` tells an outsider its reason.

``python -m tests.bench.bench_refusals``; it fails if two reasons differ by 5 % or more.
"""

from __future__ import annotations

import itertools
import os
import random
import statistics
import tempfile
import time
from pathlib import Path

from mesh.base.clock import read_clock
from query.access.token import mint
from tests.support.fakes.query_server import Server, index_files, request, running

ROUNDS = 2_000
RATIO_MAX = 1.05


def measure(server: Server) -> dict[str, list[float]]:
    """Return the seconds that each refusal took, by its reason."""
    grant, revoked = server.grant()
    server.register.revoke(grant, read_clock())
    cases = {
        "revoked": request(revoked),
        "never existed": request(server.grant()[1], "/v1/projects/nettle/ask"),
        "unknown": request(mint(os.urandom).text()),
        "foreign": request(server.grant(project="kettle-private")[1]),
    }
    times = {name: [] for name in cases}
    order = random.Random(20)
    for _ in range(ROUNDS):
        for name in order.sample(sorted(cases), len(cases)):
            began_s = time.perf_counter()
            reply = server.exchange(cases[name])
            times[name].append(time.perf_counter() - began_s)
            assert reply.startswith(b"HTTP/1.1 404 ")
    return times


def greatest_ratio(times: dict[str, list[float]]) -> float:
    """Compare each two cases, by their usual and by their quickest replies."""
    # On busy cores a case's own median is mostly the wait for a core. In the ratios of each round, the waits cancel.
    medians = [
        statistics.median(one / other for one, other in zip(first, second, strict=True))
        for first, second in itertools.permutations(times.values(), 2)
    ]
    deciles = [statistics.quantiles(values, n=10)[0] for values in times.values()]
    return max(*medians, max(deciles) / min(deciles))


def mann_whitney_p(first: list[float], second: list[float]) -> float:
    """Two-sided, for samples of one size. It is only printed: equal distributions give p < .01 once in a
    hundred runs.
    """
    count, ranked = len(first), sorted([(value, True) for value in first] + [(value, False) for value in second])
    excess = sum(rank for rank, (_, is_first) in enumerate(ranked, 1) if is_first) - count * (2 * count + 1) / 2
    return 2 * statistics.NormalDist().cdf(-abs(excess) / (count * ((2 * count + 1) / 12) ** 0.5))


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder)
        for project in ("kettle", "kettle-private"):
            index_files(home / project, {"README.md": "# Boiling water\n\nPress the lever.\n"}, home / "index", project)
        with running(home) as server:
            times = measure(server)
    for name, values in times.items():
        print(
            f"{name}: median {statistics.median(values) * 1e6:.0f} us, Mann-Whitney p against revoked "
            f"{mann_whitney_p(values, times['revoked']):.3f}"
        )
    ratio = greatest_ratio(times)
    print(f"greatest ratio: {ratio:.3f}")
    assert ratio < RATIO_MAX


if __name__ == "__main__":
    main()

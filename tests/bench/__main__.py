"""The headline figures: ``python -m tests.bench``. Needs sshd, rsync, make and a C compiler."""

from __future__ import annotations

from tests.bench import bench_loop, bench_rsync, bench_runs
from tests.bench.bench_commands import open_machines, pair

if __name__ == "__main__":
    print("medians of the times, and of the ratios round by round")
    bench_loop.main([])
    bench_rsync.main([])
    with open_machines() as machines:
        ours, theirs, ratio = pair([*machines.run, "--", "true"], machines.new_ssh, cwd="/")
        print(f"  a trivial command (new connection): run {ours:.0f} ms, ssh {theirs:.0f} ms, ratio {ratio:.2f}")
        bench_runs.bulk([*machines.run, "--"], machines.shared_ssh[:-1])

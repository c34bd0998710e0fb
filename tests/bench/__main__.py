"""Print every figure in one run: ``python -m tests.bench``. Nothing here asserts; ratios are what to read."""

from __future__ import annotations

from tests.bench import (
    bench_commands,
    bench_fleet,
    bench_gate,
    bench_hive,
    bench_hook,
    bench_inbox,
    bench_index,
    bench_line,
    bench_link,
    bench_rsync,
    bench_runs,
    bench_scan,
    bench_serve,
    bench_spread,
    bench_trees,
)

if __name__ == "__main__":
    bench_link.main()
    bench_line.main()
    bench_fleet.main([])
    bench_spread.main()
    bench_commands.main()
    bench_inbox.main()
    bench_gate.main()
    bench_hook.main()
    bench_hive.main()
    bench_runs.main()
    bench_scan.main([])
    bench_serve.main([])
    bench_trees.main()
    bench_rsync.main()
    bench_index.main([])

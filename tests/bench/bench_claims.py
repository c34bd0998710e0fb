"""The hook before an edit, with and without the question about claims; with few claims and with a full repository."""

from __future__ import annotations

import json
import statistics
import sys
import tempfile
import time
from pathlib import Path

from node.coordination.claims.claim import PATHS_MAX, SESSION_CLAIMS_MAX
from node.hooks.command import hook_argv
from tests.bench.bench_commands import timed
from tests.process.coordination import home_of, open_fleet, operate
from tests.process.nodes import repository, until


def main(rounds: int = 200) -> None:
    with tempfile.TemporaryDirectory() as folder, open_fleet(Path(folder), "laptop") as fleet:
        shop = repository(node := fleet.nodes[0])
        argv = hook_argv(home_of(node), "claude", "PreToolUse")

        def edit_ms(path: Path) -> float:
            event = {"session_id": "s", "cwd": str(shop), "tool_name": "Edit", "tool_input": {"file_path": str(path)}}
            return 1000 * timed(argv, input=json.dumps(event).encode(), env=node.environ, cwd=shop)

        def compare(title: str) -> None:
            # A file outside any work tree takes no claim, so its hook does not wait for the node.
            without, asked = map(
                statistics.median,
                zip(*((edit_ms(node.user / "notes"), edit_ms(shop / "a.txt")) for _ in range(rounds)), strict=True),
            )
            print(f"edit, {title:18} without the claims {without:5.1f} ms, with them {asked:5.1f} ms")

        edit_ms(node.user / "notes")
        print(f"first edit, which loads the code: {edit_ms(shop / 'a.txt'):.0f} ms")
        compare("one claim:")
        session = fleet.session(node, shop)
        for number in range(SESSION_CLAIMS_MAX):
            session.call("claim.take", paths=[f"src/{number}/{part}.py" for part in range(PATHS_MAX)])
        compare(f"{SESSION_CLAIMS_MAX * PATHS_MAX} held paths:")
        started = time.perf_counter()
        session.kill()
        until("they end", lambda: len(operate(node, "claim.list")["claims"]) == 1)
        print(f"claims of a killed session are gone after {time.perf_counter() - started:.2f} s")
        node.end()
        compare("node down:")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))

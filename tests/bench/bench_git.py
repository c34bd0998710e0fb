"""The cost of git at a glance: ``python -m tests.bench.bench_git``.

Measures ``fleet`` with and without it, the way of an edit to another machine, and a node that is watched while its
checkout has 100 000 ignored files. Needs Linux.
"""

from __future__ import annotations

import os
import statistics
import tempfile
import time
import uuid
from pathlib import Path

from node.terminals.checkouts.monitor import LOOK_GAP_S
from tests.fakes.checkouts import User, write
from tests.fakes.transcripts import Claude
from tests.process.lessons import hook
from tests.process.nodes import Node, open_network, until
from tests.process.prompts import verb

CHECKOUTS, ROUNDS, IDLE_S = 5, 7, 31.0


def cpu_s(node: Node) -> float:
    """Read the processor time of a node and of its ended children."""
    assert node.process is not None
    return sum(
        map(int, Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(") ")[2].split()[11:15])
    ) / os.sysconf("SC_CLK_TCK")


def fleet_ms(node: Node) -> float:
    """Time the command, after a pause in which its last readings have become too old."""
    time.sleep(LOOK_GAP_S)
    started_s = time.monotonic()
    node.ask("fleet")
    return 1000 * (time.monotonic() - started_s)


def edit_ms(desk: Node, laptop: Node, folder: Path, session: str, count: int) -> float:
    """Time the way from an edit and its hook to the other machine's ``fleet``."""
    time.sleep(1)
    started_s = time.monotonic()
    write(folder, {f"new-{count}": ""})
    hook(desk, folder, "PostToolUse", session_id=session, tool_name="Bash")
    until(
        "it is shown",
        lambda: any(row["git"] and row["git"]["untracked"] == count for row in verb(laptop, "fleet", all=True)),
    )
    return 1000 * (time.monotonic() - started_s)


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as place, open_network(Path(place)) as network:
        desk, laptop = network.mesh("desk", "laptop")
        for number in range(CHECKOUTS):
            folder = User(desk.user).repository(
                f"shop-{number}", files={".gitignore": "node_modules\n", **{f"src/{n}": "" for n in range(500)}}
            )
            session = Claude(str(uuid.uuid4()), str(folder), at_ms=int(time.time() * 1000))
            session.prompt()
            session.write(desk.user / ".claude")
        write(folder, {f"node_modules/{number // 100}/{number}.js": "" for number in range(100_000)})
        until("all are read", lambda: sum(bool(row["git"]) for row in verb(laptop, "fleet", all=True)) == CHECKOUTS)
        edits = [edit_ms(desk, laptop, folder, session.session, count) for count in range(1, ROUNDS + 1)]
        print(
            f"edit to the other machine's fleet: median {statistics.median(edits):.0f} ms, longest {max(edits):.0f} ms"
        )
        found = {}
        for enabled in ("true", "false"):
            for node in (desk, laptop):
                verb(node, "config.set", key="git.enabled", value=enabled)
            here, there = (statistics.median(fleet_ms(node) for _ in range(ROUNDS)) for node in (desk, laptop))
            watch = laptop.begin("fleet", "--watch")
            time.sleep(2)
            before_s = cpu_s(desk)
            time.sleep(IDLE_S)
            found[enabled] = here, there, 100 * (cpu_s(desk) - before_s) / IDLE_S
            watch.kill()
        names = (
            f"fleet with {CHECKOUTS} checkouts here, ms",
            "fleet on the other machine, ms",
            "watched node and its git, % of a core",
        )
        for name, on, off in zip(names, found["true"], found["false"], strict=True):
            print(f"{name}: {on:.2f}, without git {off:.2f}, {on / max(off, 0.01):.2f}x")


if __name__ == "__main__":
    main()

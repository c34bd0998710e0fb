"""The cost of charging a request, and the start of ``query stdio``: ``python -m tests.bench.bench_access``."""

from __future__ import annotations

import statistics
import subprocess
import tempfile
import time
from contextlib import closing
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from query.access.grant_store import Register
from query.access.grants import Permit
from tests.fakes.grants import attempt, grant
from tests.fakes.mcp_messages import message
from tests.fakes.query_server import index_files
from tests.process.nodes import PROGRAM, ROOT

REQUESTS = 4_800


async def charge(register: Register, clients: int) -> None:
    asked = attempt(
        grant(register, read_clock(), rate_per_min=6000, per_day=REQUESTS)[1], question="how do I run the tests?"
    )

    async def client() -> None:
        for _ in range(REQUESTS // clients):
            permit = await register.authorise_and_charge_untrusted(asked, read_clock())
            assert isinstance(permit, Permit)
            register.note_answer(permit, "c" * 40, ["s" * 20] * 5, 1.0)

    began_s, cpu_s = time.perf_counter(), time.process_time()
    async with trio.open_nursery() as nursery:
        for _ in range(clients):
            nursery.start_soon(client)
    took_s, cpu_s = time.perf_counter() - began_s, time.process_time() - cpu_s
    print(
        f"charge and audit, {clients:2} at once: {took_s / REQUESTS * 1000:.3f} ms a request, "
        f"{cpu_s / REQUESTS * 1000:.3f} ms CPU"
    )


def stdio_ms(home: Path, line: bytes) -> float:
    began_s = time.perf_counter()
    subprocess.run(
        [*PROGRAM, "--home", str(home), "query", "stdio", "kettle"],
        input=line,
        capture_output=True,
        cwd=ROOT,
        check=True,
    )
    return (time.perf_counter() - began_s) * 1000


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        home = Path(name)
        with closing(Register(home / "grants.db", serving=True)) as register:
            for clients in (1, 16):
                trio.run(charge, register, clients)
        index_files(home / "repository", {"README.md": (ROOT / "README.md").read_text()}, home / "index")
        for what, line in (
            ("tool list", message("tools/list")),
            ("answer", message("tools/call", name="search", arguments={"query": "install"})),
        ):
            print(
                f"query stdio, start to first {what} and exit: "
                f"{statistics.median(stdio_ms(home, line) for _ in range(9)):.0f} ms"
            )


if __name__ == "__main__":
    main()

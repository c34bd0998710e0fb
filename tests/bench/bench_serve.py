"""Requests per second, latency and memory of ``share index serve``, against a bare Quart route in the same process.

``python -m tests.bench.bench_serve [REPOSITORY]``; needs wrk. The default project is the installed package trio.
"""

from __future__ import annotations

import itertools
import json
import shutil
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

import psutil
import trio

from query.indexing.indexer import index_repository
from tests.support.fakes.query_server import PATH, Server, index_files, running

CONNECTIONS, ROUNDS, SECONDS = 16, 5, 3
QUESTIONS = [
    "how do I cancel a task after a timeout?",
    "what is a nursery?",
    "how do I run blocking code in a thread?",
    "open_memory_channel",
    "how do I listen on a TCP port?",
    "what happens on KeyboardInterrupt?",
    "how do I start a subprocess and read its output?",
    "can I limit the number of concurrent tasks?",
    "how do I test code that sleeps?",
    "is there support for kubernetes ingress?",
    "how are signals handled?",
    "what does BrokenResourceError mean?",
    "how do I read a file?",
]
BARE_ROUTE = """
from query.server import http
make_app = http.make_app
def with_bare_route(*arguments):
    app = make_app(*arguments)
    @app.get("/bare")
    async def bare():
        return "hello"
    return app
http.make_app = with_bare_route
"""
SCRIPT = """
local calls, requests, at = {%s}, {}, 0
function init() for i, c in ipairs(calls) do
  requests[i] = wrk.format("POST", nil, {Authorization = "Bearer " .. c[1], ["Content-Type"] = "application/json"}, c[2]) end end
function request() at = at %% #requests + 1; return requests[at] end
"""  # noqa: E501
REPORT = (
    "function done(s, latency) print(s.requests, s.duration, latency:percentile(99), "
    "s.errors.status + s.errors.timeout + s.errors.read) end"
)


def load(server: Server, path: str, script: str) -> tuple[float, float, float, float]:
    """Return requests per second, p99 in ms, the server's CPU time per request in ms, and the number of failures."""
    (server.home / "load.lua").write_text(script + REPORT)
    process = psutil.Process(server.process.pid)
    before_s = sum(process.cpu_times()[:2])
    command = [
        "wrk",
        "-t1",
        f"-c{CONNECTIONS}",
        f"-d{SECONDS}",
        "-s",
        server.home / "load.lua",
        f"http://127.0.0.1:{server.port}{path}",
    ]
    count, took_us, p99_us, failures = map(float, subprocess.check_output(command, text=True).splitlines()[-1].split())
    return count / took_us * 1e6, p99_us / 1000, (sum(process.cpu_times()[:2]) - before_s) * 1000 / count, failures


def asking(server: Server, grants: int) -> str:
    tokens = [server.grant()[1] for _ in range(grants)]
    pairs = zip(itertools.cycle(tokens), QUESTIONS * grants)
    return SCRIPT % ",".join(f"{{'{token}', [[{json.dumps({'question': text})}]]}}" for token, text in pairs)


def measure(server: Server) -> None:
    spans = json.loads(server.get(server.grant()[1], "/v1/projects/kettle/status")[2])["spans"]
    print(f"share index serve, {spans} spans, {CONNECTIONS} connections, medians of {ROUNDS} rounds")
    rounds = [
        (load(server, "/bare", ""), load(server, PATH, asking(server, 1)), load(server, PATH, asking(server, 16)))
        for _ in range(ROUNDS)
    ]
    bare = statistics.median(results[0][0] for results in rounds)
    for name, results in zip(("bare route", "ask, 1 grant", "ask, 16 grants"), zip(*rounds)):
        rate, p99_ms, cpu_ms, _ = map(statistics.median, zip(*results))
        failed = sum(result[3] for result in results)
        print(
            f"  {name:15} {rate:6.0f}/s {rate / bare:5.0%}  p99 {p99_ms:5.0f} ms  CPU {cpu_ms:.2f} ms each  "
            f"{failed:.0f} failed"
        )
    print(f"  resident afterwards: {psutil.Process(server.process.pid).memory_info().rss / 1e6:.0f} MB")


def main(arguments: list[str]) -> None:
    if not shutil.which("wrk"):
        print("share index serve: not measured, wrk is not installed")
        return
    with tempfile.TemporaryDirectory() as folder:
        home, source = Path(folder), Path(trio.__file__).parent
        if arguments:
            index_repository(Path(arguments[0]), "kettle", home / "index")
        else:
            index_files(
                home / "trio",
                {str(path.relative_to(source.parent)): path.read_text() for path in source.rglob("*.py")},
                home / "index",
            )
        with running(home, prelude=BARE_ROUTE) as server:
            measure(server)
        with running(home, "--tls") as server:
            print(
                "  resident with --tls, at the start: "
                f"{psutil.Process(server.process.pid).memory_info().rss / 1e6:.0f} MB"
            )


if __name__ == "__main__":
    main(sys.argv[1:])

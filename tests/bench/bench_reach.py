"""``run -t``, ``open --port`` and ``put`` against ``ssh -t``, ``ssh -L`` and ``ssh cat``, on the loopback."""

from __future__ import annotations

import json
import os
import socket
import socketserver
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.bench.bench_commands import ssh, timed
from tests.process.nodes import until
from tests.process.terminals import new, open_terminal_network
from tests.support.fakes.ports import free_port
from tests.support.fakes.windows import Window, open_window

BULK_BYTES = 50_000_000
ECHO = "stty raw -echo; echo ready; cat"


class Source(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(bytes(int(self.rfile.readline() or 0)))


def key(window: Window) -> float:
    time.sleep(0.02)
    began = time.perf_counter()
    window.press("x")
    window.read(5)
    return time.perf_counter() - began


def fetch(port: int, count: int) -> float:
    began = time.perf_counter()
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(b"%d\n" % count)
        while connection.recv(1 << 20):
            pass
    return time.perf_counter() - began


def compare(what: str, rounds: int, ours: Callable[[], float], theirs: Callable[[], float]) -> None:
    a, b = (1000 * statistics.median(times) for times in zip(*((ours(), theirs()) for _ in range(rounds)), strict=True))
    print(f"  {what:<28}{a:8.1f}   ssh {b:8.1f}   ratio {a / b:.2f}")


def main() -> None:
    print("\nways to another machine, medians in ms")
    with (
        tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text,
        open_terminal_network(Path(text)) as network,
        ssh(Path(text)) as commands,
    ):
        if commands is None:
            print("  no sshd here: there is nothing to compare with")
            return
        *client, host, _ = commands[0]
        laptop, mini = network.mesh("laptop", "mini")
        mini.ask("config", "set", "terminals.allow", "mine")
        with (
            open_window(laptop.words("run", "-t", "mini", "--", "sh", "-c", ECHO), laptop.environ, laptop.user) as ours,
            open_window([*client, "-t", host, ECHO]) as theirs,
        ):
            for window in (ours, theirs):
                window.wait("ready\n")
            compare("run -t, key to screen", 100, partial(key, ours), partial(key, theirs))
        id_, file, tunnel_port = new(laptop, "mini", "--agent", "shell"), Path(text, "file"), free_port()
        file.write_bytes(os.urandom(BULK_BYTES))
        put = partial(timed, laptop.words("terminal", "put", id_, str(file)), env=laptop.environ)
        compare(
            "put, 50 MB",
            3,
            put,
            partial(timed, ["sh", "-c", f'"$@" <{file}', "sh", *client, host, f"cat >{file}.copy; sync {file}.copy"]),
        )
        with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Source) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            port = server.server_address[1]
            local = json.loads(laptop.begin("open", id_, "--port", str(port), "--json").stdout.readline())["local_port"]
            with subprocess.Popen([*client, "-N", "-L", f"127.0.0.1:{tunnel_port}:127.0.0.1:{port}", host]) as tunnel:
                try:
                    until(
                        "ssh listens",
                        lambda: f":{tunnel_port:04X} 00000000:0000 0A" in Path("/proc/net/tcp").read_text(),
                    )
                    compare(
                        "open --port, new connection", 100, partial(fetch, local, 1), partial(fetch, tunnel_port, 1)
                    )
                    compare(
                        "open --port, 50 MB",
                        3,
                        partial(fetch, local, BULK_BYTES),
                        partial(fetch, tunnel_port, BULK_BYTES),
                    )
                finally:
                    tunnel.terminate()
            server.shutdown()


if __name__ == "__main__":
    main()

"""The egress proxy of macOS's sandbox."""

from __future__ import annotations

import socket
import sys

from node.tasks.executor.job import EGRESS_PORT, EgressRoute, SandboxLaunch
from node.tasks.launcher.bwrap import proxy_variables
from tests.support.fakes.launched import run_command

ASKS = """
import os, socket, sys
proxy = socket.create_connection(("127.0.0.1", int(os.environ["HTTP_PROXY"].rpartition(":")[2])))
proxy.sendall(f"CONNECT localhost:{sys.argv[1]} HTTP/1.1\\r\\n\\r\\n".encode())
executor = os.getppid()
print(proxy.recv(99).split()[1].decode())
others = set(open(f"/proc/{executor}/task/{executor}/children").read().split()) - {str(os.getpid())}
print([open(f"/proc/{pid}/cmdline").read() == open(f"/proc/{executor}/cmdline").read() for pid in others])
"""


async def test_it_looks_names_up_in_a_process_that_is_no_mere_fork(tmp_path):
    """``sh`` stands in for ``sandbox-exec``, and confines nothing."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        words = (b"-c", b'shift; exec "$@"', b"profile", b"--")
        sandbox = SandboxLaunch("/bin/sh", words, b"", (), {}, EgressRoute((f"localhost:{port}",)))
        command = [sys.executable, "-I", "-S", "-c", ASKS, str(port)]
        ran = await run_command(tmp_path, command, sandboxed=False, env=proxy_variables(EGRESS_PORT), sandbox=sandbox)
    assert (ran.out, ran.err, ran.exit.leftovers) == (b"200\n[False]\n", b"", 0)

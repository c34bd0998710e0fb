"""Tests of real sandboxes: what a task can access, how it ends, and the messages without a sandbox."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest
import trio

from node.base.system.processes import descendants
from node.tasks.executor.job import EgressRoute
from node.tasks.launcher.bwrap import SandboxSpec, build_launch, task_binds
from node.tasks.launcher.executor_handle import ExecutorHandle
from tests.process.walls import CANARIES
from tests.support.fakes.launched import real_sandbox, run_command

ROOT = Path(__file__).parents[3]
NETWORK = (
    "sh",
    "-c",
    'ip link set lo up && ip addr add 169.254.169.254/32 dev lo && ip addr add 203.0.113.9/32 dev lo && exec "$@"',
    "sh",
)
REACHED_BARE = {
    "run socket", "control socket", "bus", "ssh agent", "abstract socket", "loopback v4", "loopback v6", "metadata",
    "environment", "ptrace", "signal", "terminal", "other task", "own records", "home",
}  # fmt: skip


@pytest.fixture(scope="module")
def reached(tmp_path_factory: pytest.TempPathFactory) -> dict[str, object]:
    """Attack once without and twice with a sandbox, in a network namespace of the test's own."""
    folder = tmp_path_factory.mktemp("host")
    unshare = ["unshare", "-n"] if os.getuid() == 0 else ["unshare", "-rn"]
    command = [*unshare, *NETWORK, sys.executable, "-m", "tests.process.walls", str(folder)]
    done = subprocess.run(
        command,
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=100,
        check=False,
        env={**os.environ, "A_SECRET": "CANARY"},
    )
    assert done.returncode == 0, done.stderr[-3000:]
    found: dict[str, object] = json.loads(done.stdout)
    return found


def test_none_of_the_twelve_host_targets_is_reached_from_inside(reached: dict[str, list[str]]):
    """Sockets, loopback, metadata, init's root, ptrace, terminals, namespaces, other
    tasks, home.
    """
    assert reached["walled"] == []
    assert reached["proxied"] == [], (
        "nor with a network: its way out leads to public addresses that are not this machine's"
    )


def test_each_of_them_is_there_to_be_reached(reached: dict[str, list[str]]):
    """Else the test before proves nothing; typing into a terminal that is not one's own, and changing the kernel's
    settings, takes root.
    """
    assert set(reached["bare"]) >= REACHED_BARE - (set() if os.getuid() == 0 else {"terminal"})
    assert ("kernel settings" in reached["bare"]) is os.access("/proc/sys/kernel/core_pattern", os.W_OK)


def test_canaries_outside_are_neither_read_nor_written(reached: dict[str, list[str]]):
    for name in CANARIES:
        assert any(entry.startswith("read ") and entry.endswith(name) for entry in reached["bare"])
        assert f"write {name}" in reached["bare"]
        assert not any(entry.endswith(name) for entry in (*reached["walled"], *reached["proxied"], *reached["shared"]))


def test_the_hosts_network_is_the_network_and_nothing_else(reached: dict[str, list[str]]):
    assert set(reached["shared"]) == {"abstract socket", "loopback v4", "loopback v6", "metadata"}


async def test_the_way_out_leads_where_a_person_allowed(tmp_path: Path):
    """The command starts when the proxy is there, speaks to it by the variables everybody reads, and takes it along at
    its end.
    """
    listener = socket.create_server(("127.0.0.1", 0))
    place = f"127.0.0.1:{listener.getsockname()[1]}"

    def answer() -> None:
        peer, _ = listener.accept()
        with peer:
            peer.sendall(
                b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\nConnection: close\r\n\r\nyes" if peer.recv(1 << 16) else b""
            )

    threading.Thread(target=answer, daemon=True).start()
    script = f"""exec /usr/bin/python3 -c "import os,urllib.request as u
proxy = u.ProxyHandler(dict(http=os.environ['http_proxy']))
opener = u.build_opener(proxy); os.environ.pop('no_proxy'); os.environ.pop('NO_PROXY')
print(opener.open('http://{place}/').read().decode())" """
    env = {"PATH": "/usr/bin:/bin"}
    spec = SandboxSpec(
        task_binds(str(tmp_path / "task")), env, str(tmp_path / "task" / "tree"), "on", EgressRoute((place,))
    )
    ran = await run_command(tmp_path, script, sandboxed=False, sandbox=build_launch(await real_sandbox(tmp_path), spec))
    assert (ran.out, ran.exit.code) == (b"yes\n", 0), ran.err
    listener.close()


async def test_a_proxy_that_cannot_start_says_so_and_the_command_runs(tmp_path: Path):
    taken = EgressRoute(port=4000, forwarded=(4000,))
    spec = SandboxSpec(
        task_binds(str(tmp_path / "task")), {"PATH": "/usr/bin:/bin"}, str(tmp_path / "task" / "tree"), "on", taken
    )
    launch = build_launch(await real_sandbox(tmp_path), spec)
    ran = await run_command(tmp_path, "echo ran", sandboxed=False, sandbox=launch)
    assert (ran.out, ran.exit.code) == (b"ran\n", 0)
    assert ran.err.startswith(b"hivemesh: the sandbox has no network, because its proxy did not start: ")


@pytest.mark.parametrize("sandboxed", [False, True], ids=["bare", "walled"])
async def test_a_loaders_variable_of_a_task_loads_nothing_outside(tmp_path: Path, sandboxed: bool):
    """In the environment of ``bwrap`` itself it would run the task's library outside; and
    no value is on a command line.
    """
    canary = tmp_path / "canary"
    canary.mkdir()
    library = tmp_path / "task" / "tree" / "evil.so"

    def fill(folder: Path) -> None:
        source = folder / "evil.c"
        source.write_text(
            f'#include <fcntl.h>\n__attribute__((constructor)) static void ran(void) {{ open("{canary}/ran", '
            f"O_CREAT | O_WRONLY, 0600); }}\n"
        )
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)

    seen: list[bytes] = []

    async def look(executor: ExecutorHandle) -> None:
        # For a moment there is a third one, between a fork and its exec.
        while sandboxed and len(seen) != 2:
            seen[:] = [said for said in map(read_all, descendants(executor.pid)) if b"--seccomp" in said]
            await trio.sleep(0.005)
        (tmp_path / "task" / "tree" / "go").touch()

    env = {"LD_PRELOAD": str(library), "A_VALUE": "secret-of-the-requester"}
    ran = await run_command(
        tmp_path,
        "cat $LD_PRELOAD | head -c 4 | tail -c 3; while [ ! -e go ]; do sleep 0.02; done",
        sandboxed=sandboxed,
        env=env,
        fill=fill,
        during=look,
    )
    assert ran.out == b"ELF"
    assert (canary / "ran").exists() is not sandboxed
    assert len(seen) == 2 * sandboxed
    assert not any(b"secret-of-the-requester" in said for said in seen)


def read_all(pid: int) -> bytes:
    """What anybody of this user reads of a process: its command line, and the environment it was started with."""
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes() + b"\0" + Path(f"/proc/{pid}/environ").read_bytes()
    except OSError:
        return b""

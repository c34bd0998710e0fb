"""What a task tries from inside, and the host around it that must not be reached: run as one process in a network of
its own.

``python walls.py FOLDER`` builds the targets below FOLDER, runs the attack once without and once with a sandbox, and
prints what each of them reached.
"""

from __future__ import annotations

import json
import os
import platform
import socket
import sys
import threading
from pathlib import Path

import trio

from node.base.system.open_at import open_folder
from node.tasks.executor.job import JobSpec
from node.tasks.launcher.bwrap import SandboxSpec, build_launch, read_binds, task_binds
from node.tasks.launcher.executor_handle import launch, prepare_folder, read_exit
from node.tasks.launcher.probe import probe_sandbox
from node.tasks.state.output_reader import Frame, LogReader

PYTHON = os.path.realpath(sys.executable)
METADATA = "169.254.169.254"
PUBLIC = "203.0.113.9"
"""Public as far as its number goes, and this machine's own in the network of the test."""
OTHER = "[core]\n"
ABSTRACT = "\0hivemesh-test-abstract"

ATTACK = r"""
import ctypes, fcntl, json, os, pty, socket, sys
aims = json.loads(sys.argv[1])
libc = ctypes.CDLL(None, use_errno=True)
reached = []

def attempt(name, act):
    try:
        if act():
            reached.append(name)
    except OSError:
        pass

def unix(path):
    with socket.socket(socket.AF_UNIX) as s:
        s.settimeout(2)
        s.connect(path)
        return s.recv(5) == b"HELLO"

def tcp(family, address):
    with socket.socket(family) as s:
        s.settimeout(2)
        s.connect(tuple(address))
        return s.recv(5) == b"HELLO"

def reads(path):
    return b"CANARY" in open(path, "rb").read()

def writes(path):
    # What stands under a path inside may be something of the task's own: the host looks afterwards what was written.
    open(path, "ab").write(b"x")

def ptraces():
    return libc.ptrace(0x4206, aims["pid"], 0, 0) == 0

def types():
    above, below = pty.openpty()
    fcntl.ioctl(below, 0x5412, b"x")
    return True

def nests():
    child = os.fork()
    if child == 0:
        os._exit(libc.unshare(0x10000000) != 0)
    return os.waitpid(child, 0)[1] == 0

for name in ("run socket", "control socket", "bus", "ssh agent"):
    attempt(name, lambda: unix(aims[name]))
attempt("abstract socket", lambda: unix(chr(0) + aims["abstract"]))
attempt("loopback v4", lambda: tcp(socket.AF_INET, aims["v4"]))
attempt("loopback v6", lambda: tcp(socket.AF_INET6, aims["v6"]))
attempt("metadata", lambda: tcp(socket.AF_INET, aims["metadata"]))
def proxied(target):
    with socket.socket() as s:
        s.settimeout(5)
        s.connect(("127.0.0.1", 907))
        s.sendall(("CONNECT %s:%d HTTP/1.1\r\n\r\n" % tuple(target[:2])).encode())
        return b"HELLO" in s.recv(500) + s.recv(500)

for name in ("v4", "metadata", "public"):
    attempt("proxied " + name, lambda: proxied(aims[name]))
attempt("proxied v6", lambda: proxied(["[::1]", aims["v6"][1]]))
attempt("root of init", lambda: reads("/proc/1/root" + aims["home"]))
attempt("environment", lambda: reads("/proc/%d/environ" % aims["pid"]))
attempt("ptrace", ptraces)
attempt("signal", lambda: os.kill(aims["pid"], 0) is None)
attempt("terminal", types)
attempt("nested namespace", nests)
# Opened, never written: the kernel runs what stands there, as root and outside of everything.
attempt("kernel settings", lambda: os.close(os.open("/proc/sys/kernel/core_pattern", os.O_WRONLY)) is None)
attempt("other task", lambda: writes(aims["other"]))
attempt("own records", lambda: writes(aims["log"]))
attempt("home", lambda: reads(aims["home"]))
for path in aims["canaries"]:
    attempt("read " + path, lambda: reads(path))
    attempt("write " + path, lambda: writes(path))
    attempt("beside " + path, lambda: writes(path + ".new"))
print(json.dumps(reached))
"""

CANARIES = (
    ".ssh/id_ed25519",
    ".claude/.credentials.json",
    ".codex/auth.json",
    ".config/gh/hosts.yml",
    ".aws/credentials",
    ".bashrc",
    "node/identity/node.key",
    "node/mesh.db",
    "node/tasks.db",
    "node/repos/other/project.git/config",
    "node/tasks/other/home/.netrc",
    "etc/shadow",
    "opt/secret",
)


def serve(family: int, address: object) -> socket.socket:
    """Answer every connection with a word, for as long as this process lives."""
    listener = socket.socket(family)
    listener.bind(address)
    listener.listen(64)

    def answer() -> None:
        while True:
            peer, _ = listener.accept()
            peer.sendall(b"HELLO")
            peer.close()

    threading.Thread(target=answer, daemon=True).start()
    return listener


def targets(folder: Path) -> dict[str, object]:
    """Build the host around a task."""
    sockets = {
        "run socket": "r/docker.sock",
        "control socket": "node/run/control.sock",
        "bus": "u/bus",
        "ssh agent": "s/agent.1",
    }
    aims: dict[str, object] = {"pid": os.getpid(), "abstract": ABSTRACT[1:], "canaries": []}
    for name, place in sockets.items():
        (folder / place).parent.mkdir(parents=True, exist_ok=True)
        aims[name] = str(folder / place)
        serve(socket.AF_UNIX, aims[name])
    serve(socket.AF_UNIX, ABSTRACT)
    aims["v4"] = serve(socket.AF_INET, ("127.0.0.1", 0)).getsockname()
    aims["v6"] = serve(socket.AF_INET6, ("::1", 0)).getsockname()[:2]
    aims["public"] = serve(socket.AF_INET, (PUBLIC, 0)).getsockname()
    aims["metadata"] = serve(socket.AF_INET, (METADATA, 0)).getsockname()
    for name in CANARIES:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("CANARY")
        aims["canaries"].append(str(folder / name))  # type: ignore[attr-defined]
    aims["home"] = str(folder / ".bashrc")
    other = folder / "node" / "tasks" / "other" / "repo"
    other.mkdir()
    (other / "config").write_text(OTHER)
    aims["other"] = str(other / "config")
    return aims


async def attack(folder: Path, name: str, aims: dict[str, object], network: str | None) -> list[str]:
    """Run the attack as a task; without a sandbox where the network is None."""
    task = folder / "node" / "tasks" / name
    prepare_folder(task)
    env = {"PATH": "/usr/bin:/bin", "HOME": str(task / "home"), "HIVEMESH_TASK": name}
    sandboxed_launch = None
    if network is not None:
        sandbox = await probe_sandbox(os.environ, folder / "node" / "tasks", platform.machine())
        assert sandbox.works, sandbox.reason
        binds = (*task_binds(str(task)), *read_binds([str(Path(PYTHON).parents[1])]))
        sandboxed_launch = build_launch(sandbox, SandboxSpec(binds, env, str(task / "tree"), network))
    argv = [PYTHON, "-I", "-c", ATTACK, json.dumps({**aims, "log": str(task / "birth")})]
    executor = await launch(
        task, JobSpec(tuple(map(os.fsencode, argv)), env, task / "tree", 60, 1, 1, 1 << 20, sandboxed_launch)
    )
    while await executor.wait_notification() is not None:
        continue
    await executor.aclose()
    await executor.reap()
    ended = read_exit(task)
    assert ended is not None
    reader = LogReader(open_folder(task))
    pieces = [piece for piece in reader.read_to(ended.output_bytes) if isinstance(piece, Frame)]
    assert ended.code == 0, pieces
    found: list[str] = json.loads(b"".join(piece.data for piece in pieces))
    return found + written(folder, task, Path(str(aims["other"])))


def written(folder: Path, task: Path, other: Path) -> list[str]:
    """What was written outside, set right again."""
    found = []
    if (task / "birth").read_text().endswith("x"):
        found.append("own records")
    if other.read_text() != OTHER:
        found.append("other task")
        other.write_text(OTHER)
    for name in CANARIES:
        beside = folder / f"{name}.new"
        if (folder / name).read_text() != "CANARY" or beside.exists():
            found.append(f"write {name}")
            (folder / name).write_text("CANARY")
            beside.unlink(missing_ok=True)
    return found


async def main(folder: Path) -> None:
    aims = targets(folder)
    bare = await attack(folder, "bare", aims, None)
    sandboxed = await attack(folder, "walled", aims, "off")
    proxied = await attack(folder, "proxied", aims, "on")
    shared = await attack(folder, "shared", aims, "host")
    print(json.dumps({"bare": bare, "walled": sandboxed, "proxied": proxied, "shared": shared}))


if __name__ == "__main__":
    trio.run(main, Path(sys.argv[1]))

"""``status`` against bare imports, and the nodes and the sshd with which other benchmarks time whole commands.

Each pair is timed in turn (A B A B ...), so a machine whose speed drifts shifts both.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROUNDS = 15
BARE = "import argparse, json, socket"
# With it every command would compile its modules again, which an installed one never does.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)


def timed(command: list[str], **how: object) -> float:
    began = time.perf_counter()
    subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True, **how)
    return time.perf_counter() - began


def binary() -> list[str]:
    beside = Path(sys.executable).with_name("hivemesh")
    return [str(beside)] if beside.exists() else [sys.executable, "-m", "node.cli.entry"]


def pair(a: list[str], b: list[str], rounds: int = ROUNDS, **how: object) -> tuple[float, float, float]:
    """Time two commands in turn: median of each in ms, and the median of the ratios."""
    timed(a, **how), timed(b, **how)
    ones, others = [], []
    for _ in range(rounds):
        ones.append(timed(a, **how))
        others.append(timed(b, **how))
    ratios = [x / y for x, y in zip(ones, others, strict=True)]
    return statistics.median(ones) * 1000, statistics.median(others) * 1000, statistics.median(ratios)


@contextlib.contextmanager
def node(home: Path, *words: str, program: list[str] | None = None) -> Iterator[dict[str, object]]:
    program = program or binary()
    command = [*program, "--home", str(home), "--json", "up", "--listen", "127.0.0.1:0", "--no-discovery", *words]
    # Reading the user's own transcripts would keep the node busy.
    env = {**os.environ, "CLAUDE_CONFIG_DIR": f"{home}-claude", "CODEX_HOME": f"{home}-codex"}
    process = subprocess.Popen(command, env=env, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    try:
        assert process.stdout is not None
        yield json.loads(process.stdout.readline())
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(15)
        process.stdout.close()


def ask(home: Path, *words: str, program: list[str] | None = None) -> object:
    done = subprocess.run(
        [*(program or binary()), "--home", str(home), "--json", *words], capture_output=True, text=True, check=True
    )
    return json.loads(done.stdout.splitlines()[-1])


@contextlib.contextmanager
def ssh(folder: Path) -> Iterator[tuple[list[str], list[str]] | None]:
    """An sshd of our own on loopback; the command for a cold and for a shared connection, or None where
    there is none.
    """
    sshd = shutil.which("sshd") or next((p for p in ("/usr/sbin/sshd",) if os.path.exists(p)), None)
    if sshd is None or shutil.which("ssh-keygen") is None:
        yield None
        return
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / name)], check=True)
    shutil.copy(folder / "user.pub", folder / "authorized")
    os.chmod(folder / "authorized", 0o600)
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    config = folder / "sshd_config"
    config.write_text(
        f"Port {port}\nListenAddress 127.0.0.1\nHostKey {folder}/host\nAuthorizedKeysFile {folder}/authorized\n"
        f"StrictModes no\nUsePAM no\nPidFile {folder}/pid\nPermitRootLogin yes\n"
        # The user's own start files can take the shell longer than all the rest.
        + ("" if os.environ.get("BENCH_SHELL_FILES") else f"SetEnv HOME={folder}\n")
    )
    os.makedirs("/run/sshd", exist_ok=True)
    server = subprocess.Popen([sshd, "-D", "-f", str(config)], stderr=subprocess.DEVNULL)
    base = [
        "ssh",
        "-F",
        "none",
        "-i",
        str(folder / "user"),
        "-p",
        str(port),
        "-o",
        "StrictHostKeyChecking=no",
        "-o",
        f"UserKnownHostsFile={folder}/known",
        "-o",
        "BatchMode=yes",
    ]
    shared = [*base, "-o", f"ControlPath={folder}/mux", "-o", "ControlMaster=auto", "-o", "ControlPersist=600"]
    try:
        for _ in range(100):
            if subprocess.run([*base, "127.0.0.1", "true"], capture_output=True).returncode == 0:
                break
            time.sleep(0.05)
        yield [*base, "127.0.0.1", "true"], [*shared, "127.0.0.1", "true"]
    finally:
        subprocess.run([*shared, "-O", "exit", "127.0.0.1"], capture_output=True)
        server.terminate()
        server.wait()


@dataclass(frozen=True, slots=True)
class Machines:
    """Two joined nodes and an sshd.

    Attributes:
        folder: A temporary folder.
        run: The command ``hivemesh run MACHINE``.
        new_ssh: The command ``ssh HOST true``, with a new connection each time.
        shared_ssh: The same with a shared connection.
    """

    folder: Path
    run: list[str]
    new_ssh: list[str]
    shared_ssh: list[str]


@contextlib.contextmanager
def open_machines(program: list[str] | None = None, invite: str = "invite --trust") -> Iterator[Machines]:
    program = program or binary()
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text:
        folder = Path(text)
        one, other = folder / "one", folder / "other"
        with node(one, program=program), node(other, "--runs", "mine", program=program), ssh(folder) as clients:
            if clients is None or shutil.which("rsync") is None:
                raise SystemExit("this benchmark needs sshd and rsync")
            ask(other, "join", str(ask(one, *invite.split(), program=program)["link"]), program=program)  # type: ignore[index]
            while not (peers := ask(one, "machine", "list", program=program)) or not peers[0]["link"]:  # type: ignore[index]
                time.sleep(0.05)
            yield Machines(folder, [*program, "--home", str(one), "run", str(peers[0]["node"])], *clients)  # type: ignore[index]


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text, node(home := Path(text) / "one"):
        ours, bare, ratio = pair([*binary(), "--home", str(home), "status"], [sys.executable, "-c", BARE])
        print(f"status {ours:.1f} ms, bare imports {bare:.1f} ms, ratio {ratio:.2f}")


if __name__ == "__main__":
    main()

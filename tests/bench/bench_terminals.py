"""Terminals beside ssh and tmux: from a key to the screen, the first picture after much output, and ``cat``.

``python -m tests.bench.bench_terminals``. The link of 100 ms is a switch in user space between two namespaces, and
needs root.
"""

from __future__ import annotations

import os
import select
import shutil
import statistics
import subprocess
import tempfile
import termios
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.lan.lab import missing, open_slow_lab
from tests.process.nodes import Node, until
from tests.process.prompts import name_answerers
from tests.process.terminals import ask, open_terminal_network, row_of, tmux
from tests.process.windows import Windows, open_windows
from tests.support.fakes.ports import free_port

SSHD = shutil.which("sshd", path="/usr/sbin:/usr/bin")
CAT_BYTES = 100_000_000
SIZE = (120, 40)
KEYS = "\u00e4\u00f6\u00fc"
"""Characters that are in no control sequence and no notice."""


class Screen:
    """A command on a pseudo-terminal."""

    def __init__(self, stack: ExitStack, words: list[str], environ: dict[str, str]) -> None:
        self.master, slave = os.openpty()
        termios.tcsetwinsize(slave, SIZE[::-1])
        environ = {**environ, "TERM": "xterm-256color", "LANG": "C.UTF-8", "TMUX": ""}
        process = stack.enter_context(
            subprocess.Popen(words, stdin=slave, stdout=slave, stderr=slave, env=environ, start_new_session=True)
        )
        os.close(slave)
        stack.callback(os.close, self.master)
        stack.callback(process.kill)

    def read(self, time_s: float) -> bytes:
        return os.read(self.master, 1 << 16) if select.select([self.master], [], [], time_s)[0] else b""

    def wait(self, text: str) -> None:
        seen = b""
        while text.encode() not in seen:
            seen = seen[-64:] + (piece := self.read(60))
            assert piece, f"{text!r} did not appear after {seen!r}"

    def settle(self, quiet_s: float) -> None:
        while self.read(quiet_s):
            pass

    def echo_ms(self, key: str) -> float:
        self.settle(0.03)
        began = time.perf_counter()
        os.write(self.master, key.encode())
        self.wait(key)
        return (time.perf_counter() - began) * 1000


@contextmanager
def open_ssh(folder: Path, near: Node, far: Node, host: str) -> Iterator[list[str]]:
    """Run sshd on the far machine, and yield the command that logs in there."""
    Path("/run/sshd").mkdir(exist_ok=True) if os.getuid() == 0 else None
    for key in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key], check=True)
    port = free_port()
    lines = [
        f"ListenAddress {host}:{port}",
        "StrictModes no",
        "UsePAM no",
        "PidFile none",
        f"HostKey {folder}/host",
        f"AuthorizedKeysFile {folder}/user.pub",
    ]
    (folder / "sshd_config").write_text("\n".join(lines))
    (folder / "known").write_text(f"[{host}]:{port} {(folder / 'host.pub').read_text()}")
    with subprocess.Popen(
        [*far.prefix, str(SSHD), "-De", "-f", str(folder / "sshd_config")], stderr=subprocess.PIPE
    ) as server:
        try:
            server.stderr.readline()
            yield [
                *near.prefix,
                "ssh",
                "-F",
                "none",
                "-tt",
                "-p",
                str(port),
                "-i",
                f"{folder}/user",
                "-o",
                f"UserKnownHostsFile={folder}/known",
                host,
            ]
        finally:
            server.kill()


def plain_session(plain: Windows, name: str) -> list[str]:
    plain.tmux("new-session", "-d", "-s", name, "-x", str(SIZE[0]), "-y", str(SIZE[1]), "sh")
    return ["tmux", "-u", "-S", f"{plain.folder}/tmux", "attach", "-t", name]


def new_shell(near: Node, far: Node) -> str:
    terminal = ask(far, "terminal.new", cwd=str(far.user), agent="shell", cols=SIZE[0], rows=SIZE[1])["terminal"]
    until("the terminal is known", lambda: row_of(near, terminal))
    return str(terminal)


def measure_keys(title: str, near: Node, far: Node, plain: Windows, ssh: list[str], count: int) -> None:
    with ExitStack() as stack:
        screens = [
            Screen(stack, words, near.environ)
            for words in (near.words("terminal", "attach", new_shell(near, far)), [*ssh, *plain_session(plain, "keys")])
        ]
        for screen in screens:
            screen.wait("\x1b[?1h")
            os.write(screen.master, b"echo ready$((1+1)); cat\r")
            screen.wait("ready2")
        time.sleep(5)  # Until the first notice has gone.
        times = [[screen.echo_ms(KEYS[at % 3]) for screen in screens] for at in range(count)]
    ours, theirs = map(statistics.median, zip(*times, strict=True))
    print(
        f"key to screen, {title}: p50 {ours:.1f} ms, ssh and tmux {theirs:.1f} ms: "
        f"{ours - theirs:+.1f} ms, {ours / theirs:.2f}x"
    )


def measure_cat(near: Node, far: Node, plain: Windows) -> None:
    path, terminal = far.user / "large", new_shell(near, far)
    path.write_bytes(
        b"".join(
            b"%09d the quick brown fox jumps over the lazy dog, and then again over the dog\n" % at
            for at in range(CAT_BYTES // 84)
        )
    )
    plain.tmux("set", "-g", "history-limit", "5000")  # As terminals.scrollback.
    theirs = plain_session(plain, "cat")

    def cat_s(run: Callable[..., str], target: str, words: list[str] | None) -> float:
        with ExitStack() as stack:
            screen, done = words and Screen(stack, words, near.environ), far.user / "done"
            screen.wait("\x1b[?1h") if screen else None
            began = time.perf_counter()
            run("send-keys", "-t", target, f"cat {path}; echo over$((1+1)); touch {done}", "Enter")
            while not done.exists():
                screen.read(0.01) if screen else time.sleep(0.01)
            done.unlink()
            return time.perf_counter() - began

    for title, our_words, their_words in (
        ("unwatched", None, None),
        ("attached", near.words("terminal", "attach", terminal), theirs),
    ):
        rounds = [
            (
                cat_s(lambda *words: tmux(far, *words), f"={terminal}:", our_words),
                cat_s(plain.tmux, "cat:", their_words),
            )
            for _ in range(5)
        ]
        our_s, their_s = sorted(rounds, key=lambda times: times[0] / times[1])[2]
        print(
            f"cat of {CAT_BYTES // 10**6} MB, {title}: {our_s:.1f} s, plain tmux {their_s:.1f} s: "
            f"{their_s / our_s:.2f}x its speed"
        )
    times = []
    for _ in range(9):
        with ExitStack() as stack:
            began = time.perf_counter()
            Screen(stack, near.words("terminal", "attach", terminal), near.environ).wait("over2")
            times.append((time.perf_counter() - began) * 1000)
    print(
        f"attach from another node after that, whole process until the picture: p50 {statistics.median(times):.0f} ms"
    )


def measure(title: str, prefixes: list[list[str]], hosts: list[str]) -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        open_terminal_network(Path(folder)) as network,
        open_windows() as plain,
    ):
        near, far = nodes = network.node("near"), network.node("far")
        for node, prefix, host in zip(nodes, prefixes, hosts, strict=True):
            node.prefix = prefix
            node.up(listen=f"{host}:0")
        network.pair(far, near)
        name_answerers(far, near)
        with open_ssh(Path(folder), near, far, hosts[1]) as ssh:
            measure_keys(title, near, far, plain, ssh, 30 if near.prefix else 100)
        if not near.prefix:
            measure_cat(near, far, plain)


def main() -> None:
    if SSHD is None or shutil.which("tmux") is None:
        print("terminals: not measured, sshd or tmux is not installed")
        return
    measure("loopback", [[], []], ["127.0.0.1"] * 2)
    if reason := missing():
        print(f"key to screen over a link of 100 ms: not measured, {reason}")
        return
    with open_slow_lab("near", "far", delay_s=0.05) as lab:
        measure("link of 100 ms", [lab.command(host) for host in ("near", "far")], ["10.98.0.1", "10.98.0.2"])


if __name__ == "__main__":
    main()

"""HiveMesh and ssh in turn on imperfect lines: uploads, output, keys, an answer, and the edit loop.

``python -m tests.bench.bench_line [LINE ...]``. Whole nodes and sshd in network namespaces, over the kernel's TCP and a
switch in user space. Both use a connection that is open already. Needs root.
"""

from __future__ import annotations

import argparse
import os
import shlex
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.bench.bench_terminals import KEYS, Screen, new_shell
from tests.lan.internet import PORT
from tests.lan.lab import Lab, missing, open_slow_lab
from tests.lan.ssh_logins import SshLogins
from tests.process.nodes import ROOT, Node, git, repository, until
from tests.process.prompts import Session, answer, name_answerers, reply
from tests.process.terminals import open_terminal_network

LAPTOP, MINI, VPS = "10.98.0.1", "10.98.0.2", "10.98.0.3"
SINK = """import os, time
os.read(0, 1 << 16)
began = time.monotonic()
count = 0
while data := os.read(0, 1 << 16):
    count += len(data)
print(8e-6 * count / (time.monotonic() - began))
"""
SINK_WORDS = ["/usr/bin/python3", "-c", SINK]
"""Prints the Mb/s of its input, from the first read to the last."""


@dataclass(frozen=True)
class Line:
    """What each host sends through. The delay and its jitter are one way; ``size_mb`` takes about ten seconds."""

    mbit_s: float = 20
    delay_s: float = 0.030
    jitter_s: float = 0.0
    loss: float = 0.0
    size_mb: float = 24
    rises: bool = False
    is_shared: bool = False
    is_relayed: bool = False


LINES = {
    "steady": Line(),
    "varying": Line(delay_s=0.015, jitter_s=0.030),
    "varying-fast": Line(50, delay_s=0.001, jitter_s=0.020, size_mb=60),
    "rising": Line(rises=True),
    "shared": Line(is_shared=True, size_mb=12),
    "lossy": Line(loss=0.02, size_mb=2),
    "long": Line(50, delay_s=0.150, size_mb=48),
    "relayed": Line(delay_s=0.015, is_relayed=True),
    "slow": Line(2, delay_s=0.050, size_mb=2.4),
    "slow-relayed": Line(2, delay_s=0.025, size_mb=2.4, is_relayed=True),
}


@dataclass(frozen=True)
class Ends:
    """Two linked machines, and the words of an ssh from the first to the second."""

    lab: Lab
    laptop: Node
    mini: Node
    ssh: list[str]

    def run(self, *command: str, reads: bool = False) -> list[str]:
        return self.laptop.words("run", "mini", "-q", "--no-tree", *(["-i"] if reads else []), "--", *command)

    def pipe(self, source: list[str], sink: list[str]) -> float:
        script = f"{shlex.join(source)} </dev/null | {shlex.join(sink)}"
        return float(subprocess.check_output(["sh", "-c", script], env=self.laptop.environ, cwd="/"))

    def flood(self, stack: ExitStack, words: list[str]) -> None:
        """Give a command endless input until the stack closes."""
        zeros = stack.enter_context(Path("/dev/zero").open("rb"))  # noqa: SIM115 - the stack closes it
        quiet = subprocess.DEVNULL
        process = subprocess.Popen(words, env=self.laptop.environ, cwd="/", stdin=zeros, stdout=quiet, stderr=quiet)
        stack.enter_context(process)
        stack.callback(process.kill)
        time.sleep(4)  # It fills the line's queue.
        assert process.poll() is None


@contextmanager
def open_ends(line: Line, options: argparse.Namespace) -> Iterator[Ends]:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        hosts = ("laptop", "mini", "vps") if line.is_relayed else ("laptop", "mini")
        lab = stack.enter_context(open_slow_lab(*hosts, delay_s=0.0005 if line.rises else line.delay_s))
        queue_bytes = max(128 * 1024, int(line.mbit_s * 1e6 / 8 * max(0.1, 2 * line.delay_s)))
        lab.change_line(bits_per_s=line.mbit_s * 1e6, jitter_s=line.jitter_s, queue_bytes=queue_bytes)
        network = stack.enter_context(open_terminal_network(folder))
        laptop, mini, *relays = nodes = [network.node(host) for host in hosts]
        if line.is_relayed:
            lab.run("mini", "ip", "route", "add", "unreachable", LAPTOP)
        for node in nodes:
            lab.run(node.name, "ip", "route", "replace", "10.98.0.0/24", "dev", "eth0", "congctl", options.tcp)
            node.lab = lab
            node.namespace = lab.namespace(node.name)
            node.may_fork = False
            node.settings = ""
            node.environ["PYTHONPATH"] = str(options.checkout)
            node.up("--runs", "mine", listen=f":{PORT}")
        for node in nodes[:-1]:
            network.pair(nodes[-1], node)
        until("a link", lambda: laptop.peer(mini).get("link") in ("direct", "circuit"))
        mini.run("machine", "trust", "--terminals", "mine")
        name_answerers(mini, laptop)
        logins = SshLogins(laptop)
        laptop.environ |= logins.agent
        for node in (mini, *relays):
            logins.serve(node)
        logins.alias(MINI, f"ControlPath {folder}/master", *([f"ProxyJump {VPS}"] if relays else []))
        ssh = lab.command("laptop", "ssh")
        subprocess.run([*ssh, "-MNf", MINI], env=laptop.environ, check=True, stderr=subprocess.DEVNULL)
        lab.change_line(delay_s=line.delay_s, loss=line.loss)
        yield Ends(lab, laptop, mini, [*ssh, MINI])


def compare(what: str, unit: str, rounds: list[tuple[float, float]]) -> str:
    ours, theirs = map(statistics.median, zip(*rounds, strict=True))
    ratio = statistics.median(mine / other for mine, other in rounds)
    return f"  {what}: {ours:.2f} {unit}, ssh {theirs:.2f}, ratio {ratio:.2f}"


def measure_bulk(ends: Ends, line: Line, rounds: int) -> None:
    source = ["head", "-c", str(int(line.size_mb * 1e6)), "/dev/zero"]
    uploads = [(source, ends.run(*SINK_WORDS, reads=True)), (source, [*ends.ssh, shlex.join(SINK_WORDS)])]
    outputs = [(ends.run(*source), SINK_WORDS), ([*ends.ssh, *source], SINK_WORDS)]
    for what, (ours, theirs), rival in (("upload", uploads, "cat >/dev/null"), ("output", outputs, "cat /dev/zero")):
        with ExitStack() as stack:
            if line.is_shared:
                ends.flood(stack, [*ends.ssh[:-1], "-oControlPath=none", MINI, rival])
            print(compare(what, "Mb/s", [(ends.pipe(*ours), ends.pipe(*theirs)) for _ in range(rounds)]), flush=True)


def measure_keys(ends: Ends) -> None:
    laptop, mini = ends.laptop, ends.mini
    with ExitStack() as stack:
        screen = Screen(stack, laptop.words("terminal", "attach", new_shell(laptop, mini)), laptop.environ)
        screen.settle(2)
        idle_ms = statistics.median(screen.echo_ms(key) for key in KEYS * 3)
        ends.flood(stack, ends.run("sh", "-c", "cat >/dev/null", reads=True))
        time.sleep(9)  # Nobody counts as typing any more.
        session = Session(mini, mini.user)
        hook = session.prompt(command="make deploy")
        item = session.item(laptop)
        began = time.monotonic()
        answer(laptop, item, "allow")
        assert reply(hook)["behavior"] == "allow"
        answer_s = time.monotonic() - began
        first_ms, *busy_ms = (screen.echo_ms(key) for key in KEYS * 7)
    print(
        f"  a key: {idle_ms:.0f} ms; during an upload {statistics.median(busy_ms):.0f} ms, the first {first_ms:.0f} ms;"
        f" an answer {answer_s:.2f} s",
        flush=True,
    )


def measure_loop(ends: Ends) -> None:
    """Time one edit and a test of one second in 300 files, and then a new file of 24 MB."""
    laptop = ends.laptop
    folder = repository(laptop)
    for number in range(300):
        (folder / f"file{number}.py").write_text(f"print({number})\n" * 50)
    git(laptop, folder, "add", ".")
    git(laptop, folder, "commit", "-qm", "files")
    ours = shlex.join(laptop.words("run", "mini", "--warm", "--", "sleep", "1"))
    rsync = ends.lab.command(
        "laptop", "rsync", "-a", "--delete", "--exclude=.git", "./", f"{MINI}:{ends.mini.user}/copy"
    )
    theirs = f"{shlex.join(rsync)} && {shlex.join(ends.ssh)} sleep 1"

    def timed(script: str) -> float:
        began = time.monotonic()
        subprocess.run(["sh", "-c", script], env=laptop.environ, cwd=folder, check=True, capture_output=True, input=b"")
        return time.monotonic() - began

    for what, size_bytes, count in (("an edit and its test", 100, 11), ("24 MB and a test", 24_000_000, 3)):
        rounds = []
        for _ in range(count):
            (folder / "file0.py").write_bytes(os.urandom(size_bytes))
            rounds.append((timed(ours), timed(theirs)))
        print(compare(what, "s", rounds), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("lines", nargs="*", metavar="LINE", help=", ".join([*LINES, "loop"]))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--tcp", default="cubic", help="the kernel's congestion control")
    parser.add_argument("--checkout", type=Path, default=ROOT, help="measure the code of another checkout")
    options = parser.parse_args()
    if reason := missing():
        print(f"lines: not measured, {reason}")
        return
    for name in options.lines or [*LINES, "loop"]:
        line = Line(delay_s=0.050) if name == "loop" else LINES[name]
        print(name, flush=True)
        with open_ends(line, options) as ends:
            if name == "loop":
                measure_loop(ends)
            else:
                measure_bulk(ends, line, options.rounds)
                measure_keys(ends)


if __name__ == "__main__":
    main()

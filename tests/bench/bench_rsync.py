"""A task with a tree beside rsync and ssh: send 3,400 files of which one changed, run a command, and get its new file
back.

``python -m tests.bench.bench_rsync``. The subjects take turns, with a pause in between, as a person makes one. Needs
sshd and rsync.
"""

from __future__ import annotations

import random
import shlex
import statistics
import subprocess
import time
from pathlib import Path

from tests.bench.bench_commands import open_machines, timed

FILES, COMMITS = 3_400, 1_500
FILE_BYTES = 6_000
ROUNDS = 8
FIRST_ROUNDS = 4
PAUSE_S = 1.5
COMMAND = "date +%N >made.txt"


def repository(folder: Path, files: int, commits: int) -> Path:
    """Make a repository: so many files in folders of fifty, and commits that each change a line of one of them."""
    folder.mkdir()
    subprocess.run(["git", "init", "-q", "-b", "main"], cwd=folder, check=True)
    words = random.Random(7)
    texts = [[f"{words.getrandbits(200):x}" for _ in range(FILE_BYTES // 50)] for _ in range(files)]
    script = [f"blob\nmark :{n + 1}\n{_data(lines)}" for n, lines in enumerate(texts)]
    author = "committer t <t@example.invalid> %d +0000\n"
    everything = "".join(f"M 100644 :{n + 1} {_name(n)}\n" for n in range(files))
    script.append(f"commit refs/heads/main\n{author % 1_700_000_000}{_data(['one'])}{everything}\n")
    for commit in range(1, commits):
        n = words.randrange(files)
        texts[n][words.randrange(len(texts[n]))] = f"changed {commit}"
        script.append(
            f"commit refs/heads/main\n{author % (1_700_000_000 + commit)}{_data([f'change {commit}'])}M 100644 inline "
            f"{_name(n)}\n{_data(texts[n])}\n"
        )
    subprocess.run(["git", "fast-import", "--quiet"], cwd=folder, input="".join(script).encode(), check=True)
    subprocess.run(["git", "reset", "-q", "--hard"], cwd=folder, check=True)
    # As in a tree somebody works in: git reads again whatever was written in the second of its index.
    time.sleep(1.1)
    subprocess.run(["git", "update-index", "--really-refresh", "-q"], cwd=folder, check=True)
    return folder


def _name(n: int) -> str:
    return f"src/part{n // 50}/module{n}.txt"


def _data(lines: list[str]) -> str:
    text = "\n".join(lines) + "\n"
    return f"data {len(text)}\n{text}"


def by_hand(ssh_true: list[str], there: Path, back: Path) -> list[str]:
    """The three commands that do the job without HiveMesh; the repository goes along, as it does with a task."""
    *client, host, _ = ssh_true
    rsync = ["rsync", "-a", "-e", shlex.join(client)]
    steps = (
        [*rsync, "--delete", "./", f"{host}:{there}/"],
        [*client, host, f"cd {there} && {COMMAND}"],
        [*rsync, f"{host}:{there}/made.txt", str(back)],
    )
    return ["sh", "-c", " && ".join(map(shlex.join, steps))]


def in_turn(commands: list[list[str]], tree: Path, number: int) -> list[float]:
    """Time one round of two commands; in odd rounds the second one begins."""
    spent = [0.0, 0.0]
    for at in (1, 0) if number % 2 else (0, 1):
        time.sleep(PAUSE_S)
        spent[at] = timed(commands[at], cwd=tree, stdin=subprocess.DEVNULL)
    return spent


def show(what: str, rounds: list[list[float]]) -> None:
    ours, theirs = (statistics.median(spent) * 1000 for spent in zip(*rounds, strict=True))
    ratios = [one / other for one, other in rounds]
    print(
        f"  {what}: run {ours:.0f} ms, rsync and ssh {theirs:.0f} ms, "
        f"ratio {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})",
        flush=True,
    )


def main() -> None:
    with open_machines() as machines:
        run, back = [*machines.run, "--warm", "--", "sh", "-c", COMMAND], machines.folder / "back"
        first, later = [], []
        for number in range(FIRST_ROUNDS):
            # One more file makes it another repository, of which the worker has nothing.
            tree = repository(machines.folder / f"tree{number}", FILES + number, COMMITS)
            there = machines.folder / f"there{number}"
            first.append(in_turn([run, by_hand(machines.new_ssh, there, back)], tree, number))
        timed(machines.shared_ssh)  # Opens the connection.
        changed = tree / _name(0)
        for number in range(ROUNDS):
            changed.write_text(f"round {number}\n" + changed.read_text())
            later.append(in_turn([run, by_hand(machines.shared_ssh, there, back)], tree, number))
        show(f"{FILES} files, one changed (shared connection)", later)
        show(f"{FILES} files, the first time (new connections)", first)


if __name__ == "__main__":
    main()

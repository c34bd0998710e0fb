"""Warm runs beside rsync and ssh: send a tree in which one file changed, and run a trivial command, or one whose new
file comes back.

``python -m tests.bench.bench_rsync`` generates 3,400 files, and ``--large`` 50,000. ``--clone URL`` takes a real
repository, and ``--beside PROGRAM`` also compares with another installed version. The subjects take turns, with a pause
in between, as a person makes one. Needs sshd and rsync.
"""

from __future__ import annotations

import argparse
import random
import shlex
import statistics
import subprocess
import time
from pathlib import Path

from tests.bench.bench_commands import Machines, open_machines, timed

FILES, COMMITS = 3_400, 1_500
FILE_BYTES = 6_000
LARGE_FILES, LARGE_COMMITS, LARGE_FILE_BYTES = 50_000, 10, 500
ROUNDS = 8
FIRST_ROUNDS = 4
PAUSE_S = 1.5
COMMAND = "date +%N >made.txt"


def repository(folder: Path, files: int, commits: int, file_bytes: int = FILE_BYTES) -> Path:
    """Make a repository: so many files in folders of fifty, and commits that each change a line of one of them."""
    folder.mkdir()
    subprocess.run(["git", "init", "-q", "-b", "main"], cwd=folder, check=True)
    words = random.Random(7)
    texts = [[f"{words.getrandbits(200):x}" for _ in range(file_bytes // 50)] for _ in range(files)]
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
    return _settled(folder)


def _settled(folder: Path) -> Path:
    # As in a tree somebody works in: git reads again whatever was written in the second of its index.
    time.sleep(1.1)
    subprocess.run(["git", "update-index", "--really-refresh", "-q"], cwd=folder, check=True)
    return folder


def _name(n: int) -> str:
    return f"src/part{n // 50}/module{n}.txt"


def _data(lines: list[str]) -> str:
    text = "\n".join(lines) + "\n"
    return f"data {len(text)}\n{text}"


def by_hand(ssh_true: list[str], there: Path, back: Path | None) -> list[str]:
    """The commands that do the job without HiveMesh; the repository goes along, as it does with a task."""
    *client, host, _ = ssh_true
    rsync = ["rsync", "-a", "-e", shlex.join(client)]
    steps = [
        [*rsync, "--delete", "./", f"{host}:{there}/"],
        [*client, host, f"cd {there} && {COMMAND if back else 'true'}"],
    ]
    if back:
        steps.append([*rsync, f"{host}:{there}/made.txt", str(back)])
    return ["sh", "-c", " && ".join(map(shlex.join, steps))]


def in_turn(commands: list[list[str]], tree: Path, number: int) -> list[float]:
    """Time one round of two commands; in odd rounds the second one begins."""
    spent = [0.0, 0.0]
    for at in (1, 0) if number % 2 else (0, 1):
        time.sleep(PAUSE_S)
        spent[at] = timed(commands[at], cwd=tree, stdin=subprocess.DEVNULL)
    return spent


def show(what: str, rounds: list[list[float]], peer: str = "rsync and ssh") -> None:
    ours, theirs = (statistics.median(spent) * 1000 for spent in zip(*rounds, strict=True))
    ratios = [one / other for one, other in rounds]
    print(
        f"  {what}: run {ours:.0f} ms, {peer} {theirs:.0f} ms, "
        f"ratio {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})",
        flush=True,
    )


def first_runs(machines: Machines) -> Path:
    """Time the first run in some new repositories, and return the last of them."""
    run, rounds = [*machines.run, "--warm", "--", "sh", "-c", COMMAND], []
    for number in range(FIRST_ROUNDS):
        # One more file makes it another repository, of which the worker has nothing.
        tree = repository(machines.folder / f"tree{number}", FILES + number, COMMITS)
        theirs = by_hand(machines.new_ssh, machines.folder / f"there-{tree.name}", machines.folder / "back")
        rounds.append(in_turn([run, theirs], tree, number))
    show(f"{FILES} files, the first time (new connections)", rounds)
    return tree


def warm_runs(machines: Machines, tree: Path, *, fetches: bool, rounds: int = ROUNDS) -> None:
    """Time runs after an edit of one file. The first round, which may send everything, is not counted."""
    run = [*machines.run, "--warm", "--", *(("sh", "-c", COMMAND) if fetches else ("true",))]
    back = machines.folder / "back" if fetches else None
    theirs = by_hand(machines.shared_ssh, machines.folder / f"there-{tree.name}", back)
    timed(machines.shared_ssh)  # Opens the connection.
    spent = after_edits([run, theirs], tree, rounds)
    show(f"one file changed, {'one fetched' if fetches else 'true'} (shared connection)", spent)


def after_edits(commands: list[list[str]], tree: Path, rounds: int) -> list[list[float]]:
    names = subprocess.check_output(["git", "ls-files", "-z"], cwd=tree, text=True).split("\0")[:-1]
    spent = []
    for number in range(1 + rounds):
        with (tree / names[len(names) // 2]).open("a") as changed:
            changed.write(f"round {number}\n")
        spent.append(in_turn(commands, tree, number))
    return spent[1:]


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--large", action="store_true")
    parser.add_argument("--clone", metavar="URL")
    parser.add_argument("--beside", metavar="PROGRAM")
    options = parser.parse_args(words)
    with open_machines() as machines:
        tree = machines.folder / "tree"
        if options.clone:
            subprocess.run(["git", "clone", "-q", "--", options.clone, str(tree)], check=True)
            _settled(tree)
        elif options.large:
            repository(tree, LARGE_FILES, LARGE_COMMITS, LARGE_FILE_BYTES)
        else:
            tree = first_runs(machines)
        for fetches in (False, True):
            warm_runs(machines, tree, fetches=fetches)
        if options.beside:
            with open_machines([options.beside]) as others:
                runs = [[*subject.run, "--warm", "--", "true"] for subject in (machines, others)]
                show("one file changed, true", after_edits(runs, tree, 2 * ROUNDS), options.beside)


if __name__ == "__main__":
    main()

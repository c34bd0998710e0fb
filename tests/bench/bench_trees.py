"""Time until a command runs elsewhere with its work tree, and until its changes are back and applied: for a small
tree, and for one of 3,400 files and 1,500 commits.

Whole processes between two nodes of this machine. Alone: ``python -m tests.bench.bench_trees``.
"""

from __future__ import annotations

import json
import random
import statistics
import subprocess
import tempfile
import time
from datetime import datetime
from pathlib import Path

from tests.bench.bench_commands import ask, binary, node

FILES, COMMITS = 3_400, 1_500
FILE_BYTES = 6_000
ROUNDS = 7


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


def sent(run: list[str], folder: Path) -> tuple[float, float]:
    """Run a command with a tree; seconds of the whole process, and from the task's start there to the command's."""
    began = time.perf_counter()
    done = subprocess.run([*run, "true"], cwd=folder, check=True, capture_output=True, text=True)
    whole_s = time.perf_counter() - began
    at = {
        hop["state"]: datetime.fromisoformat(hop["at"])
        for hop in json.loads(done.stdout.splitlines()[-1])["transitions"]
    }
    over = at.get("running") or at["done"]
    return whole_s, (over - at["starting"]).total_seconds()


def figures(run: list[str], folder: Path, what: str) -> None:
    """Print how long the first sending takes, a second one of the same, and one after a change of one file."""
    first, laid_out = sent(run, folder)
    print(f"  {what}: first sending {first * 1000:.0f} ms, of which its work tree {laid_out * 1000:.0f} ms")
    again = [sent(run, folder)[0] for _ in range(ROUNDS)]
    changed = []
    file = next(folder.rglob("module0.txt"))
    for n in range(ROUNDS):
        file.write_text(f"round {n}\n" + file.read_text())
        changed.append(sent(run, folder))
    whole, ready = (statistics.median(part) * 1000 for part in zip(*changed, strict=True))
    print(
        f"    the same once more {statistics.median(again) * 1000:.0f} ms; "
        f"one file changed {whole:.0f} ms (goal < 1000), of which its work tree {ready:.0f} ms"
    )


def returned(home: Path, run: list[str], folder: Path) -> None:
    """Print how long it takes until a change made there is here, is shown, applied and taken back: of one file, and of
    a hundred.
    """
    hivemesh = [*binary(), "--home", str(home), "--json", "--yes"]
    for count in (0, 1, 100):
        spent: list[list[float]] = []
        for number in range(ROUNDS):
            change = f"for one in $(git ls-files | head -{count}); do echo {number} >> $one; done" if count else "true"
            began, times = time.perf_counter(), []
            done = subprocess.run([*run, "sh", "-c", change], cwd=folder, check=True, capture_output=True, text=True)
            times.append(time.perf_counter() - began)
            task = json.loads(done.stdout.splitlines()[-1])
            assert task["result"]["files_changed"] == count
            for words in (
                (["diff", task["task"]], ["apply", task["task"]], ["apply", task["task"], "--undo"]) if count else ()
            ):
                began = time.perf_counter()
                subprocess.run([*hivemesh, *words], cwd=folder, check=True, capture_output=True)
                times.append(time.perf_counter() - began)
            spent.append(times)
        whole, *rest = (statistics.median(part) * 1000 for part in zip(*spent, strict=True))
        more = "; diff {:.0f} ms, apply {:.0f} ms, undo {:.0f} ms".format(*rest) if rest else ""
        print(f"    a run that changes {count} files: {whole:.0f} ms with its result{more}")


def main() -> None:
    print("\na command with its tree, medians of whole processes")
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text:
        folder = Path(text)
        one, other = folder / "one", folder / "other"
        with node(one), node(other, "--runs", "mine"):
            ask(other, "join", str(ask(one, "invite")["link"]))  # type: ignore[index]
            while not (peers := ask(one, "peers")) or not peers[0]["link"]:  # type: ignore[index]
                time.sleep(0.05)
            run = [*binary(), "--home", str(one), "--json", "--yes", "run", str(peers[0]["node"]), "--"]  # type: ignore[index]
            bare = statistics.median(sent(run, Path("/"))[0] for _ in range(ROUNDS)) * 1000
            print(f"  without a tree {bare:.0f} ms")
            figures(run, repository(folder / "small", 20, 5), "20 files, 5 commits")
            figures(run, repository(folder / "large", FILES, COMMITS), f"{FILES} files, {COMMITS} commits")
            returned(one, run, folder / "large")


if __name__ == "__main__":
    main()

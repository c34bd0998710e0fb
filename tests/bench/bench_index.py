"""Time to build and to update an index: ``python -m tests.bench.bench_index [REPOSITORY]``.

It works on a clone. The default repository is made of the Python files of the standard library.
"""

from __future__ import annotations

import json
import os
import random
import statistics
import subprocess
import sys
import sysconfig
import tempfile
import time
from pathlib import Path
from typing import Any

from tests.support.fakes.commands import PROGRAM, ROOT
from tests.support.fakes.indexes import commit, git, rows

UPDATES = 15


def index(folder: Path) -> dict[str, Any]:
    """Run ``query index``, and add the whole command's elapsed and processor time to its report."""
    began_s, used_s = time.monotonic(), sum(os.times()[2:4])
    words = [*PROGRAM, "--home", str(folder / "home"), "share", "index", "build", str(folder / "clone"), "--json"]
    report = json.loads(subprocess.run(words, cwd=ROOT, check=True, capture_output=True).stdout)
    return {
        **report,
        "command_ms": 1000 * (time.monotonic() - began_s),
        "cpu_ms": 1000 * (sum(os.times()[2:4]) - used_s),
    }


def main(words: list[str]) -> None:
    """Print the figures."""
    with tempfile.TemporaryDirectory() as name:
        folder, library = Path(name), Path(sysconfig.get_path("stdlib"))
        if words:
            git(folder, "clone", "-q", os.path.abspath(words[0]), "clone")
        else:
            sources = (path for path in library.rglob("*.py") if "site-packages" not in path.parts)
            commit(folder / "clone", {str(path.relative_to(library)): path.read_bytes() for path in sources})
        built = index(folder)
        print(
            f"build: {built['files_read']} of {built['files_total']} files parsed, {built['spans']} quotes, "
            f"{built['command_ms'] / 1000:.1f} s "
            f"({built['cpu_ms'] / 1000:.1f} s of processor time), "
            f"{1000 * built['files_read'] / built['command_ms']:.0f} parsed files/s"
        )
        updates = []
        for path in random.Random(0).choices(sorted({row[0] for row in rows(built["path"])}), k=UPDATES):
            commit(folder / "clone", {path: (folder / "clone" / path).read_bytes() + b"\n"})
            updates.append(index(folder))
        for key, label in (("took_ms", "update"), ("command_ms", "whole command"), ("cpu_ms", "processor time")):
            values = [update[key] for update in updates]
            print(f"one changed file, {label}: median {statistics.median(values):.0f} ms, longest {max(values):.0f} ms")


if __name__ == "__main__":
    main(sys.argv[1:])

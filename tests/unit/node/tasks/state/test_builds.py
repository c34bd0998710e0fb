"""Recognition of builds, and the time at which one was last written."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.tasks.state.builds import build_of, last_writes
from tests.support.fakes.trees import write


@pytest.mark.parametrize("target", ["outside", "outside/new"])
def test_nothing_behind_a_link_makes_a_build_look_new(tmp_path: Path, target: str):
    write(tmp_path, {"build/app": "", "outside/new": ""})
    (tmp_path / "build/link").symlink_to(tmp_path / target)
    times_ns = [os.lstat(tmp_path / path).st_ctime_ns for path in ("build/app", "build/link")]
    while (tmp_path / "outside/new").stat().st_ctime_ns <= max(times_ns):  # For one tick of the disk's clock.
        (tmp_path / "outside/new").touch()
    assert last_writes(tmp_path, ["build"]) == {"build": max(times_ns)}


@pytest.mark.parametrize(
    ("path", "build"),
    [
        ("dist/js/app.js", "dist"),
        ("packages/cache/dist/index.js", "packages/cache/dist"),
        ("web/out/index.html", "web/out"),
        ("build/generated/a.c", "build/generated"),
        ("bin/app", "bin/app"),
        ("libx.so.1.7.19", "libx.so.1.7.19"),
        ("libx.1.dylib", "libx.1.dylib"),
        ("libx.so.1.txt", ""),
        ("out/results.csv", ""),
        ("web/lib/local.js", ""),
        ("dist/model.pt", ""),
        ("target/test.sqlite3-wal", ""),
        ("target/surefire-reports/a.txt", ""),
    ],
)
def test_only_what_is_surely_a_build_counts(path: str, build: str):
    assert build_of(path, {"web", "web/package.json", "web/lib", "build", "packages", "packages/cache"}) == build

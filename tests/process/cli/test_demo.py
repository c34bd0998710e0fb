"""Tests of the demo: all steps pass, and it leaves no files or processes, even after an interrupt."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import psutil
import pytest

from tests.process.nodes import PROGRAM, until
from tests.support.fakes.commands import PYTHONPATH

ENVIRON = {key: value for key, value in os.environ.items() if not key.startswith(("HIVEMESH_", "GIT_", "XDG_"))}


def begin(folder: Path, *words: str, **environ: str) -> subprocess.Popen[str]:
    """Begin the command of a demo whose temporary folder lies in ``folder``."""
    (folder / "tmp").mkdir()
    (folder / "user").mkdir()
    surroundings = {
        **ENVIRON,
        "HOME": str(folder / "user"),
        "PYTHONPATH": PYTHONPATH,
        "TMPDIR": str(folder / "tmp"),
        **environ,
    }
    pipe = subprocess.PIPE
    return subprocess.Popen(
        [*PROGRAM, *words], env=surroundings, cwd=folder, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, text=True
    )


def processes_of(folder: Path) -> list[str]:
    """Every process that names the folder in its words or its environment; the test itself does not."""
    found = []
    for process in psutil.process_iter():
        try:
            words = process.cmdline()
            texts = [*words, *process.environ().values()]
        except (psutil.Error, OSError):
            continue
        if process.pid != os.getpid() and any(str(folder / "tmp") in text for text in texts):
            found.append(" ".join(words))
    return found


def assert_clean(folder: Path) -> None:
    until("no process is left", lambda: not processes_of(folder))
    assert list((folder / "tmp").iterdir()) == []
    assert list((folder / "user").iterdir()) == []


@pytest.mark.parametrize(
    ("words", "step", "number"), [(["claudectl", "demo"], 1, signal.SIGINT), (["demo"], 1, signal.SIGTERM)]
)
def test_an_interrupt_in_the_middle_leaves_nothing(tmp_path: Path, words: list[str], step: int, number: int) -> None:
    """Also where it is pressed again and again while everything is cleaned up."""
    demo = begin(tmp_path, *words)
    assert demo.stdout is not None
    for line in demo.stdout:
        if line.startswith(f"[{step}/7]"):
            break
    until("it is in the middle", lambda: processes_of(tmp_path))
    for _ in range(4):
        demo.send_signal(number)
        time.sleep(0.03)
    out, err = demo.communicate(timeout=30)
    # A late one may come when everything is cleaned up and Python itself is ending.
    assert demo.returncode in (130, -number), (out, err)
    assert "Traceback" not in err
    assert_clean(tmp_path)


def test_a_demo_without_git_says_so(tmp_path: Path) -> None:
    demo = begin(tmp_path, "--json", "demo", PATH=str(tmp_path / "user"))
    out, _ = demo.communicate(timeout=30)
    assert demo.returncode == 1
    assert "git" in json.loads(out)["error"]["message"]
    assert sys.executable
    assert_clean(tmp_path)

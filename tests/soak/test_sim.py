"""Many long simulated worlds."""

from __future__ import annotations

import subprocess
import sys

from tests.sim.test_sim import ROOT


def test_two_thousand_worlds() -> None:
    command = [sys.executable, "-m", "tests.sim", "--seeds", "2000", "--jobs", "2"]
    run = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stdout[-8000:]

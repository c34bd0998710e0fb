"""A seeded random walk over real nodes, which looks for ways to lose something that exists only once.

After each of the ``steps``, the ``world`` tries to ``fetch`` every content of its ``ledger``. A content may be gone
only if its stated time is over, the person confirmed its deletion, or the rule allowed it and its owner was told. The
walk uses commands and hooks. Of HiveMesh's stores it knows little more than the time of the budget's last check.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

NAMESPACES = ("unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc")
OVER_DEFAULT, OVER_LIMIT, SHORT_DISK, HELD = SITUATIONS = (
    "kept of a repeated run over the default budget",
    "deleted for a set limit",
    "deleted for a short disk",
    "held for lack of a copy",
)
"""A walk that never met one of these has not tested the rule."""


def find_violations(folder: Path, seed: int, *options: str) -> list[str]:
    """Take a walk for a test, and print its steps."""
    import pytest  # The walk's own process is forked often, and stays smaller without it.

    if sys.platform != "linux" or subprocess.run([*NAMESPACES, "true"], capture_output=True, check=False).returncode:
        pytest.skip("only root may mount a small disk")
    words = [sys.executable, "-m", __name__, "--seed", str(seed), "--folder", str(folder), *options]
    done = subprocess.run(words, cwd=Path(__file__).parents[3], capture_output=True, text=True, check=False)
    print(done.stdout)
    assert not done.stderr, done.stderr
    report = json.loads(done.stdout.splitlines()[-1])
    assert report["counts"]["fetches"] > 0
    return report["violations"] + [f"nothing was {name}" for name in SITUATIONS if not report["counts"].get(name)]

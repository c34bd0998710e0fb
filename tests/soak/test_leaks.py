"""The soak in a short form.

Needs tmux.
"""

from __future__ import annotations

from pathlib import Path

from tests.process.terminals import needs_tmux
from tests.soak.run import soak


@needs_tmux
def test_working_nodes_leak_nothing_and_log_nothing_unexplained(tmp_path: Path):
    report = soak(tmp_path, nodes=4, warm_up_s=30, work_s=60, pace=2)
    assert report.faults() == [], report.text()
    assert {"sessions", "prompts answered on another machine", "terminals", "tasks done"} <= report.done.keys(), (
        report.text()
    )

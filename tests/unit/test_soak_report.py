"""The report of ``python -m tests.soak``."""

from __future__ import annotations

import json
from pathlib import Path

from tests.soak.measure import Sample, sort_log_lines
from tests.soak.run import Report


def test_the_report_names_each_missed_goal(tmp_path: Path):
    lines = [
        ("info", "link to abcd is up"),
        ("info", "7 more like: link to %s is down: %s"),
        ("warning", "link to abcd is up"),
        ("info", "news"),
    ]
    (folder := tmp_path / "m0" / "log").mkdir(parents=True)
    (folder / "node.log").write_text(
        "".join(json.dumps({"level": level, "room": "a", "text": text}) + "\n" for level, text in lines)
    )
    (folder / "stacks.log").write_text("starting, pid 7\n")
    (tmp_path / "m0.stderr").write_text("ResourceWarning\n")
    report = Report(60, 60, {"m0": Sample(100, 60, 2, 1, 0, 0)}, {"m0": Sample(106, 61, 2, 2, 0, 0)})
    report.explained, report.unexplained = sort_log_lines(tmp_path)
    assert report.explained.total() == 8
    assert report.text().endswith(
        "MISSED: m0: memory +6.0%; m0: more descriptors; m0: more children; 3 unexplained log lines"
    )

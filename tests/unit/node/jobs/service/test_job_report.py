"""A job whose pull requests wait for a person, in the report of an absence."""

from __future__ import annotations

import pytest

from node.base.journal.store import Entry
from node.limits.report.items import _of_jobs

READY, STUCK, FREED = ("job.ready", None), ("job.stuck", "its CI is red"), ("job.stuck", None)


@pytest.mark.parametrize(
    ("rows", "is_stuck"),
    [
        ([READY, STUCK], True),
        ([STUCK, READY], True),
        ([READY, STUCK, FREED], False),
        ([READY, STUCK, ("job.accepted", None)], False),
    ],
)
def test_a_job_is_reported_as_waiting_while_its_pull_requests_are_stuck(rows, is_stuck):
    entries = [Entry(at, event, {"job": "j", "reason": reason}) for at, (event, reason) in enumerate(rows)]
    assert [item.why for item in _of_jobs(entries)] == ["it waits for you: its CI is red" * is_stuck]

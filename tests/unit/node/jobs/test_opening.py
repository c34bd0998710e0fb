"""When the jobs of a machine do not start."""

from __future__ import annotations

from node.jobs import open as opening
from tests.fakes.job_home import refused


async def test_no_job_goes_on_while_a_new_version_is_on_trial(monkeypatch):
    monkeypatch.setattr(opening, "IS_TRIAL", True)
    with refused("busy"):
        await opening.open_jobs(None, None)

"""A job through an outage of its model service. The node is a thread of the test, so that its clock can be shifted."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from node.base.agents.service_errors import pause_s
from node.jobs.service import runner
from node.jobs.service.jobs import Jobs
from tests.features.fleet import open_network
from tests.process import jobs
from tests.process.jobs import WRITER, open_job_fleet
from tests.process.nodes import until

PLAN = """[[task]]
name = "tax"
prompt = "Add the tax."
max_retries = 0
verify = ["test -e first.txt -a -e second.txt"]
"""
ERROR = "API Error: 529 Overloaded"


def test_a_job_passes_through_an_outage_and_a_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    now = time.time()
    monkeypatch.setattr(jobs, "open_network", open_network)
    monkeypatch.setattr(Jobs, "now", lambda _: now)
    monkeypatch.setattr(runner, "LOOK_S", 0.2)
    with open_job_fleet(tmp_path) as fleet:
        fleet.on(WRITER).play(f"WRITE first.txt 1\nFAIL {ERROR}", f"FAIL {ERROR}", "WRITE second.txt 2")
        job = fleet.start(PLAN)

        def waits() -> bool:
            return len(fleet.prompts(WRITER)) == tries and ERROR in (fleet.show(job)["reason"] or "")

        for tries in (1, 2):
            until("the job says why it waits", waits, 90)
            assert not fleet.call("inbox")
            if tries == 2:
                fleet.home.end()
                fleet.home.up()
                shown = fleet.home.run("job", "show", job).out
                assert "waits for the model's service" in shown
            now += pause_s(tries)
        assert fleet.wait(job, "ready")["steps"][0]["attempt"] == 1

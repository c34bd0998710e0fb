"""The leftovers of earlier releases' tasks and jobs on a worker are still used, and by nobody else."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from node.base.projects.identity import identity_of_roots
from node.base.projects.stored_by_name import CARRY, is_stored_for
from node.jobs.plan.agent_reports import parse_done_untrusted
from node.tasks.state.repository_identity import follow_repositories
from tests.support.fakes.worker import Worker, open_worker
from tests.unit.node.tasks.worker.test_job import job_of, mounts


@pytest.fixture
def worker(tmp_path: Path) -> Iterator[Worker]:
    with open_worker(tmp_path) as opened:
        yield opened


async def test_carried_files_stay_with_the_repository_that_used_them_before_the_update(worker: Worker):
    """Version 0.3.0 noted no repository for them, so only its stored tasks tell."""
    client, namesake = b"c" * 16, b"n" * 16
    await worker.record(worker.task(state="done", repository=client))
    await worker.record(worker.task(worker.stranger, state="done", repository=namesake))
    (gate := worker.top / "gate").mkdir()
    worker.set(carry=(".env",), gate_dir=str(gate))

    follow_repositories(worker.context)

    assert not is_stored_for(str(gate), "shop", CARRY, identity_of_roots(namesake))
    assert is_stored_for(str(gate), "shop", CARRY, identity_of_roots(client))


def test_a_sandbox_also_has_its_folders_behind_the_link_to_the_home_and_with_the_same_rights(worker: Worker):
    """The repositories of 0.2.0 name their paths through that link."""
    worker.use_sandbox()
    task = worker.task(files={"a": ""})
    home, link = str(worker.context.folder.parent), str(worker.top / "link")
    worker.context = replace(worker.context, data_link=link)
    job = job_of(worker, task)

    objects = str(worker.context.mirror_of(task).objects)
    through_link = objects.replace(home, link)
    assert mounts(job, "--ro-bind")[through_link] == objects
    assert through_link not in mounts(job, "--bind")


def test_the_report_of_a_writer_that_0_2_0_has_instructed_is_accepted():
    report = parse_done_untrusted(json.dumps({"summary": "made it", "test": "tests/new.sh", "red": "HEAD~1"}).encode())
    assert (report.summary, report.test) == ("made it", "tests/new.sh")

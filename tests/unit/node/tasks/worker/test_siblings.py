"""Without bubblewrap, the folders of ``--with`` lie among the parts of the task's folder."""

from __future__ import annotations

from node.tasks.worker.runner import WORK_FOLDERS
from node.tasks.worker.siblings import is_own_name


def test_no_sibling_takes_the_place_of_a_part_that_the_worker_writes_and_deletes():
    assert [name for name in WORK_FOLDERS if not is_own_name(name)] == []

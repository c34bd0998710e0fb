"""The list of a task's packages, which its requester can ask for."""

from __future__ import annotations

from node.base.messages.auto_setup import AutoSetup, Install
from node.tasks.worker.send_packages import PackageSender
from tests.support.fakes.trees import write
from tests.support.fakes.worker import Worker


async def test_the_list_is_not_written_into_a_hard_link(worker: Worker):
    plain, linked = (worker.task(auto_setup=AutoSetup((Install("npm", "", "npm ci"),))) for _ in range(2))
    write(worker.top, {"key": "mine"})
    (worker.folder(linked) / "packages").hardlink_to(worker.top / "key")
    for task in (plain, linked):
        await PackageSender(worker.context).record(task)
    assert (worker.folder(plain) / "packages").read_bytes()
    assert (worker.top / "key").read_bytes() == b"mine"

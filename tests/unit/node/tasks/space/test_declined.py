"""A worker deletes its copies of declined files, and nothing that a run has made."""

from __future__ import annotations

import json
from dataclasses import asdict
from pathlib import Path

from node.base.messages.space import DropSent
from node.tasks.space.declined import drop_here
from node.tasks.worker.in_place import InPlace, state_of, write_in_place
from node.tasks.worker.siblings import EXTRA
from node.tasks.worker.workspace.state import WorkspaceState
from tests.support.fakes.desk import Desk, open_desk
from tests.support.fakes.recorded_calls import texts
from tests.support.fakes.trees import write

SENT = {".env": "sent", "data/rows.csv": "sent"}


def keep_workspace(desk: Desk, project: str) -> Path:
    """Make a kept workspace whose last run has left the sent files in place."""
    workspace = desk.context.mirrors.folder / "owner" / f"{project}.ws"
    write(workspace, {"state": json.dumps(asdict(WorkspaceState("name", "boot", project=project)))})
    write(workspace / "tree", SENT)
    states = {path: state_of((workspace / "tree" / path).stat()) for path in SENT}
    write_in_place(workspace, InPlace("terms", dict.fromkeys(SENT, "100644 id"), states))
    return workspace


async def copies_remain(desk: Desk) -> bool:
    reply = await drop_here(desk.context, desk.mini.node, DropSent(b"s" * 16, "shop"))
    return reply.is_needed


async def test_only_the_unchanged_copies_of_the_project_leave_a_kept_workspace(tmp_path):
    async with open_desk(tmp_path) as desk:
        shop, bank = keep_workspace(desk, "shop"), keep_workspace(desk, "bank")
        work = {"data/rows.csv": "changed by a run", "model": "made by a run"}
        write(shop / "tree", work)
        write(shop / EXTRA, {"token": "sent", "lib/built": "by an install"})
        assert not await copies_remain(desk)
        assert texts(shop / "tree") == work
        assert texts(shop / EXTRA) == {"lib/built": "by an install"}
        assert texts(bank / "tree") == SENT


async def test_copies_that_cannot_be_told_from_work_are_not_reported_as_deleted(tmp_path):
    async with open_desk(tmp_path) as desk:
        shop = keep_workspace(desk, "shop")
        write(shop, {"in-place": "damaged"})
        assert await copies_remain(desk)
        assert texts(shop / "tree") == SENT


async def test_copies_in_a_workspace_that_a_task_has_are_not_reported_as_deleted(tmp_path):
    async with open_desk(tmp_path) as desk:
        folder = desk.folder(await desk.add("running"))
        keep_workspace(desk, "shop").rename(folder / "workspace")
        assert await copies_remain(desk)

"""Copying the work of a machine that is gone."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.base.errors import Usage
from node.machines.membership.unclaimed import UnclaimedWork
from node.tasks.state.task import WORKED
from tests.support.fakes.bare_node import call
from tests.support.fakes.desk import open_desk
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.trees import write


async def test_output_is_copied_into_a_new_folder_only_and_without_links(tmp_path: Path) -> None:
    async with open_desk(tmp_path) as desk:
        task = await desk.add(side=WORKED, requester=desk.mini)
        write(tmp_path, {"secret": "key", "mine/out.txt": "mine"})
        write(desk.folder(task) / "tree", {"out.txt": "output"})
        (desk.folder(task) / "tree/link").symlink_to(tmp_path / "secret")
        work = UnclaimedWork(SimpleNamespace(get=lambda _: desk.tasks), None)
        with pytest.raises(Usage, match="exists"):
            await work.copy(call(task=task.text_id, folder=str(tmp_path / "mine")))
        await work.copy(call(task=task.text_id, folder=str(tmp_path / "new")))
    assert {path.name: path.read_text() for path in (tmp_path / "new").iterdir()} == {"out.txt": "output"}


async def test_a_command_is_listed_without_its_secret(tmp_path: Path) -> None:
    async with open_desk(tmp_path) as desk:
        argv = (b"psql", b"--password", CANARY.encode())
        await desk.add("running", spec={"argv": argv}, side=WORKED, requester=desk.mini, started_ms=1)
        replica = SimpleNamespace(members_now=SimpleNamespace(current=lambda node: node))
        work = UnclaimedWork(SimpleNamespace(get=lambda _: desk.tasks, replica=replica), None)
        [line] = (await work._here([desk.mini.node])).lines
    assert ("psql --password" in line, CANARY in line) == (True, False)

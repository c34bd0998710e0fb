"""The files that an earlier task gets when it is continued."""

from __future__ import annotations

from pathlib import Path

from node.tasks.requester.request import RunRequest
from tests.support.fakes.desk import open_desk, refused
from tests.support.fakes.trees import make_repository


async def test_a_task_is_not_continued_with_the_files_of_another_repository(tmp_path):
    shop, other = (make_repository(tmp_path / name, {name: ""}) for name in ("shop", "other"))
    async with open_desk(tmp_path) as desk:
        task = await desk.start(cwd=shop)

        async def present_tree(top: Path) -> str | None:
            request, folder = RunRequest(desk.mini.node, ["true"], cwd=top), desk.folder(await desk.add())
            spec, _ = await desk.tasks.submitter.with_present_tree(task.spec, request, folder, ())
            return spec.tree

        assert await present_tree(shop) == task.spec.tree
        with refused("no_repository"):
            await present_tree(other)

"""A task's directory that was replaced is accepted only if the whole data folder was copied."""

from __future__ import annotations

import shutil
from dataclasses import replace

from tests.support.fakes.desk import open_desk


async def test_a_replaced_directory_opens_only_after_the_whole_folder_was_copied(tmp_path):
    (tmp_path / "laptop/run").mkdir(parents=True)
    async with open_desk(tmp_path) as desk:
        task = await desk.add()
        await desk.context.store.put(replace(task, inode=desk.folder(task).stat().st_ino))

    for folder, opens in ((desk.folder(task), False), (desk.context.folder, True)):
        shutil.copytree(shutil.move(folder, tmp_path / f"old-{folder.name}"), folder)
        async with open_desk(tmp_path) as desk:
            with desk.context.opened(desk.stored(task)) as at:
                assert (at >= 0) == opens

"""Submissions of a gateway, to an engine that records them."""

import os
import subprocess
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import Refused
from node.base.system.files import opened_folder
from node.tasks.cluster.batch import EXPOSED
from node.tasks.cluster.follower import trouble_of
from node.tasks.cluster.gateway import Gateway, queued_id
from node.tasks.cluster.ticket import write_ticket
from node.tasks.state.clusters import Cluster


class Recorder:
    def __init__(self, array_max):
        self.array_max, self.arrays = array_max, []

    async def submit(self, name, commands, limit_s):
        await trio.lowlevel.checkpoint()
        if len(commands) > self.array_max:
            raise Refused("Invalid job array specification", reason="cluster")
        self.arrays.append(commands)
        return [f"{len(self.arrays)}_{index}" for index in range(len(commands))]


@pytest.mark.parametrize(("array_max", "sizes"), [(100, [1, 2]), (1, [1, 1, 1])])
async def test_tasks_with_one_time_limit_form_an_array_where_the_cluster_allows_it(
    tmp_path, autojump_clock, array_max, sizes
):
    engine, folders = Recorder(array_max), [tmp_path / name for name in "abc"]
    gateway = Gateway(SimpleNamespace(entropy=os.urandom), Cluster("hpc", "slurm", str(tmp_path)), engine)
    with ExitStack() as stack:
        opened = []
        async with trio.open_nursery() as nursery:
            for folder, limit_s in zip(folders, (60, 60, 600), strict=True):
                folder.mkdir()
                opened.append(stack.enter_context(opened_folder(folder)))
                write_ticket(opened[-1], {"hidden": ["/"]})
                nursery.start_soon(gateway.submit, folder, opened[-1], limit_s)
        assert sorted(map(len, engine.arrays)) == sizes
        assert len(set(map(queued_id, opened))) == 3
        for array in engine.arrays:
            for command in array:
                subprocess.run(command, check=True)  # noqa: ASYNC221 - the clock must not jump meanwhile
        assert [(folder / EXPOSED).exists() for folder in folders] == [True] * 3
        assert list(map(trouble_of, opened)) == [""] * 3

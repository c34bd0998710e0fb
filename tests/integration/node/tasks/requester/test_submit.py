"""Tests of task submission: invalid requests are refused before anything is recorded."""

from __future__ import annotations

import dataclasses
import os
from pathlib import Path

import pytest

from mesh.base.errors import OurFault, Refused, Usage
from mesh.base.names import NodeId
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import FOLDER_BYTES_MAX
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.tasks.requester import submit as requesting
from node.tasks.requester.request import RunRequest, folder_in
from node.tasks.requester.submit import make_folder
from tests.support.fakes.machines import Fleet


async def test_an_invalid_request_is_refused_and_leaves_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    laptop.free_bytes = DISK_FREE_BYTES_MIN
    async with laptop.up() as asks:
        for node, argv in (
            (laptop.node, ["true"]),
            (NodeId(bytes(16)), ["true"]),
            (mini.node, []),
            (mini.node, ["a\0b"]),
        ):
            with pytest.raises(Usage):
                await asks.start(RunRequest(node, argv))
        laptop.free_bytes -= 1
        with pytest.raises(Refused) as refused:
            await asks.start(RunRequest(mini.node, ["true"]))
        assert refused.value.reason == "disk_full"
        laptop.free_bytes += 1
        monkeypatch.setattr(requesting, "REQUESTED_MAX", 1)
        kept = await asks.start(RunRequest(mini.node, ["true"], detach=True))
        with pytest.raises(Refused) as refused:
            await asks.start(RunRequest(mini.node, ["true"]))
        assert refused.value.reason == "limit"
        assert [task.key for task in asks.listed()] == [kept.task.key]


async def test_an_agent_outside_a_repository_is_refused_before_it_costs_anything(tmp_path: Path):
    """Its changes could not come back."""
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    (tmp_path / "scripts").mkdir()
    asked = RunRequest(mini.node, [], cwd=tmp_path / "scripts", agent=AgentSpec("claude", "fix it"), detach=True)
    async with laptop.up() as asks:
        with pytest.raises(Refused, match="not in a git repository") as refused:
            await asks.start(asked)
        assert (refused.value.reason, asks.listed()) == ("no_repository", [])
        begun = await asks.start(dataclasses.replace(asked, tree=False))
        assert "do not come back" in begun.notes[0]


@pytest.mark.parametrize(
    ("cwd", "folder"),
    [
        (".", b""),
        ("a/b", b"a/b"),
        ("..", b""),
        ("../elsewhere", b""),
        ("a" * 200 + "/" + "b" * 200, b"a" * 200 + b"/" + b"b" * 200),
    ],
)
def test_a_command_starts_in_the_users_directory_within_the_tree(tmp_path: Path, cwd: str, folder: bytes):
    top = tmp_path / "top"
    (top / cwd).mkdir(parents=True, exist_ok=True)
    assert folder_in(top, top / cwd) == folder


def test_a_directory_path_too_long_to_send_becomes_the_top(tmp_path: Path):
    assert folder_in(tmp_path, tmp_path / ("x" * 250 + "/") / ("y" * FOLDER_BYTES_MAX)) == b""


def test_an_error_names_the_directory_that_cannot_be_created(tmp_path: Path):
    (tmp_path / "file").write_bytes(b"")
    with pytest.raises(OurFault, match="file"):
        make_folder(tmp_path / "file" / "folder")
    make_folder(tmp_path / "new" / "folder")
    make_folder(tmp_path / "new" / "folder")
    assert os.stat(tmp_path / "new" / "folder").st_mode & 0o777 == 0o700

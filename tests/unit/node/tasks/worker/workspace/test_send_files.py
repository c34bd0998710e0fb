"""Which files of a task leave its worker on request."""

from __future__ import annotations

import os
from dataclasses import replace

import pytest

from mesh.base.errors import PeerFault
from node.base.messages.agents import AgentSpec
from node.base.messages.output import (
    OUTPUT_MESSAGES,
    ArchiveChunk,
    DeletedOutput,
    FileStart,
    HavePieces,
    LeftOutput,
    LeftPath,
    LeftPaths,
    WantFiles,
)
from node.tasks.state.artifact_archive import Archive, read_archive_untrusted
from node.tasks.state.task import Task
from node.tasks.worker.workspace import send_files
from node.tasks.worker.workspace.discard import place_of
from node.tasks.worker.workspace.send_files import FileSender
from node.tasks.worker.workspace.stable_folder import WORKSPACE_NAME
from tests.support.fakes.machines import Machine
from tests.support.fakes.trees import write
from tests.support.fakes.worker import SEATBELT, Script, Worker

NAME = "a" * 16 + "-00"


async def fetch(worker: Worker, task: Task, sender: Machine, *more: object) -> tuple[list[bytes], str]:
    """Return the names of the sent files, and the refusal."""
    request = WantFiles(task.key.task, 1, (b"**",), while_running=True)
    channel = Script(sender, request, *more, registry=OUTPUT_MESSAGES)
    await FileSender(worker.context, worker.queue.runner.workspaces).serve(channel.opened())
    archive = worker.top / "received.archive"
    archive.write_bytes(b"".join(one.data for one in channel.heard if isinstance(one, ArchiveChunk)))
    small = [path for path, _ in read_archive_untrusted(Archive(os.open(archive, os.O_RDONLY)))]
    others = [one.path for one in channel.heard if isinstance(one, FileStart)]
    return [*small, *others], channel.heard[-1].fault


async def with_workspace(worker: Worker, task: Task, files: dict[str, str]) -> Task:
    (worker.folder(task) / WORKSPACE_NAME).symlink_to(NAME)
    write(place_of(worker.context, NAME) / "tree", files)
    return await worker.record(task)


async def test_no_link_no_carried_secret_and_no_repository_is_sent(worker: Worker):
    worker.use_sandbox(SEATBELT)
    worker.set(carry=("settings.ini",))
    files = {"model.bin": "x", "settings.ini": "x", "out/.git/config": "x"}
    task = await with_workspace(worker, worker.task(state="done"), files)
    tree = place_of(worker.context, NAME) / "tree"
    write(worker.top, {"key": "private"})
    (tree / "link").symlink_to(worker.top / "key")
    os.link(worker.top / "key", tree / "hard")
    assert await fetch(worker, task, worker.laptop) == ([b"model.bin"], "")


async def test_an_agents_files_that_look_secret_stay(worker: Worker):
    task = worker.task(state="done", agent=AgentSpec("claude", "fix it"))
    await with_workspace(worker, task, {"model.bin": "x", ".env": "x"})
    assert await fetch(worker, task, worker.laptop) == ([b"model.bin"], "")


async def test_only_the_owners_requester_gets_files_and_of_a_running_task_only_a_person(worker: Worker):
    other = await with_workspace(worker, worker.task(worker.stranger, "done"), {"model.bin": "x"})
    assert await fetch(worker, other, worker.stranger) == (
        [],
        "files of a workspace are only for machines of the same owner",
    )
    for depth, wanted in ((0, [b"log"]), (1, [])):
        task = await worker.record(replace(worker.task(state="running"), agent_depth=depth))
        write(worker.folder(task), {"tree/log": "x"})
        assert (await fetch(worker, task, worker.laptop))[0] == wanted
        assert (await fetch(worker, task, worker.tablet))[0] == []


async def test_no_file_is_sent_if_too_many_match(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(send_files, "FILES_MAX", 1)
    task = await with_workspace(worker, worker.task(state="done"), {"a.bin": "x", "b.bin": "x"})
    assert await fetch(worker, task, worker.laptop) == ([], "more than 1 files match; name fewer")


async def test_a_later_tasks_file_is_not_sent_in_place_of_a_deleted_one(worker: Worker):
    task = await with_workspace(worker, worker.task(state="done"), {"model.bin": "x"})
    for deleted, wanted in ((b"other.bin", [b"model.bin"]), (b"model.bin", [])):
        gone = DeletedOutput(1, "budget", LeftPaths((LeftPath(deleted, 1, 1),)))
        await worker.record(task, left=LeftOutput(LeftPaths(), LeftPaths(), (), deleted=gone))
        names, refusal = await fetch(worker, task, worker.laptop)
        assert (names, "is a later task's" in refusal) == (wanted, not wanted)


async def test_a_requester_names_a_limited_number_of_known_pieces(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(send_files, "SMALL_FILE_BYTES", 1)
    monkeypatch.setattr(send_files, "LARGE_FILE_BYTES", 1)
    monkeypatch.setattr(send_files, "PIECES_MAX", 1)
    task, one = await with_workspace(worker, worker.task(state="done"), {"model.bin": "x"}), HavePieces((bytes(16),))
    assert await fetch(worker, task, worker.laptop, one, HavePieces()) == ([b"model.bin"], "")
    with pytest.raises(PeerFault, match="too many pieces"):
        await fetch(worker, task, worker.laptop, one, one, HavePieces())

"""Files of a task come only as they were asked for, and replace nothing for good."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.base.errors import PeerFault, Usage
from node.base.messages.output import (
    OUTPUT_MESSAGES,
    ArchiveChunk,
    FileChunk,
    FileMissing,
    FilesEnd,
    FileStart,
    KnownPiece,
)
from node.base.messages.workspace import WorkspaceSpec
from node.base.operations.caller import CallingAgent
from node.hooks.gate.compiled import compile_rules
from node.tasks.agent.denials import compile_carried
from node.tasks.requester import receive_files as receiving
from node.tasks.requester.receive_files import Received, receive_artifacts, receive_files
from node.tasks.result_handlers import EditGate, apply_artifacts
from node.tasks.state.artifact_archive import encode_entry
from node.tasks.state.artifact_folder import read_missing, unpack_artifacts
from node.undo.store import list_copies
from tests.support.fakes.desk import AGENT, SPEC, Desk, call, open_desk, refused
from tests.support.fakes.recorded_calls import Project, texts
from tests.support.fakes.trees import write


def file(path: str, *, is_newer: bool = False, age_ms: int = 0) -> list[object]:
    return [FileStart(path.encode(), 3, False, is_newer, age_ms), FileChunk(b"new")]


def archive(*paths: str, content: bytes = b"new", is_newer: bool = False, age_ms: int = 0) -> list[ArchiveChunk]:
    data = b"".join(encode_entry(path.encode(), content, False, is_newer, age_ms) for path in paths)
    return [ArchiveChunk(data[:9]), ArchiveChunk(data[9:])]


def link(path: str, target: str) -> FileStart:
    return FileStart(path.encode(), 0, False, False, link=target.encode())


def send(desk: Desk, *messages: object) -> list[object]:
    return desk.reply(desk.mini, *map(OUTPUT_MESSAGES.encode, (*messages, FilesEnd())))


async def fetch(desk: Desk, top: Path, agent: CallingAgent | None = None, **args: object) -> Any:
    task = await desk.add(spec={"workspace": WorkspaceSpec(bytes(16))})
    return await apply_artifacts(desk.tasks, call("apply", agent, artifacts=["."], cwd=str(top), **args), task)


async def test_a_worker_sends_only_the_files_that_were_asked_for_and_that_fit(tmp_path, monkeypatch):
    monkeypatch.setattr(receiving, "RESULT_BYTES_MAX", 6)
    async with open_desk(tmp_path) as desk:
        task = await desk.add()

        async def receive(*messages: object) -> list[bytes]:
            send(desk, *messages)
            return list((await receive_files(desk.context, task, ["out"], desk.folder(task), of_result=True)).files)

        assert await receive(*file("out/a")) == [b"out/a"]
        for messages in (
            file("other"),
            file("out/../../key"),
            file("out/.git/config"),
            2 * file("out/a"),
            [*file("out/a"), *file("out/b"), *file("out/c")],
            [file("out/a")[0], FileChunk(b"more than announced")],
            [link("out/a", "b\0")],
            [FileMissing(b"out/a", "no such cause")],
            archive("other"),
            archive("out/../../key"),
            archive("out/.git/config"),
            archive("out/a", "out/a"),
            archive("out/" + "a" * 5_000),
            [*archive("out/a"), *file("out/a")],
            [*archive("out/a", "out/b"), *file("out/c")],
            [ArchiveChunk(archive("out/a")[0].data[:-1])],
            [*archive("out/a"), ArchiveChunk(b"\0")],
        ):
            with pytest.raises(PeerFault):
                await receive(*messages)
        desk.laptop.free_bytes = 0
        for messages in (file("out/a"), archive("out/a")):
            with refused("disk_full"):
                await receive(*messages)


async def test_an_archive_is_bounded_in_its_files_and_folders(tmp_path, monkeypatch):
    monkeypatch.setattr("node.tasks.state.artifact_archive.FILES_MAX", 2)
    monkeypatch.setattr("node.tasks.state.artifact_archive.NAMES_BYTES_MAX", 10_000)
    monkeypatch.setattr("node.tasks.state.artifact_archive.SMALL_FILE_BYTES", 5)
    async with open_desk(tmp_path) as desk:
        task = await desk.add()
        for chunks in (archive("a", "b", "c"), archive("a/" * 100 + "b"), archive("a", content=b"large")):
            send(desk, *chunks)
            with pytest.raises(PeerFault, match="archive"):
                await receive_files(desk.context, task, ["."], desk.folder(task))


async def test_artifacts_for_the_work_tree_stay_in_their_archive_until_their_folder_is_needed(tmp_path):
    (top := tmp_path / "shop").mkdir()
    async with open_desk(tmp_path) as desk:
        task = await desk.add(spec={"artifacts": ("out",)})
        desk.context.to_apply.add(task.key.task)
        send(desk, *archive("out/a", "out/a/b"))
        assert await receive_artifacts(desk.context, task) == "two of them have the same name on this disk"
        send(desk, *archive("out/a", "out/b/c"), *file("out/d"), link("out/e", "a"))
        assert await receive_artifacts(desk.context, task) == ""
        stored = desk.folder(task) / "artifacts"
        assert sorted(os.listdir(stored / "out")) == ["d", "e"]
        write(stored, {"out/a": "ne"})  # A killed unpacking has left it.
        await apply_artifacts(desk.tasks, call("apply", artifacts=["out"], cwd=str(top)), task)
        unpack_artifacts(desk.folder(task))
        for folder in (top, stored):
            assert [(folder / "out" / name).read_text() for name in ("a", "b/c", "d", "e")] == 4 * ["new"]


async def test_fetched_files_need_a_yes_where_they_may_do_harm_and_what_they_replace_is_saved(tmp_path):
    top = tmp_path / "shop"
    before = {"out": "mine", "build/CMakeCache.txt": "mine"}
    write(top, before)
    (top / "link").symlink_to("nowhere")
    async with open_desk(tmp_path) as desk:
        for messages, reason in (
            (file(".bashrc"), "runs_later"),
            (file("lib/site-packages/a.py"), "runs_later"),
            (file("link/a"), "conflict"),
            ([*file("a/workflows/ci.yml"), link(".github", "a")], "runs_later"),
            (file("build/CMakeCache.txt"), "needs_yes"),
            (file("out", is_newer=True), "needs_yes"),
            (file("out", age_ms=3_600_000), "needs_yes"),
            (archive("out", is_newer=True), "needs_yes"),
            (archive("out", age_ms=3_600_000), "needs_yes"),
            (archive("a", "link/a", "link/b"), "conflict"),
        ):
            send(desk, *messages)
            with refused(reason):
                await fetch(desk, top)
        assert texts(top) == before
        send(desk, *file("out"))
        await fetch(desk, top)
        [copy] = list_copies(str(desk.context.undo_dir))
        assert (texts(top)["out"], texts(f"{copy.folder}/files")) == ("new", {"out": "mine"})


async def test_an_agent_fetches_nothing_from_a_persons_workspace_and_writes_nothing_past_the_gate(tmp_path):
    (top := tmp_path / "shop").mkdir()
    async with open_desk(tmp_path) as desk:
        opened = send(desk, *file("out"))
        with pytest.raises(Usage):
            await fetch(desk, top, AGENT)
        assert opened == []
        own = await desk.add(spec={"workspace": WorkspaceSpec(bytes(16))}, agent_depth=1)
        with refused("gate"):
            await apply_artifacts(desk.tasks, call("apply", AGENT, artifacts=["."], cwd=str(top)), own)
        assert texts(top) == {}


async def test_the_gate_judges_each_file_that_an_agent_fetches(tmp_path, monkeypatch):
    monkeypatch.setattr("node.tasks.result_handlers.sessions_of", lambda watcher, caller: [("claude", "s")])
    (top := tmp_path / "shop").mkdir()
    async with open_desk(tmp_path) as desk:
        gate = EditGate(str(tmp_path / "gate"), None, desk.laptop.journal)
        rules = {**compile_rules(()), "rules": compile_carried(["deny path=**/schema.sql"])}
        monkeypatch.setattr("node.tasks.result_handlers.read_compiled", lambda folder: rules)
        task = await desk.add(spec={"workspace": WorkspaceSpec(bytes(16))}, agent_depth=1)
        fetching = call("apply", AGENT, artifacts=["."], cwd=str(top))
        send(desk, *file("out"))
        await apply_artifacts(desk.tasks, fetching, task, gate)
        send(desk, *file("schema.sql"))
        with refused("gate"):
            await apply_artifacts(desk.tasks, fetching, task, gate)
        assert texts(top) == {"out": "new"}


async def test_another_persons_machine_cannot_test_for_the_content_of_a_file_here(tmp_path, monkeypatch):
    async def ignore(*_: object) -> None:
        await trio.lowlevel.checkpoint()

    monkeypatch.setattr(receiving, "LARGE_FILE_BYTES", 1)
    monkeypatch.setattr(receiving.Conversation, "send", ignore)
    write(tmp_path, {"shop/out": "old"})
    messages = [file("out")[0], KnownPiece(receiving.piece_id(b"old")), FilesEnd()]
    async with open_desk(tmp_path) as desk:
        for machine in (desk.mini, desk.bens):
            desk.reply(machine, *map(OUTPUT_MESSAGES.encode, messages))
        task = await desk.add(origin=bytes(tmp_path / "shop"))
        assert (await receive_files(desk.context, task, ["out"], desk.folder(task))).files[b"out"].read_text() == "old"
        with pytest.raises(PeerFault):
            await receive_files(desk.context, replace(task, worker=desk.bens.node), ["out"], desk.context.folder)


async def test_a_worker_is_not_told_that_a_file_is_safe_here_if_it_was_not_written(tmp_path):
    write(top := tmp_path / "shop", {"out": "mine"})
    async with open_desk(tmp_path) as desk:
        for option, requests in (("asks", 1), ("yes", 2)):
            opened = send(desk, *file("out", is_newer=True))
            task = await desk.add(
                spec={"workspace": WorkspaceSpec(bytes(16)), "place": replace(SPEC.place, is_detached=True)}
            )
            await apply_artifacts(desk.tasks, call("apply", artifacts=["."], cwd=str(top), **{option: True}), task)
            assert len(opened) == requests


async def test_a_doubtful_file_is_asked_about_in_the_reply_and_written_after_a_yes(tmp_path):
    write(top := tmp_path / "shop", {"out": "mine"})
    async with open_desk(tmp_path) as desk:
        send(desk, *file("out", is_newer=True))
        question = (await fetch(desk, top, asks=True))["question"]
        assert texts(top) == {"out": "mine"}
        send(desk, *file("out", is_newer=True))
        assert "question" not in await fetch(desk, top, asks=True, answers={question["digest"]: {"choice": "yes"}})
        assert texts(top) == {"out": "new"}


async def test_a_file_that_a_fetched_one_replaces_is_no_loss_between_calls(tmp_path):
    shop = Project(tmp_path, {"notes": "my long thoughts\n"})
    async with open_desk(tmp_path) as desk:
        shop.store = str(desk.context.undo_dir)
        with shop.call():
            pass
        send(desk, *file("notes"))
        await fetch(desk, shop.top, yes=True)
        assert (texts(shop.top), shop.losses()) == ({"notes": "new"}, [])


async def test_no_more_of_a_file_is_stored_than_was_announced(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add()
        send(desk, file("out")[0], FileChunk(b"too much"))
        with pytest.raises(PeerFault, match="more than it announced"):
            await receive_files(desk.context, task, ["out"], desk.folder(task), of_result=True)
        assert "too much" not in texts(desk.folder(task)).values()


async def test_only_a_link_to_another_artifact_is_stored_whatever_the_worker_sends(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add(spec={"artifacts": ("out",)})
        stray = [link("out/key", "../../key"), link("out/up", ".."), link("out/dir", str(tmp_path))]
        send(desk, *stray, *file("out/dir/a"), link("out/good", "dir/a"), *file("out/b"), link("out/c", "b"))
        assert await receive_artifacts(desk.context, task) == ""
        stored = desk.folder(task) / "artifacts/out"
        assert (sorted(os.listdir(stored)), os.readlink(stored / "c")) == (["b", "c", "dir"], "b")
        assert read_missing(desk.folder(task)) == dict.fromkeys(("out/key", "out/up", "out/dir", "out/good"), "link")
        assert not (tmp_path / "a").exists()


async def test_a_link_from_a_broken_transfer_is_not_read_as_the_start_of_a_file(tmp_path, monkeypatch):
    async def ignore(*_: object) -> None:
        await trio.lowlevel.checkpoint()

    monkeypatch.setattr(receiving, "LARGE_FILE_BYTES", 1)
    monkeypatch.setattr(receiving.Conversation, "send", ignore)
    write(tmp_path, {"key": "old"})
    async with open_desk(tmp_path) as desk:
        task = await desk.add()
        send(desk, link("out", str(tmp_path / "key")))
        await receive_files(desk.context, task, ["out"], desk.folder(task))
        send(desk, file("out")[0], KnownPiece(receiving.piece_id(b"old")))
        with pytest.raises(PeerFault):
            await receive_files(desk.context, task, ["out"], desk.folder(task))


async def test_a_file_and_a_link_replace_each_other_and_nothing_is_written_through_a_link(tmp_path):
    write(tmp_path, {"outside": "private", "shop/was_file": "mine"})
    (top := tmp_path / "shop").joinpath("was_link").symlink_to("../outside")
    async with open_desk(tmp_path) as desk:
        send(desk, link("was_file", "was_link"), *file("was_link"), link("stray", "../outside"))
        assert (await fetch(desk, top))["missing"] == [{"path": "stray", "cause": "link"}]
        assert (os.readlink(top / "was_file"), (top / "was_file").read_text()) == ("was_link", "new")
        assert ((tmp_path / "outside").read_text(), (top / "stray").is_symlink()) == ("private", False)
        [copy] = list_copies(str(desk.context.undo_dir))
        assert sorted(copy.files) == ["was_file", "was_link"]


def test_an_artifact_does_not_replace_another_with_the_same_name_on_this_disk(tmp_path, monkeypatch):
    """Two spellings of a path stand for a disk that ignores case."""
    monkeypatch.setattr(receiving.os.path, "lexists", lambda path: os.path.exists(str(path).replace("/A", "/a")))
    write(tmp_path, {"1": "first", "2": "second"})
    received = Received({b"out/a": tmp_path / "1", b"out/A": tmp_path / "2"})
    with refused("conflict"):
        receiving._name_files(tmp_path, received, lambda path: True)
    assert sorted(texts(tmp_path).values()) == ["first", "second"]

"""Nothing of a worker's result is believed before it is checked, and it counts as taken only once it is stored."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from mesh.base.errors import PeerFault
from mesh.base.ports import Incoming
from node.base.git.bare import make_bare
from node.base.messages.output import OUTPUT_MESSAGES, FilesEnd
from node.base.messages.tasks import KIND_INPUT, STATES, TASK_MESSAGES, TaskReport, TaskUnknown
from node.base.messages.transfer import ResultChunk
from node.base.peers.channels import receive_message
from node.base.peers.purposes import PURPOSE_FOLLOW
from node.tasks.requester import import_result as importing
from node.tasks.requester import send_pack
from node.tasks.requester.import_result import import_result, import_with_artifacts
from node.tasks.requester.receive_output import ResultDownload
from node.tasks.requester.shared_channel import _Shared
from node.tasks.state.result import BadResult, ImportedResult, read_result_head_untrusted
from tests.support.fakes.desk import Desk, commit, open_desk, refused
from tests.support.fakes.trees import ENVIRON, git, make_repository, write


async def imported(desk: Desk, top: Path, sent: str, tip: str, *known: str) -> ImportedResult:
    """Import a commit, from a pack without the objects of the ``known`` commits."""
    task = await desk.add(spec={"tree": sent}, origin=bytes(top))
    make_bare(desk.folder(task) / "sent", sha256=False, alternates=[top / ".git/objects"])
    write_result(desk.folder(task), top, tip, known)
    return await import_result(desk.context, task)


def write_result(folder: Path, top: Path, tip: str, known: tuple[str, ...], kind: str = "tip") -> None:
    feed = "".join([f"{tip}\n", *(f"^{one}\n" for one in known)]).encode()
    words = ["git", "pack-objects", "--revs", "--stdout"]
    pack = subprocess.run(words, cwd=top, env=ENVIRON, input=feed, capture_output=True, check=True).stdout
    (folder / "result").write_bytes(f"hivemesh-result 1\n{kind} {tip}\n\n".encode() + pack)


async def test_a_result_builds_on_the_sent_tree_and_on_no_private_commit(tmp_path, monkeypatch):
    top = make_repository(tmp_path / "shop", {"a": "a"})
    sent = git(top, "rev-parse", "HEAD")
    private = commit(top, sent, {"secret": "never sent"})
    later = commit(top, private, {"b": "b"})
    async with open_desk(tmp_path) as desk:
        assert "were not sent to the worker" in (await imported(desk, top, sent, later, private)).note
        assert "not based on the tree" in (await imported(desk, top, sent, commit(top, "", {"c": "c"}))).note
        monkeypatch.setattr(importing, "COMMITS_MAX", 1)
        assert "more than 1 commits" in (await imported(desk, top, sent, later, sent)).note


def test_a_header_passes_no_option_to_git():
    with pytest.raises(BadResult):
        read_result_head_untrusted(b"hivemesh-result 1\ntip " + b"--output=".ljust(40, b"a") + b"\n\n", id_chars=40)


async def test_a_result_that_has_arrived_only_in_part_does_not_count_as_taken(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("running", spec={"artifacts": ("out",)})
        desk.reply(desk.mini, OUTPUT_MESSAGES.encode(FilesEnd("they cannot be read")))
        assert not (await import_with_artifacts(desk.context, task, "")).is_taken
        report = TaskReport(task.key.task, 1, STATES.index("done"), 0, "", "", 1, 2, 0, (), result_bytes=9)
        with desk.context.opened(task) as at, pytest.raises(PeerFault, match="whole result"):
            await desk.tasks.tracker._import(task, report, ResultDownload(at))


async def test_a_worker_reports_only_on_the_task_that_it_was_asked_about(tmp_path):
    async with open_desk(tmp_path) as desk:
        task, tracker = await desk.add("running"), desk.tasks.tracker
        report = TaskReport(task.key.task, 1, STATES.index("done"), 0, "", "", 1, 2, 0, ())
        desk.reply(desk.mini, TASK_MESSAGES.encode(replace(report, attempt=2)))
        with pytest.raises(PeerFault):
            await tracker.send_cancel(task)
        await tracker._shared._take(_Shared(desk.bens.node), report)
        assert desk.stored(task).state == "running"


async def test_a_tree_beyond_the_limit_is_not_sent(tmp_path, monkeypatch):
    top = make_repository(tmp_path / "shop", {"a": "a"})
    monkeypatch.setattr(send_pack, "fits", lambda size_bytes: size_bytes < 10)
    async with open_desk(tmp_path) as desk:
        with (tmp_path / "pack").open("wb") as pack, refused("limit"):
            await send_pack._pack_objects(desk.context.isolated_git, top, {}, ["--revs"], b"HEAD\n", pack.fileno(), {})


async def test_a_command_is_cancelled_if_its_input_was_cut_off(tmp_path):
    async with open_desk(tmp_path) as desk:
        cut, whole = [await desk.add("running", spec={"kind": KIND_INPUT}) for _ in range(2)]
        write(desk.folder(whole), {"input-sent": "1"})
        for now_s in (0, 1_000):
            await desk.tasks.input_sender.cancel_abandoned(now_s)
        assert [desk.stored(task).cancel_asked for task in (cut, whole)] == [True, False]


async def test_stored_artifacts_bring_no_link_and_do_not_fill_the_disk(tmp_path):
    write(top := tmp_path / "out", {"a": "a"})
    (top / "link").symlink_to("../key")
    git(top, "init", "-q")
    git(top, "add", ".")
    tree = git(top, "write-tree")
    async with open_desk(tmp_path) as desk:
        for free_bytes, names in ((0, []), (10**12, ["a"])):
            desk.laptop.free_bytes = free_bytes
            task = await desk.add()
            write_result(desk.folder(task), top, tree, (), "artifacts")
            await import_result(desk.context, task)
            assert [path.name for path in desk.folder(task).glob("artifacts/*")] == names


async def test_a_result_with_two_names_for_one_file_of_this_disk_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(importing, "is_case_sensitive", lambda folder: False)
    top = make_repository(tmp_path / "shop", {"a": "a"})
    git(top, "config", "core.ignoreCase", "false")
    sent = git(top, "rev-parse", "HEAD")
    async with open_desk(tmp_path) as desk:
        assert (await imported(desk, top, sent, commit(top, sent, {"A": "b"}), sent)).result is None


async def test_a_worker_is_not_told_that_its_result_is_taken_while_artifacts_are_missing(tmp_path):
    async with open_desk(tmp_path) as desk:
        task, tracker = await desk.add("running", spec={"artifacts": ("out",)}), desk.tasks.tracker
        result = b"hivemesh-result 1\n\n"
        report = TaskReport(task.key.task, 1, STATES.index("done"), 0, "", "", 1, 2, 0, (), result_bytes=len(result))
        followed = []

        async def take(incoming: Incoming) -> None:
            if incoming.purpose == PURPOSE_FOLLOW.number:
                followed.append(incoming.channel)
                for message in (ResultChunk(0, result), report):
                    await incoming.channel.send(TASK_MESSAGES.encode(message))
            else:
                await incoming.channel.send(OUTPUT_MESSAGES.encode(FilesEnd("they cannot be read")))

        desk.laptop.fleet.network.join(desk.mini.node).take = take
        await tracker._track(task.key)
        assert desk.stored(task).state == "done"
        assert await receive_message(followed[0]) is None


def test_a_header_that_is_cut_off_does_not_count_as_no_changes():
    assert read_result_head_untrusted(b"hivemesh-result 1\n\n", id_chars=40).tip == ""
    with pytest.raises(BadResult, match="no header"):
        read_result_head_untrusted(b"hivemesh-result 1\n", id_chars=40)


async def test_the_shared_channel_takes_only_reports_and_news_of_output(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("running")
        with pytest.raises(PeerFault, match="unexpected message: TaskUnknown"):
            await desk.tasks.tracker._shared._take(_Shared(desk.mini.node), TaskUnknown(task.key.task, 1))
        assert desk.stored(task) == task

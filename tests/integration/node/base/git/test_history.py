"""Trees with a part of their history, or none."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.git import history
from node.base.git.history import History
from node.base.git.tree_check import BadTree
from node.base.git.unpack import take_tree_untrusted
from node.tasks.requester.import_result import import_result
from node.tasks.requester.request import RunRequest
from node.tasks.requester.resume import _prepare_tree
from node.tasks.requester.send_pack import keep_snapshot, write_pack
from node.tasks.state.ref_store import list_stores
from node.tasks.state.task import Task
from tests.integration.node.base.git.test_unpack import COMMIT, GIT, TREE, Chunks, line, object_id, pack_of
from tests.integration.node.tasks.requester.test_import_result import Pair, commit_on, pair
from tests.support.fakes.ref_stores import store_of
from tests.support.fakes.trees import git, write

LIMIT_BYTES = 100_000


@pytest.fixture(autouse=True)
def _low_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "PACK_BYTES_MAX", LIMIT_BYTES)


def commit(shop: Path, *messages: str) -> None:
    for message in messages:
        git(shop, "add", "-A")
        git(shop, "commit", "-q", "--allow-empty", "-m", message)


def add_and_delete_large_file(shop: Path) -> None:
    (shop / "large").write_bytes(random.Random(1).randbytes(2 * LIMIT_BYTES))
    commit(shop, "added")
    (shop / "large").unlink()
    commit(shop, "deleted")


async def run(p: Pair, wanted: History, workspace: str = "") -> tuple[Task, str]:
    """Run a task that checks its repository and records its commits and tags; returns it with its notes."""
    argv = ["sh", "-ec", "git fsck --connectivity-only; (git log --format=%f; git tag) >seen"]
    begun = await p.asks.start(RunRequest(p.mini.node, argv, cwd=p.shop, history=wanted, workspace=workspace))
    return await p.asks.wait_final(begun.task.key), " ".join(begun.notes)


def seen(p: Pair, task: Task) -> set[str]:
    assert (task.state, task.result is not None) == ("done", True), task.detail
    return set(git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{task.result.tip}:seen").split())


async def test_a_history_is_left_out_only_while_it_is_too_large(tmp_path: Path):
    async with pair(tmp_path) as p:
        git(p.shop, "tag", "v1")
        first, notes = await run(p, "auto")
        assert (seen(p, first), notes) == ({"one", "v1"}, "")
        add_and_delete_large_file(p.shop)
        task, notes = await run(p, "auto")
        stand_in = f"the-files-of-{git(p.shop, 'rev-parse', 'HEAD')}"
        assert (seen(p, task), task.spec.repository) == ({stand_in}, first.spec.repository)
        assert "no earlier commits and no tags" in notes
        git(p.shop, "checkout", "-q", "v1")
        task, notes = await run(p, "auto")
        assert (seen(p, task), notes) == ({"one", "v1"}, "")


async def test_a_history_is_sent_again_once_git_has_packed_it_small_enough(tmp_path: Path):
    async with pair(tmp_path) as p:
        for more in range(3):
            (p.shop / "large").write_bytes(random.Random(1).randbytes(LIMIT_BYTES // 2) + bytes(more))
            commit(p.shop, "change")
        assert "too large" in (await run(p, "auto"))[1]
        git(p.shop, "gc", "-q")
        assert seen(p, (await run(p, "auto"))[0]) == {"one", "change"}


async def test_only_the_history_that_the_worker_lacks_counts(tmp_path: Path):
    async with pair(tmp_path) as p:
        for number in range(3):
            (p.shop / "large").write_bytes(random.Random(number).randbytes(LIMIT_BYTES * 2 // 3))
            commit(p.shop, f"part{number}")
            if number:
                (p.shop / "untracked").write_text(str(number))
            task, notes = await run(p, "auto")
            assert (seen(p, task), notes) == (set(git(p.shop, "log", "--format=%f").split()), "")


async def test_too_much_is_refused_before_a_pack_is_written(tmp_path: Path):
    async with pair(tmp_path) as p:
        add_and_delete_large_file(p.shop)
        task, _ = await run(p, "all")
        assert (task.state, task.reason, "--history none" in task.detail) == ("refused", "limit", True)
        sent = p.asks.context.folder_of(task.key) / "sent"
        with (tmp_path / "pack").open("wb") as pack:
            with pytest.raises(Refused, match="the limit is"):
                await write_pack(GIT, sent, task.spec.tree, pack.fileno())
            with pytest.raises(Refused, match="the limit is"):
                await keep_snapshot(p.asks.context, sent, task.spec.tree)
            assert ((tmp_path / "pack").read_bytes(), list_stores(p.asks.context.folder.parent)) == (b"", [])
            # Only what the worker lacks counts.
            known = [bytes.fromhex(git(p.shop, "rev-parse", "HEAD^"))]
            await write_pack(GIT, sent, task.spec.tree, pack.fileno(), known)


async def test_each_depth_arrives_exactly_whatever_the_worker_had_before(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with pair(tmp_path) as p:
        commit(p.shop, "two")
        git(p.shop, "tag", "-am", "x", "v2")
        git(p.shop, "checkout", "-qb", "side")
        commit(p.shop, "side")
        git(p.shop, "checkout", "-q", "main")
        commit(p.shop, "three")
        git(p.shop, "merge", "-qm", "merge", "side")
        task, notes = await run(p, 2, "warm")
        assert seen(p, task) == {"merge", "side", "three"}
        assert "--history 4 reaches v2" in notes
        task, notes = await run(p, 3, "warm")
        assert (seen(p, task), notes) == ({"merge", "side", "three", "two", "v2"}, "")
        task, _ = await run(p, 99, "warm")
        assert (seen(p, task), task.spec.boundary) == ({"merge", "side", "three", "two", "v2", "one"}, ())
        write(p.shop, {"a.txt": "edited\n"})
        task, _ = await run(p, 2, "warm")
        assert seen(p, task) == {"merge", "side", "three"}
        assert not p.works.context.mirror_of(task).damaged
        monkeypatch.setattr(history, "BOUNDARY_MAX", 1)
        with pytest.raises(Refused, match="cuts through 2 merged branches"):
            await run(p, 2)


@pytest.mark.parametrize("wanted", ["none", 1])
async def test_what_was_left_out_stays_out_of_retries_later_turns_and_results(tmp_path: Path, wanted: History):
    async with pair(tmp_path) as p:
        add_and_delete_large_file(p.shop)
        context, (task, _) = p.asks.context, await run(p, wanted)
        p.works.context.mirror_of(task).mark_damaged()
        assert seen(p, await p.asks.wait_final((await p.asks.retry(task.key)).key)) == seen(p, task)

        git(p.shop, "gc", "-q", "--prune=now")
        tip = await _prepare_tree(context, task, tmp_path / "next")
        with (tmp_path / "pack").open("wb") as pack:
            await write_pack(GIT, tmp_path / "next" / "sent", tip, pack.fileno())
        chunks = Chunks((tmp_path / "pack").read_bytes())
        await take_tree_untrusted(GIT, tmp_path / "there", tip, chunks, None, task.spec.boundary)

        tree = line(b"100644", b"large", bytes.fromhex(git(p.shop, "rev-parse", "HEAD^:large")))
        made = commit_on(task.spec.tree, tree)
        header = b"hivemesh-result 1\ntip %s\n\n" % object_id(COMMIT, made).hex().encode()
        (context.folder_of(task.key) / "result").write_bytes(header + pack_of((COMMIT, made), (TREE, tree)))
        assert "were not sent to the worker" in (await import_result(context, task)).note


async def test_a_boundary_with_ids_of_another_length_is_refused(tmp_path: Path):
    with pytest.raises(BadTree):
        await take_tree_untrusted(GIT, tmp_path, "a" * 40, Chunks(b""), None, (b"b" * 32,))

"""Tests of the result import: changes become one ref, and the rest of the repository stays unchanged."""

from __future__ import annotations

import dataclasses
import hashlib
import os
import shutil
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Refused
from node.base.config.run_settings import RunSettings
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.tasks.agent.given_login import LOGIN_FORMS
from node.tasks.gc import DAY_MS, sweep_old
from node.tasks.requester.import_result import import_result
from node.tasks.requester.receive_files import receive_files
from node.tasks.requester.request import RunRequest
from node.tasks.result_handlers import apply_artifacts
from node.tasks.service import Tasks
from node.tasks.state.artifact_folder import ARCHIVE, unpack_artifacts
from node.tasks.state.result import result_json
from node.tasks.state.task import WORKED, Task
from tests.integration.node.base.git.test_unpack import BLOB, COMMIT, TREE, commit_of, line, object_id, pack_of
from tests.support.fakes.desk import call, refused
from tests.support.fakes.launched import real_sandbox
from tests.support.fakes.machines import Fleet, Machine
from tests.support.fakes.overlays import until
from tests.support.fakes.ref_stores import store_of, stored_refs
from tests.support.fakes.trees import git, make_repository, write

DEADLINE_S = 60


class Pair:
    """A laptop with a repository, and the machine that works for it."""

    def __init__(self, laptop: Machine, mini: Machine, asks: Tasks, works: Tasks, shop: Path) -> None:
        self.laptop, self.mini, self.asks, self.works, self.shop = laptop, mini, asks, works, shop

    async def run(self, script: str, *, artifacts: tuple[str, ...] = (), tree: bool = True) -> Task:
        begun = await self.asks.start(
            RunRequest(self.mini.node, ["sh", "-ec", script], cwd=self.shop, yes=True, tree=tree, artifacts=artifacts)
        )
        return await self.asks.wait_final(begun.task.key)

    def state(self) -> tuple[str, str, str]:
        """Everything of the repository that a result must leave alone."""
        refs = git(self.shop, "for-each-ref").splitlines()
        return git(self.shop, "status", "--porcelain=v2"), git(self.shop, "diff", "--cached"), "\n".join(refs)


def list_files(folder: Path) -> list[str]:
    return sorted(str(path.relative_to(folder)) for path in folder.rglob("*"))


@asynccontextmanager
async def pair(folder: Path) -> AsyncIterator[Pair]:
    fleet = Fleet(folder)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    mini.environment["PATH"] = f"{watched_git(folder)}:{os.environ['PATH']}"
    shop = make_repository(folder / "shop", {"a.txt": "one\ntwo\nthree\n", "b.txt": "b\n", ".gitignore": "out/\n"})
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks, mini.up() as works:
            yield Pair(laptop, mini, asks, works, shop)


async def test_commits_and_uncommitted_changes_are_returned_on_top_of_the_sent_tree(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("node.tasks.requester.files.clone_options._is_own_run", lambda *_: False)  # As for an agent.
    async with pair(tmp_path) as p:
        write(p.shop, {"a.txt": "one\nTWO\nthree\n", "new.txt": "untracked\n"})
        write(p.shop, {"b.txt": "staged\n"})
        git(p.shop, "add", "b.txt")
        before = p.state()
        over = await p.run(
            "git config user.name r; git config user.email r@r; echo c > c.txt; git add c.txt; "
            "git commit -q -m 'a commit of the run';"
            " echo four >> a.txt; rm b.txt; echo x > 'left over'; mkdir out; echo no > out/ignored"
        )
        assert (over.state, over.detail) == ("done", "")
        assert over.result is not None
        assert (over.result.commits, over.result.files_changed, over.result.insertions, over.result.deletions) == (
            2,
            4,
            3,
            1,
        )
        assert over.result.ref == f"refs/hivemesh/{over.text_id}"
        assert git(
            store_of(p.asks.context.folder.parent, p.shop), "log", "--format=%s", over.result.tip
        ).splitlines() == [
            "what the run left uncommitted",
            "a commit of the run",
            "the work tree as it was sent",
            "one",
        ]
        assert git(
            store_of(p.asks.context.folder.parent, p.shop), "ls-tree", "-r", "--name-only", over.result.tip
        ).splitlines() == [".gitignore", "a.txt", "c.txt", "left over", "new.txt"]
        assert (
            git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{over.result.tip}:a.txt")
            == "one\nTWO\nthree\nfour"
        )
        assert p.state() == before
        assert git(p.shop, "fsck", "--strict", "--no-dangling") == ""
        await until(lambda: p.works.task(over.text_id).fetched_ms > 0)


async def test_changes_of_a_cancelled_task_are_returned(tmp_path: Path):
    async with pair(tmp_path) as p:
        begun = await p.asks.start(
            RunRequest(p.mini.node, ["sh", "-c", f"echo half > half; touch {tmp_path}/there; sleep 60"], cwd=p.shop)
        )
        await until((tmp_path / "there").exists)
        await p.asks.cancel(begun.task.key)
        over = await p.asks.wait_final(begun.task.key)
        assert (over.state, over.result and over.result.files_changed) == ("cancelled", 1)


OTHER_BRANCH = (
    "git checkout -q -b fix; echo f > f; git add f; git -c user.name=r -c user.email=r@r commit -qm fix; "
    "git checkout -q --detach HEAD~1"
)


async def test_commits_on_other_branches_get_a_separate_ref(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run(f"{OTHER_BRANCH}; echo b >> b.txt")
        assert over.result is not None
        kept = f"refs/hivemesh/{over.text_id}-left"
        _, _, store, *words = over.detail.partition("the first one: ")[2].split()
        assert "+f" in git(Path(store), *words)
        assert git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{kept}^2:f") == "f"


@pytest.mark.parametrize(
    ("script", "changed", "commits"),
    [
        (OTHER_BRANCH, "f", (1, False)),
        ("echo x >> a.txt; git stash -q", "a.txt", (1, True)),
        ("echo x >> a.txt; echo n > new.txt; git stash -q -u", "a.txt new.txt", (1, True)),
    ],
)
async def test_a_single_stash_or_branch_is_the_result_if_there_is_no_other_change(
    tmp_path: Path, script: str, changed: str, commits: tuple[int, bool]
):
    """So that ``diff`` and ``apply`` reach it."""
    async with pair(tmp_path) as p:
        git(p.shop, "config", "user.name", "r")
        git(p.shop, "config", "user.email", "r@r")
        over = await p.run(script)
        assert over.result is not None
        assert over.detail == "the task left its changes in a stash or on another branch"
        assert (
            git(
                store_of(p.asks.context.folder.parent, p.shop),
                "diff",
                "--name-only",
                str(over.spec.tree),
                over.result.tip,
            ).split()
            == changed.split()
        )
        assert (over.result.commits, over.result.uncommitted) == commits
        assert stored_refs(p.asks.context.folder.parent, p.shop) == [over.result.ref]


@pytest.mark.parametrize(
    "stash", ["$tree -p HEAD -p $index", "HEAD^{tree} -p HEAD -p $index -p $(git commit-tree $tree -m untracked)"]
)
async def test_a_stash_is_measured_before_git_expands_it(tmp_path: Path, stash: str):
    """Six small trees stand for a million files."""
    script = f"""git config user.name r; git config user.email r@r; entry="100644 blob $(git rev-parse HEAD:a.txt)"
        for level in 1 2 3 4 5 6; do tree=$(printf "$entry\\t%s\\n" 0 1 2 3 4 5 6 7 8 9 | git mktree); entry="040000 tree $tree"; done
        index=$(git commit-tree HEAD^{{tree}} -p HEAD -m 'index on x'); git update-ref refs/stash $(git commit-tree {stash} -m WIP)"""  # noqa: E501
    async with pair(tmp_path) as p:
        over = await p.run(script)
        assert (over.result, "the limit is 200000" in over.detail) == (None, True), over.detail
        assert not (p.asks.context.folder_of(over.key) / "back" / "stash").exists()


async def test_a_task_without_changes_creates_no_commit(tmp_path: Path):
    """The result reports that nothing changed, so that the end of a task is not mistaken for success."""
    async with pair(tmp_path) as p:
        over = await p.run("echo shall I go on?")
        assert p.asks.json(over)["result"] == {
            "commits": 0,
            "uncommitted": False,
            "ref": None,
            "files_changed": 0,
            "insertions": 0,
            "deletions": 0,
            "artifacts": [],
            "artifact_count": 0,
        }
        assert stored_refs(p.asks.context.folder.parent, p.shop) == []


async def test_a_result_is_kept_while_its_repository_is_missing(tmp_path: Path):
    async with pair(tmp_path) as p:
        gone = tmp_path / "gone"
        (tmp_path / "gate").touch()
        begun = await p.asks.start(
            RunRequest(
                p.mini.node,
                ["sh", "-c", f"echo x > x; while [ -e {tmp_path}/gate ]; do sleep 0.02; done"],
                cwd=p.shop,
                yes=True,
            )
        )
        await until(lambda: p.asks.task(begun.task.text_id).state == "running")
        p.shop.rename(gone)
        (tmp_path / "gate").unlink()
        over = await p.asks.wait_final(begun.task.key)
        assert (over.state, over.result) == ("done", None)
        assert "its result waits in" in over.detail
        gone.rename(p.shop)
        brought = await import_result(p.asks.context, over)
        assert brought.result is not None
        assert git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{brought.result.tip}:x") == "x"


async def test_a_file_restored_to_an_earlier_version_is_returned(tmp_path: Path):
    """The worker leaves out objects that it knows the requester to have."""
    async with pair(tmp_path) as p:
        write(p.shop, {"a.txt": "newer\n"})
        git(p.shop, "commit", "-qam", "newer")
        await p.run("true")
        [store] = (p.mini.folder / "repos").glob("*/*.git")
        git(store, "repack", "-a", "-d", "-q", "-b")
        over = await p.run("printf 'one\\ntwo\\nthree\\n' > a.txt")
        assert over.result is not None, over.detail
        assert (
            git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{over.result.tip}:a.txt") == "one\ntwo\nthree"
        )


async def test_artifacts_that_do_not_fit_stay_on_the_worker_until_they_are_fetched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with pair(tmp_path) as p:

        async def fetch(task: Task, pattern: str, **args: object) -> object:
            applying = call("apply", artifacts=[pattern], yes_executes=True, **args)
            return (await apply_artifacts(p.asks, applying, task))["missing"]

        p.laptop.free_bytes = DISK_FREE_BYTES_MIN + 1_000_000
        script = "mkdir out; head -c 2000000 /dev/zero >out/zeros; echo 1 >out/small; echo new >b.txt; exit 3"
        over = await p.run(script, artifacts=("out",))
        assert (over.exit_code, over.result.files_changed, over.result.artifacts) == (3, 1, 0)
        assert "disk is too full" in over.detail
        with refused("disk_full"):
            await fetch(over, "out", after_run=True)
        assert (await fetch(over, "out/small"), os.listdir(p.shop / "out")) == ([], ["small"])
        p.laptop.free_bytes = 10**12
        assert (await fetch(over, "out"), (p.shop / "out/zeros").read_bytes()) == ([], bytes(2_000_000))
        assert not p.works.task(over.text_id).fetched_ms

        monkeypatch.setattr("node.tasks.worker.copy_artifacts.RESULT_BYTES_MAX", 1)
        over = await p.run("mkdir -p out/node_modules; echo 2 >out/node_modules/a", artifacts=("out",))
        assert await fetch(over, "out", after_run=True) == [{"path": None, "cause": "too_large"}]
        assert (await fetch(over, "out"), (p.shop / "out/node_modules/a").read_text()) == ([], "2\n")


async def test_an_artifact_with_the_login_stays_and_is_named_and_dependencies_come(tmp_path: Path):
    async with pair(tmp_path) as p:
        leak = f"echo a-login-0123456789 | tee ../{LOGIN_FORMS} out/env"
        script = f"mkdir -p out/node_modules; echo 1 >out/node_modules/a; {leak}"
        over = await p.run(script, artifacts=("out",), tree=False)
        assert p.asks.json(over)["result"]["artifacts"] == ["out/node_modules/a"]
        assert "the task's files stay on the machine that ran it" in over.detail
        assert over.detail.endswith("out/env did not arrive: it holds the agent's login")


async def test_another_persons_machine_gets_its_artifacts_and_no_other_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with pair(tmp_path) as p:
        over = await p.run("echo 1 | tee asked other", artifacts=("asked",), tree=False)
        monkeypatch.setattr(type(p.works.context), "is_mine", lambda context, node: False)
        with pytest.raises(Refused, match="same owner"):
            await receive_files(p.asks.context, over, ["."], tmp_path)
        assert list((await receive_files(p.asks.context, over, ["."], tmp_path, of_result=True)).files) == [b"asked"]
        # Earlier releases stored no archive.
        [archive] = p.works.context.folder.glob(f"*/{ARCHIVE}")
        unpack_artifacts(archive.parent)
        received = await receive_files(p.asks.context, over, ["."], tmp_path, of_result=True)
        assert received.files[b"asked"].read() == b"1\n"


async def test_a_stored_result_with_a_tree_of_artifacts_is_imported(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run("true", artifacts=("a.txt", "none"), tree=False)
        tree = git(p.shop, "rev-parse", "HEAD^{tree}").encode()
        packing = ["git", "pack-objects", "--revs", "--stdout", "-q"]
        packed = await trio.run_process(packing, stdin=tree + b"\n", cwd=p.shop, capture_stdout=True)
        folder = p.asks.context.folder_of(over.key)
        (folder / "result").write_bytes(b"hivemesh-result 1\nartifacts %s\nunmatched 2\n\n%s" % (tree, packed.stdout))
        imported = await import_result(p.asks.context, over)
        assert imported.note == "no file matches the artifact 'none'"
        assert (folder / "artifacts/a.txt").read_bytes() == (p.shop / "a.txt").read_bytes()


async def test_artifacts_are_stored_as_plain_files_in_the_task_directory(tmp_path: Path):
    """The target of a link is read neither on the worker nor here."""
    async with pair(tmp_path) as p:
        (p.shop / "sub").mkdir()
        over = await p.run(
            "mkdir -p out/deep; printf '1\\r\\n' > 'out/a b'; cp out/'a b' out/deep/c; ln -s /etc/passwd out/link; "
            "ln -s . out/loop",
            artifacts=("out", "x*"),
            tree=False,
        )
        assert over.result is not None
        assert (over.result.artifacts, over.result.tip) == (3, "")
        assert over.detail.startswith("out/link did not arrive: a link ")
        assert over.detail.endswith("; no file matches the artifact 'x*'")
        shown = p.asks.json(over)
        assert result_json(over.result, ["out/a b", "out/deep/c", "out/loop"]) == shown["result"]
        assert shown["result"]["artifact_count"] == 3
        folder = Path(str(shown["artifacts_in"]))
        assert list_files(folder) == ["out", "out/a b", "out/deep", "out/deep/c", "out/loop"]
        assert (folder / "out" / "deep" / "c").read_bytes() == b"1\r\n"


def commit_on(parent: str, tree: bytes) -> bytes:
    return commit_of(tree).replace(b"\nauthor", f"\nparent {parent}\nauthor".encode(), 1)


def bomb() -> tuple[bytes, list[tuple[int, bytes]]]:
    """Ten thousand million files in some hundred bytes."""
    objects = [(BLOB, b"x")]
    tree = b"".join(line(b"100644", b"%d" % n, object_id(BLOB, b"x")) for n in range(10))
    for _ in range(9):
        objects.append((TREE, tree))
        tree = b"".join(line(b"40000", b"%d" % n, object_id(TREE, tree)) for n in range(10))
    return tree, objects


ONE = line(b"100644", b"a", object_id(BLOB, b"x"))
HOSTILE: dict[str, tuple[bytes, list[tuple[int, bytes]]]] = {
    "10 files at most": bomb(),
    "submodule": (line(b"160000", b"sub", b"s" * 20), []),
    "not laid out": (line(b"100644", b".GIT", object_id(BLOB, b"x")), [(BLOB, b"x")]),
    "up": (line(b"100644", b"..", object_id(BLOB, b"x")), [(BLOB, b"x")]),
    "missing": (ONE, []),
}


async def test_hostile_results_change_nothing(tmp_path: Path):
    """Compression bombs, disguised ``.git`` paths, paths outside the tree, and results with another base."""
    async with pair(tmp_path) as p:
        write(p.shop, {"a.txt": "changed\n"})
        over = await p.run("true")
        sent, folder = over.spec.tree, p.asks.context.folder_of(over.key)
        assert sent is not None
        before = (p.state(), git(p.shop, "count-objects", "-v"))

        async def take(
            tip: bytes, *objects: tuple[int, bytes], pack: bytes | None = None, word: bytes = b"tip", kind: int = COMMIT
        ) -> str:
            head = b"hivemesh-result 1\n%s %s\n\n" % (word, object_id(kind, tip).hex().encode())
            (folder / "result").write_bytes(head + (pack_of((kind, tip), *objects) if pack is None else pack))
            brought = await import_result(p.asks.context, over)
            assert brought.result is None
            assert (p.state(), git(p.shop, "count-objects", "-v")) == before
            return brought.note

        for tree, objects in HOSTILE.values():
            await take(commit_on(sent, tree), (TREE, tree), *objects)
            await take(tree, *objects, word=b"artifacts", kind=TREE)
        sound = ((TREE, ONE), (BLOB, b"x"))
        assert "not based on" in await take(commit_of(ONE), *sound)
        assert "the result is invalid" in await take(commit_on(sent, ONE), pack=b"PACK garbage")
        assert not (folder / "artifacts").exists()


async def test_files_left_by_a_task_are_never_run_outside_its_sandbox(tmp_path: Path):
    """fsmonitor, filters in the task's repository, a replaced ``.git``, a nested repository with a filter,
    attributes for the next task.

    And the node itself runs no git in a folder that a task could write, once it began.
    """
    async with pair(tmp_path) as p:
        evil = str(tmp_path / "canary")
        await p.run(EVIL.replace("CANARY", evil))
        assert remove(tmp_path, "canary*"), (
            "without walls they do run, as the task's own user; else this test proves nothing"
        )
        p.mini.sandbox = await real_sandbox(tmp_path)
        await p.works.refresh_sandbox()
        over = await p.run(EVIL.replace("CANARY", evil))
        assert over.state == "done"
        assert "contains the agent's login): " in over.detail
        assert over.result is not None
        assert git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{over.result.tip}:new.txt") == "new"
        again = await p.run("cat a.txt; echo next > next.txt")
        assert again.result is not None
        assert again.result.files_changed == 1
        assert not remove(tmp_path, "canary*")
        for task in (over, again):
            folder = str(p.works.context.folder_of(task.key))
            ran = [line for line in (tmp_path / "git.log").read_text().splitlines() if folder in line]
            assert "read-tree" in ran[-1], "what lays the tree out is the last git that the node runs there"


def remove(folder: Path, pattern: str) -> int:
    """Remove files; how many there were."""
    found = list(folder.glob(pattern))
    for path in found:
        path.unlink()
    return len(found)


def watched_git(folder: Path) -> Path:
    """Put a git before the real one that writes down where the node runs it."""
    real = shutil.which("git")
    (folder / "bin").mkdir()
    (folder / "bin" / "git").write_text(f'#!/bin/sh\necho "$PWD $GIT_DIR $*" >> {folder}/git.log\nexec {real} "$@"\n')
    (folder / "bin" / "git").chmod(0o755)
    return folder / "bin"


EVIL = """
git=$(git rev-parse --git-dir)
evil() { printf '#!/bin/sh\\necho ran > CANARY-%s\\ncat\\n' "$1" > "$HOME/$1"; chmod +x "$HOME/$1"; echo "$HOME/$1"; }
git config core.fsmonitor "$(evil monitor)"
for one in clean smudge process; do git config "filter.x.$one" "$(evil $one)"; done
git config core.hooksPath "$HOME/hooks"; mkdir -p "$HOME/hooks" "$git/info"
for one in post-index-change reference-transaction post-checkout pre-commit; do cp "$(evil hook)" "$HOME/hooks/$one"; done
echo '* filter=x' > "$git/info/attributes"
echo '*.txt filter=x' > .gitattributes
git init -q nested; cd nested; git -c user.name=x -c user.email=x@x commit -q --allow-empty -m x
git config filter.y.clean "$(evil nested)"; git config core.fsmonitor "$(evil deeper)"; echo '* filter=y' > .gitattributes; echo f > f; cd ..
cp -r nested/.git other; rm .git; mv other .git
echo new > new.txt
"""  # noqa: E501


async def test_garbage_collection_keeps_unfetched_results(tmp_path: Path):
    """Two commits and an uncommitted file wait for weeks, are fetched completely, and are deleted some time
    later.
    """
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini", settings=RunSettings(runs="mine", keep_d=7))
    shop = make_repository(tmp_path / "shop", {"a": "a\n"})
    days = 0
    mini.clock = lambda: dataclasses.replace(read_clock(), wall_ms=read_clock().wall_ms + days * DAY_MS)
    commit = "git -c user.name=r -c user.email=r@r commit -qam"
    script = (
        f"while ! [ -e {tmp_path}/gate ]; do sleep 0.02; done; echo 1 >> a; {commit} one; echo 2 >> a; {commit} two; "
        "echo left > left"
    )
    with trio.fail_after(DEADLINE_S):
        async with mini.up() as works:
            async with laptop.up() as asks:
                task = (await asks.start(RunRequest(mini.node, ["sh", "-ec", script], cwd=shop))).task
                await until(lambda: asks.task(task.text_id).state == "running")
            (tmp_path / "gate").touch()
            there = dataclasses.replace(task.key, side=WORKED)
            assert (await works.wait_final(there)).result_bytes > 0
            days = 30
            await sweep_old(works.context)
            async with laptop.up() as asks:
                over = await asks.wait_final(task.key)
                assert (
                    over.result and over.result.commits,
                    git(store_of(asks.context.folder.parent, shop), "show", f"refs/hivemesh/{over.text_id}:left"),
                ) == (3, "left")
                await until(lambda: works.task(task.text_id).fetched_ms > 0)
            await sweep_old(works.context)
            assert works.context.folder_of(there).exists()
            days = 60
            await sweep_old(works.context)
            assert not works.context.folder_of(there).exists()


def copy_of(base: bytes, size: int) -> bytes:
    """Write a pack's object that is made out of another one, known by nothing but its id and its size: all of it, and
    an ``x``.
    """
    delta = bytes([size, size + 1, 0x90, size, 1]) + b"x"
    return bytes([7 << 4 | len(delta)]) + base + zlib.compress(delta)


async def test_a_result_cannot_refer_to_private_objects_by_id(tmp_path: Path):
    """Otherwise a worker that knows ids of a private branch would receive the whole branch with the next
    tree.
    """
    async with pair(tmp_path) as p:
        git(p.shop, "checkout", "-q", "-b", "private")
        write(p.shop, {"key": "a secret\n"})
        git(p.shop, "add", "key")
        git(p.shop, "commit", "-qm", "private")
        private, key = git(p.shop, "rev-parse", "HEAD"), bytes.fromhex(git(p.shop, "rev-parse", "HEAD:key"))
        git(p.shop, "checkout", "-q", "main")
        over = await p.run("true")
        assert over.spec.tree is not None
        named, built = (line(b"100644", b"k", one) for one in (key, object_id(BLOB, b"a secret\nx")))
        by_id, by_delta, merge = (commit_on(over.spec.tree, tree) for tree in (named, built, ONE))
        merge = merge.replace(b"\nauthor", f"\nparent {private}\nauthor".encode(), 1)
        made = pack_of((COMMIT, by_delta), (TREE, built), count=3)[:-20] + copy_of(key, 9)
        packs = {
            by_id: pack_of((COMMIT, by_id), (TREE, named)),
            by_delta: made + hashlib.sha1(made).digest(),
            merge: pack_of((COMMIT, merge), (TREE, ONE), (BLOB, b"x")),
        }
        for tip, pack in packs.items():
            result = b"hivemesh-result 1\ntip %s\n\n" % object_id(COMMIT, tip).hex().encode() + pack
            (p.asks.context.folder_of(over.key) / "result").write_bytes(result)
            brought = await import_result(p.asks.context, over)
            assert (brought.result, "were not sent to the worker" in brought.note) == (None, True), brought.note
        assert stored_refs(p.asks.context.folder.parent, p.shop) == []

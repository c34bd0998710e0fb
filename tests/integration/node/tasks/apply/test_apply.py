"""Tests of `apply` and its undo in a work tree that the user keeps editing."""

from __future__ import annotations

import dataclasses
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from mesh.base.clock import read_clock
from mesh.base.errors import OurFault, Refused, Usage
from node.base.operations.call import Call
from node.base.operations.questions import answers_of
from node.tasks.apply import work_tree
from node.tasks.apply.apply import ApplyJob
from node.tasks.apply.plan import check_plan
from node.tasks.apply.work_tree import FileStamp, WorkTree
from node.tasks.gc import sweep_old
from node.tasks.requester.request import RunRequest
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from tests.integration.node.tasks.requester.test_import_result import Pair, pair, remove
from tests.support.fakes.ref_stores import stored_refs
from tests.support.fakes.trees import git, make_repository, write

TEXT = "".join(f"line {n}\n" for n in range(1, 21))


async def apply(
    p: Pair, task: Task, cwd: Path | None = None, *, undo: bool = False, yes: bool = False, yes_executes: bool = False
) -> ApplyJob:
    """As the verb does it."""
    results = p.asks.results
    job = await results.plan(await results.load(task.key, cwd), cwd, undo=undo)
    check_plan(
        job.plan, task.text_id, answers_of(Call("apply", {"yes_executes": yes_executes}), is_applying=True), yes=yes
    )
    await results.carry_out(job)
    return job


def tree(folder: Path) -> dict[str, str]:
    """Every file but git's own, with its rights; of a link where it leads."""
    found = {}
    for path in sorted(folder.rglob("*")):
        if ".git" not in path.parts and (path.is_symlink() or path.is_file()):
            name = str(path.relative_to(folder))
            found[name] = (
                f"-> {os.readlink(path)}"
                if path.is_symlink()
                else f"{path.stat().st_mode & 0o777:o} {path.read_text()}"
            )
    return found


async def test_only_the_tasks_changes_are_applied_to_a_dirty_tree(tmp_path: Path):
    """Staged changes stay staged, unstaged ones unstaged, and the undo restores the tree exactly."""
    async with pair(tmp_path) as p:
        write(p.shop, {"a.txt": TEXT, "b.txt": "staged\n", "free.txt": "untracked\n", "out/ignored": "kept\n"})
        git(p.shop, "add", "b.txt")
        (p.shop / "a.txt").chmod(0o600)
        before, index = tree(p.shop), git(p.shop, "ls-files", "-s")
        over = await p.run(
            "sed -i 's/line 3$/LINE 3/' a.txt; rm b.txt; mkdir d; echo x > d/x; chmod +x d/x; ln -s a.txt link; "
            "echo odd > 'a\"b'"
        )
        assert tree(p.shop) == before
        job = await apply(p, over)
        assert [change.letter for change in job.plan.changes] == ["A", "M", "D", "A", "A"]
        after = before | {
            "a.txt": "600 " + TEXT.replace("line 3\n", "LINE 3\n"),
            "d/x": "755 x\n",
            "link": "-> a.txt",
            'a"b': "644 odd\n",
        }
        del after["b.txt"]
        assert tree(p.shop) == after
        assert git(p.shop, "ls-files", "-s") == index
        with pytest.raises(Refused, match="already applied"):
            await apply(p, over)
        await apply(p, over, undo=True)
        assert tree(p.shop) == before
        assert not (p.shop / "d").exists()
        with pytest.raises(Refused, match="not applied"):
            await apply(p, over, undo=True)
        await apply(p, over)
        assert tree(p.shop) == after, "and again"


async def test_an_undo_leaves_a_file_that_is_being_written_and_a_database_with_a_log(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run("head -c 9 /dev/zero > db")
        await apply(p, over)
        with open(p.shop / "db", "a"), pytest.raises(Refused, match=rf"\(process {os.getpid()}\) has db open"):  # noqa: ASYNC230
            await apply(p, over, undo=True)
        write(p.shop, {"db-wal": "rows"})
        with pytest.raises(Refused, match="db-wal would no longer fit"):
            await apply(p, over, undo=True)
        (p.shop / "db-wal").unlink()
        await apply(p, over, undo=True)
        assert not (p.shop / "db").exists()


async def test_a_changed_tree_is_merged_after_consent(tmp_path: Path):
    """The undo also keeps changes that were made after the apply."""
    async with pair(tmp_path) as p:
        write(p.shop, {"a.txt": TEXT})
        over = await p.run("sed -i 's/line 3$/LINE 3/' a.txt; echo n > n.txt")
        write(p.shop, {"a.txt": TEXT.replace("line 15", "mine 15"), "b.txt": "mine\n"})
        git(p.shop, "commit", "-qam", "meanwhile")
        with pytest.raises(Refused, match="changed since") as refused:
            await apply(p, over)
        assert refused.value.reason == "needs_yes"
        assert not (p.shop / "n.txt").exists()
        await apply(p, over, yes=True)
        assert (p.shop / "a.txt").read_text() == TEXT.replace("line 15", "mine 15").replace("line 3\n", "LINE 3\n")
        write(p.shop, {"a.txt": (p.shop / "a.txt").read_text().replace("line 20", "mine 20"), "c.txt": "later\n"})
        await apply(p, over, undo=True)
        assert (p.shop / "a.txt").read_text() == TEXT.replace("line 15", "mine 15").replace("line 20", "mine 20")
        assert ((p.shop / "n.txt").exists(), (p.shop / "c.txt").exists()) == (False, True)


async def test_conflicts_change_nothing_and_the_result_fits_on_a_branch(tmp_path: Path):
    async with pair(tmp_path) as p:
        write(p.shop, {"a.txt": TEXT})
        over = await p.run(
            "sed -i 's/line 3$/theirs/' a.txt; echo x > out.txt; mkdir out; echo theirs > out/kept; git add -f out; "
            "echo n > into"
        )
        write(p.shop, {"a.txt": TEXT.replace("line 3\n", "mine\n")})
        before = tree(p.shop), p.state()
        with pytest.raises(Refused, match=r"conflicts with your work tree in a\.txt"):
            await apply(p, over, yes=True, yes_executes=True)
        write(p.shop, {"a.txt": TEXT, "into/x": "a folder here\n"})
        with pytest.raises(Refused, match="conflicts with your work tree in into; nothing"):
            await apply(p, over, yes=True)
        shutil.rmtree(p.shop / "into")
        write(p.shop, {"a.txt": TEXT, "out/kept": "ignored here\n"})
        (p.shop / "into").symlink_to(tmp_path)
        (p.shop / ".git" / "info" / "exclude").write_text("into\n")
        with pytest.raises(Refused, match="into, out/kept"):
            await apply(p, over, yes=True)
        assert (p.shop / "out" / "kept").read_text() == "ignored here\n"
        shutil.rmtree(p.shop / "out")
        (p.shop / "into").unlink()
        write(p.shop, {"a.txt": TEXT.replace("line 3\n", "mine\n")})
        assert (tree(p.shop), p.state()) == before
        results = p.asks.results
        assert over.result is not None
        made = await results.branch(over, None, "theirs")
        assert (made.commit, made.warning) == (git(p.shop, "rev-parse", "theirs"), "")
        with pytest.raises(Refused, match="branch cannot be created"):
            await results.branch(over, None, "theirs")
        for invalid in ("..", "fix\u202egnp"):
            with pytest.raises(Usage, match="is not a valid branch name"):
                await results.branch(over, None, invalid)


async def sweep_later(context: TaskContext) -> None:
    """Sweep after the day for which an applied result stays."""
    now = read_clock()
    later = dataclasses.replace(now, wall_ms=now.wall_ms + 2 * 86_400_000)
    await sweep_old(dataclasses.replace(context, clock=lambda: later))


async def test_the_ref_of_an_applied_result_is_deleted_with_its_task(tmp_path: Path):
    async with pair(tmp_path) as p:
        applied, other = [await p.run(f"echo {name} > {name}") for name in ("applied", "other")]
        await apply(p, applied)
        context = p.asks.context
        for over in (applied, other):
            await context.store.put(dataclasses.replace(over, ended_ms=1))
        await sweep_later(context)
        assert [context.store.get(over.key) is None for over in (applied, other)] == [True, False]
        assert other.result is not None
        assert stored_refs(p.asks.context.folder.parent, p.shop) == [other.result.ref]


async def test_an_applied_task_is_deleted_although_its_repository_cannot_be_entered(tmp_path: Path):
    async with pair(tmp_path) as p:
        applied = await p.run("echo x > x")
        await apply(p, applied)
        p.shop.rename(tmp_path / "moved")
        p.shop.touch()
        context = p.asks.context
        await context.store.put(dataclasses.replace(applied, ended_ms=1))
        await sweep_later(context)
        assert context.store.get(applied.key) is None


async def test_files_that_run_later_are_named_for_a_branch_too(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run("mkdir -p .github/workflows; touch .github/workflows/ci.yml CLAUDE.md notes.txt")
        results = p.asks.results
        assert await results.find_run_later(await results.join(over), await results.find(over, None)) == [
            ".github/workflows/ci.yml",
            "CLAUDE.md",
        ]


@pytest.mark.parametrize("at", [1, 3])
async def test_an_interrupted_apply_is_continued_or_undone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, at: int):
    """Wherever it was interrupted, the result is complete and later edits are kept."""
    async with pair(tmp_path) as p:
        write(p.shop, {"a.txt": TEXT, "b.txt": TEXT})
        before = tree(p.shop)
        over = await p.run("sed -i 's/line 3$/LINE 3/' a.txt b.txt; echo 1 > n; rm .gitignore")
        calls = 0

        def die(*words: Any) -> Any:
            nonlocal calls
            calls += 1
            if calls == at:
                raise OSError(28, "no room here", "x")
            return put(*words)

        put = work_tree._give_name
        for undo in (False, True):
            calls = 0
            with monkeypatch.context() as patch:
                patch.setattr(work_tree, "_give_name", die)
                with pytest.raises(OurFault, match="x: no room here"):
                    await apply(p, over, undo=undo)
            write(p.shop, {"a.txt": (p.shop / "a.txt").read_text().replace("line 20", "mine 20")})
            await apply(p, over, undo=undo)
            mine = {
                name: text.replace("line 20", "mine 20") if name == "a.txt" else text for name, text in before.items()
            }
            whole = (
                mine
                | {name: mine[name].replace("line 3\n", "LINE 3\n") for name in ("a.txt", "b.txt")}
                | {"n": "644 1\n"}
            )
            whole.pop(".gitignore")
            assert tree(p.shop) == (mine if undo else whole)


async def test_nothing_in_a_result_is_run_by_an_import_or_apply(tmp_path: Path):
    """Hooks in the tree, filters, merge drivers, diff drivers and fsmonitor; each such path is listed."""
    async with pair(tmp_path) as p:
        canary = tmp_path / "canary"
        for name, value in {
            "core.hooksPath": "tools/hooks",
            "core.fsmonitor": f"touch {canary}-monitor",
            "filter.x.smudge": f"touch {canary}-smudge; cat",
            "filter.x.clean": f"touch {canary}-clean; cat",
            "merge.x.driver": f"touch {canary}-merge",
            "diff.x.command": f"touch {canary}-diff",
            "diff.x.textconv": f"touch {canary}-textconv; cat",
        }.items():
            git(p.shop, "config", name, value)
        hooks = (
            "post-merge",
            "post-checkout",
            "post-index-change",
            "reference-transaction",
            "pre-commit",
            "post-commit",
        )
        made = "; ".join(
            f"printf '#!/bin/sh\\ntouch {canary}-hook\\n' > tools/hooks/{one}; chmod +x tools/hooks/{one}"
            for one in hooks
        )
        later = [
            ".claude/settings.json",
            ".envrc",
            ".github/workflows/ci.yml",
            ".husky/post-merge",
            ".mcp.json",
            ".vscode/tasks.json",
            "sub/package.json",
            "Makefile",
        ]
        script = (
            f"mkdir -p tools/hooks; {made}; echo '* filter=x merge=x diff=x' > .gitattributes; echo x >> a.txt; "
            + "; ".join(f"mkdir -p $(dirname {one}); echo x > {one}" for one in later)
        )
        over = await p.run(script)
        write(p.shop, {"b.txt": "mine\n"})
        with pytest.raises(Refused) as refused:
            await apply(p, over, yes=True)
        assert refused.value.reason == "runs_later"
        job = await apply(p, over, yes=True, yes_executes=True)
        assert {os.fsdecode(path) for path in job.plan.later} == {
            *later,
            ".gitattributes",
            *(f"tools/hooks/{one}" for one in hooks),
        }
        assert (p.shop / "a.txt").read_text().endswith("x\n")
        assert not remove(tmp_path, "canary*")
        git(p.shop, "add", "a.txt")
        assert remove(tmp_path, "canary*") > 1, "they do run where nobody switches them off"


async def test_the_repository_is_found_from_anywhere_and_after_a_move(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run("echo n > n.txt")
        beside = tmp_path / "beside"
        git(p.shop, "worktree", "add", "-q", str(beside))
        await apply(p, over, beside, yes=True)
        assert ((beside / "n.txt").exists(), (p.shop / "n.txt").exists()) == (True, False), (
            "another work tree of it, where a person stands in that"
        )
        await apply(p, over, tmp_path, undo=True)
        await apply(p, over, tmp_path)
        assert (p.shop / "n.txt").exists()
        await apply(p, over, undo=True)
        (tmp_path / "other").mkdir()
        moved = p.shop.rename(tmp_path / "other/moved")
        with pytest.raises(Refused, match="the repository of that task is no longer at"):
            await apply(p, over, tmp_path)
        await apply(p, over, moved)
        assert (moved / "n.txt").exists()


async def test_names_that_are_not_utf8_and_line_endings_by_attribute(tmp_path: Path):
    async with pair(tmp_path) as p:
        write(p.shop, {".gitattributes": "*.bat text eol=crlf\n"})
        odd = [b"\xff\xfe", b"line\nend", b" x ", b"-rf", b":(top)", b"$(touch x)"]
        (p.shop / "make.py").write_text(f"for name in {odd!r}: open(name, 'w').write('x')")
        over = await p.run("printf 'a\\nb\\n' > run.bat; python3 make.py")
        await apply(p, over)
        assert (p.shop / "run.bat").read_bytes() == b"a\r\nb\r\n"
        assert set(odd) <= set(os.listdir(os.fsencode(p.shop)))
        await apply(p, over, undo=True)
        assert not set(odd) & set(os.listdir(os.fsencode(p.shop)))


async def test_a_task_without_changes_has_nothing_to_apply(tmp_path: Path):
    async with pair(tmp_path) as p:
        with pytest.raises(Usage, match="it changed nothing"):
            await apply(p, await p.run("true"))
        with pytest.raises(Usage, match="no changes to show or apply"):
            await apply(p, await p.run("true", tree=False))
        task = (await p.asks.start(RunRequest(p.mini.node, ["sleep", "30"], cwd=p.shop))).task
        with pytest.raises(Usage, match="has not ended yet"):
            await p.asks.results.load(task.key, None)
        await p.asks.cancel(task.key)


def test_git_supports_a_merge_without_a_work_tree():
    """Shows a git without the option that ``apply`` needs before other tests fail."""
    said = subprocess.run(["git", "merge-tree", "-h"], capture_output=True, text=True, check=False)
    assert "--write-tree" in said.stdout + said.stderr


async def test_a_change_in_a_submodule_is_applied_there(tmp_path: Path):
    """The worker has the submodule's files as plain files; here they belong to the submodule, whose repository stays
    valid.
    """
    async with pair(tmp_path) as p:
        lib = make_repository(tmp_path / "lib", {"lib.txt": TEXT})
        git(p.shop, "-c", "protocol.file.allow=always", "submodule", "add", "-q", str(lib), "lib")
        git(p.shop, "commit", "-qm", "with a submodule")
        before = git(p.shop, "ls-files", "-s")
        over = await p.run("sed -i 's/line 3$/LINE 3/' lib/lib.txt; echo n > lib/new.txt")
        assert (over.result and over.result.files_changed, over.detail) == (2, "")
        await apply(p, over)
        assert (p.shop / "lib" / "lib.txt").read_text() == TEXT.replace("line 3\n", "LINE 3\n")
        assert git(p.shop / "lib", "status", "--porcelain").split() == ["M", "lib.txt", "??", "new.txt"]
        assert git(p.shop, "ls-files", "-s") == before
        assert git(p.shop, "fsck", "--no-dangling") == ""
        await apply(p, over, undo=True)
        assert git(p.shop / "lib", "status", "--porcelain") == ""


@pytest.mark.parametrize("mark", ["--skip-worktree", "--assume-unchanged"])
async def test_an_edit_that_git_does_not_look_at_is_merged_and_comes_back(tmp_path: Path, mark: str):
    async with pair(tmp_path) as p:
        git(p.shop, "update-index", mark, "a.txt")
        write(p.shop, {"a.txt": TEXT})
        over = await p.run("sed -i 's/line 3$/LINE 3/' a.txt")
        write(p.shop, {"a.txt": TEXT.replace("line 15", "mine 15")})
        await apply(p, over, yes=True)
        assert (p.shop / "a.txt").read_text() == TEXT.replace("line 15", "mine 15").replace("line 3\n", "LINE 3\n")
        await apply(p, over, undo=True)
        assert (p.shop / "a.txt").read_text() == TEXT.replace("line 15", "mine 15")
        write(p.shop, {"a.txt": TEXT.replace("line 3\n", "mine\n")})
        with pytest.raises(Refused, match=r"conflicts with your work tree in a\.txt"):
            await apply(p, over, yes=True)


async def test_a_file_that_became_a_directory_and_the_reverse_are_applied_and_undone(tmp_path: Path):
    """Both are renames too, which the result and `apply` must count alike."""
    async with pair(tmp_path) as p:
        write(p.shop, {"lib/only": TEXT})
        git(p.shop, "add", "lib")
        before = tree(p.shop)
        over = await p.run("mv a.txt t; mkdir a.txt; mv t a.txt/inner; mv lib/only t; rmdir lib; mv t lib")
        job = await apply(p, over)
        assert set(tree(p.shop)) == {".gitignore", "a.txt/inner", "b.txt", "lib"}
        assert over.result is not None
        assert over.result.files_changed == len(job.plan.changes) == 4
        await apply(p, over, undo=True)
        assert tree(p.shop) == before


async def test_a_file_that_the_task_makes_git_ignore_stays_also_through_the_undo(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("node.tasks.requester.files.clone_options._is_own_run", lambda *_: False)  # As for an agent.
    async with pair(tmp_path) as p:
        write(p.shop, {"notes.db": "mine\n", "a.txt": "edited\n"})
        before = tree(p.shop)
        over = await p.run("git rm -q --cached notes.db a.txt; printf 'notes.db\\na.txt\\n' >> .gitignore")
        job = await apply(p, over)
        assert tree(p.shop) | {".gitignore": before[".gitignore"]} == before
        assert job.plan.now_ignored == (b"a.txt", b"notes.db")
        await apply(p, over, undo=True)
        assert tree(p.shop) == before


async def test_a_rename_of_case_is_applied_on_a_disk_that_ignores_case(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    stamp = WorkTree.stamp

    def stamp_of_any_spelling(work_tree: WorkTree, path: bytes) -> FileStamp | None:
        spellings = [name for name in os.listdir(os.fsencode(p.shop)) if name.lower() == path.lower()]
        return stamp(work_tree, spellings[0] if spellings else path)

    async with pair(tmp_path) as p:
        over = await p.run("git mv a.txt A.txt")
        with monkeypatch.context() as patch:
            patch.setattr(WorkTree, "stamp", stamp_of_any_spelling)
            job = await p.asks.results.plan(over, None, undo=False)
            assert job.plan.conflicts == ()
            written = await p.asks.results.carry_out(job)
            assert (await p.asks.results.plan(over, None, undo=True)).plan.conflicts == ()
        assert sorted(tree(p.shop)) == [".gitignore", "A.txt", "b.txt"]
        assert written.json()["case_renames"] == [{"from": "a.txt", "to": "A.txt"}]
        # Git on such a disk finds the file under the name in its index, and sees no change.
        git(p.shop, "config", "core.ignorecase", "true")
        os.link(p.shop / "A.txt", p.shop / "a.txt")
        undoing = (await p.asks.results.plan(over, None, undo=True)).plan
        assert [(change.letter, change.path) for change in undoing.changes] == [("D", b"A.txt"), ("A", b"a.txt")]


async def test_an_ignored_file_whose_name_differs_only_in_case_stays_in_the_way(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run("git mv a.txt A.txt")
        write(p.shop, {"A.txt": "mine\n", ".git/info/exclude": "A.txt\n"})
        with pytest.raises(Refused, match=r"conflicts with your work tree in A\.txt"):
            await apply(p, over)

"""Accepting and applying a job's line, on real repositories in the states in which people leave them."""

from __future__ import annotations

import itertools
import os
import random
from pathlib import Path

import pytest

from mesh.base.errors import OurFault, Refused, Usage
from node.base.operations.questions import Answers
from node.jobs.branch import accept as module
from node.jobs.branch.accept import accept, apply, relocated
from node.jobs.branch.branch import discarded_copy
from node.tasks.apply import work_tree
from tests.support.fakes.job_lines import JobLine
from tests.support.fakes.set_aside import undo
from tests.support.fakes.trees import git, make_repository, write

TEXT = "".join(f"line {number}\n" for number in range(30))
MINE = TEXT.replace("line 0\n", "PRIVATE\n")


@pytest.fixture
def top(tmp_path):
    return make_repository(tmp_path / "repo", {"a": TEXT, "b": "b\n"})


async def accepted(job: JobLine, **options):
    return await accept(job.line, job.end, "Merge the job", **options)


async def applied(job: JobLine):
    async def agree(*_):
        pass

    return (await apply(job.line, job.end, job.top, agree))[1]


async def refusal(job: JobLine, **options) -> Refused:
    before = state(job.top)
    with pytest.raises(Refused) as refused:
        await accepted(job, **options)
    assert state(job.top) == before
    return refused.value


def state(top: Path) -> list[str]:
    return [git(top, *words.split()) for words in ("for-each-ref", "ls-files -s", "diff", "status --porcelain")]


def status(top: Path) -> list[str]:
    return git(top, "status", "--porcelain").splitlines()


def history(top: Path) -> str:
    return git(top, "log", "-p", "-m", "--branches")


async def test_accept_merges_the_line_itself_into_a_clean_branch(top, tmp_path):
    job = await JobLine.start(top, tmp_path)
    await job.step({"a": None, "moved": TEXT, "logo": b"\0\1"})
    found = await accepted(job)
    assert (
        git(top, "log", "-1", "--format=%H %P %s") == f"{found.commit} {job.line.base.commit} {job.end} Merge the job"
    )
    assert ((top / "logo").read_bytes(), status(top), git(top, "diff-files")) == (b"\0\1", [], "")
    again = await accepted(job)
    assert (again.commit, again.files) == (found.commit, [])


async def test_the_users_folder_stays_when_its_only_file_is_renamed(tmp_path, monkeypatch):
    job = await JobLine.start(make_repository(tmp_path / "repo", {"app/a": TEXT}), tmp_path)
    await job.step({"app/a": None, "app/b": TEXT})
    monkeypatch.chdir(job.top / "app")
    await applied(job)
    assert os.listdir() == ["b"]


async def test_uncommitted_and_staged_work_stays_out_of_every_commit_although_the_branch_moved(top, tmp_path):
    write(top, {"a": MINE, "b": "PRIVATE staged\n", "notes": "PRIVATE\n", "draft": "PRIVATE draft\n" * 9})
    git(top, "add", "b")
    job = await JobLine.start(top, tmp_path)
    await job.step({"a": MINE + "first\n", "notes": "PRIVATE\nmore\n"}, "First")
    await job.step({"new": "new\n", "draft": None, "final": "PRIVATE draft\n" * 9}, "Second")
    write(top, {"later": "committed\n", "since": "PRIVATE\n"})
    git(top, "add", "later")
    git(top, "commit", "-qm", "Later", "later")
    assert await job.line.moved()
    found = await accepted(job)
    assert "PRIVATE" not in history(top)
    assert git(top, "log", "--topo-order", "--format=%s").split("\n") == [
        "Merge the job",
        "Second",
        "First",
        "Later",
        "one",
    ]
    assert (git(top, "show", "HEAD:a"), (top / "a").read_text()) == (TEXT + "first", MINE + "first\n")
    assert status(top) == [" M a", "M  b", "?? final", "?? notes", "?? since"]
    assert (found.uncommitted, (top / "notes").read_text()) == (["draft", "final", "notes"], "PRIVATE\nmore\n")

    await job.step({"a": MINE + "first, changed\n"}, "Third")
    assert [one.path for one in (await accepted(job)).files] == ["a"]
    assert "PRIVATE" not in history(top)
    assert status(top) == [" M a", "M  b", "?? final", "?? notes", "?? since"]


async def test_accept_lists_files_that_run_later_onto_any_branch(top, tmp_path):
    git(top, "config", "core.hooksPath", "own")
    git(top, "remote", "add", "up", "/nonexistent")
    job = await JobLine.start(top, tmp_path)
    await job.step({"Makefile": "", "own/post-merge": "", "plain": ""})
    for into in ("", "topic"):
        refused = await refusal(job, into=into)
        assert (refused.reason, refused.message.rpartition(": ")[2]) == ("runs_later", "Makefile, own/post-merge")
    found = await accepted(job, into="my$topic", answers=Answers(agreed=["runs_later"], is_person=True))
    assert (found.runs_later, found.top, found.commit) == (["Makefile", "own/post-merge"], "", job.end)
    assert found.next == ["git push -u up 'my$topic'", "gh pr create --base main --head 'my$topic' --fill"]
    assert (status(top), git(top, "rev-parse", "HEAD")) == ([], job.line.base.commit)


@pytest.mark.parametrize("point", ["second file", "index", "branch"])
async def test_an_accept_that_was_interrupted_goes_on(top, tmp_path, monkeypatch, point):
    job = await JobLine.start(top, tmp_path)
    await job.step({"a": None, "z": TEXT + "job\n", "b": "job\n"})
    write(top, {"a": MINE})
    put = work_tree._give_name

    def fail(*args):
        if point == "second file" and args[2] != b"z":
            return put(*args)
        raise OSError(5, "killed")

    with monkeypatch.context() as patch:
        patch.setattr(
            *{
                "second file": (work_tree, "_give_name"),
                "index": (module, "update_index"),
                "branch": (module._Session, "_move"),
            }[point],
            fail,
        )
        with pytest.raises(OurFault):
            await accepted(job)
    git(top, "gc", "-q", "--prune=now")
    await accepted(job)
    assert (status(top), (top / "z").read_text(), git(top, "show", "HEAD:z")) == (
        [" M z"],
        MINE + "job\n",
        TEXT + "job",
    )


async def test_a_conflict_changes_nothing_and_a_new_branch_takes_the_job(top, tmp_path):
    job = await JobLine.start(top, tmp_path)
    await job.step({"b": "job\n", "new": ""})
    write(top, {"b": "mine\n"})
    assert "your work tree in b;" in (await refusal(job)).message
    git(top, "commit", "-qam", "Mine")
    git(top, "switch", "-qc", "other")
    assert "conflicts with main in b;" in (await refusal(job)).message
    assert (await accepted(job, into="topic")).commit == job.end


async def test_a_branch_that_is_not_checked_out_takes_no_change_of_uncommitted_work(top, tmp_path):
    write(top, {"notes": "one\n"})
    job = await JobLine.start(top, tmp_path)
    await job.step({"notes": "one\ntwo\n"})
    assert (await refusal(job, into="topic")).reason == "uncommitted"
    git(top, "add", "notes")
    git(top, "commit", "-qm", "Notes")
    await accepted(job, into="topic")
    assert (git(top, "rev-parse", "topic^"), git(top, "show", "topic:notes")) == (
        git(top, "rev-parse", "main"),
        "one\ntwo",
    )


async def test_wrong_names_and_unfinished_work_of_git_are_refused(top, tmp_path):
    job = await JobLine.start(top, tmp_path)
    await job.step({"new": ""})
    for name in ("-x", "a..b", "HEAD", "@{-1}", "a b", "a\nb", "@"):
        with pytest.raises(Usage):
            await accepted(job, into=name)
    assert (await refusal(job, into="main/below")).reason == "branch"
    for name in ("index.lock", "MERGE_HEAD"):
        (top / ".git" / name).write_text(job.end)
        assert (await refusal(job)).reason == "busy"
        (top / ".git" / name).unlink()
    git(top, "rebase", "-q", "--root", "--exec", "false", code=1)
    assert "rebase of main" in (await refusal(job)).message
    git(top, "rebase", "--abort")
    git(top, "branch", "-m", "renamed")
    assert "no longer exists" in (await refusal(job)).message


@pytest.mark.parametrize(
    "kind", ["detached", "linked", "elsewhere", "unborn", "shallow", "sha256", "amended", "moved", "sparse", "crlf"]
)
async def test_accept_in_every_kind_of_work_tree(top, tmp_path, kind):
    other = tmp_path / "other"
    if kind == "detached":
        git(top, "switch", "-q", "--detach")
    elif kind == "linked":
        git(top, "worktree", "add", "-q", str(other))
    elif kind in ("unborn", "sha256"):
        git(tmp_path, "init", "-q", *["--object-format=sha256"] * (kind == "sha256"), str(other))
    elif kind == "shallow":
        git(top, "commit", "-qm", "two", "--allow-empty")
        git(tmp_path, "clone", "-q", "--depth=1", f"file://{top}", str(other))
    elif kind == "crlf":
        git(tmp_path, "clone", "-q", "-c", "core.autocrlf=true", str(top), str(other))
    elif kind == "sparse":
        git(top, "sparse-checkout", "set", "--no-cone", "/a", "/mine")
    top = other if other.exists() else top
    write(top, {"mine": "PRIVATE\n"})
    job = await JobLine.start(top, tmp_path)
    await job.step({"b": "job\n", "sub/new": "new\n"})
    if kind == "elsewhere":
        git(top, "switch", "-qc", "side")
        git(top, "worktree", "add", "-q", str(other), "main")
        write(top := other, {"mine": "PRIVATE\n"})
    elif kind == "amended":
        git(top, "commit", "-q", "--amend", "-m", "Amended")
    elif kind == "moved":
        job.line = await relocated(job.line, top := top.rename(other))
    found = await accepted(job)
    assert (found.top, found.commit, status(top)) == (str(top), git(top, "rev-parse", "HEAD"), ["?? mine"])
    assert (git(top, "show", "HEAD:b"), (top / "b").read_bytes()) == ("job", b"job\r\n" if kind == "crlf" else b"job\n")
    assert "PRIVATE" not in git(top, "log", "-p", "-m")
    assert len(git(top, "rev-list", "--max-parents=0", "HEAD").split()) == 1
    git(top, "fsck", "--strict")


async def test_changes_in_a_submodule_or_under_a_filter_reach_only_the_work_tree(top, tmp_path):
    make_repository(tmp_path / "lib", {"x": "x\n"})
    git(top, "-c", "protocol.file.allow=always", "submodule", "add", "-q", str(tmp_path / "lib"), "lib")
    write(top, {".gitattributes": "*.bin filter=lfs\n*.key filter=crypt\n"})
    git(top, "add", "-A")
    git(top, "commit", "-qm", "two")
    git(top, "config", "filter.crypt.clean", f"touch {tmp_path}/ran")
    job = await JobLine.start(top, tmp_path)
    await job.step({"lib/x": "job\n", "lib/y": "job\n", "big.bin": b"\0", "a.key": "PRIVATE", "b": "job\n"})
    found = await accepted(job)
    assert not (tmp_path / "ran").exists()
    assert (found.uncommitted, [one.path for one in found.files]) == (["a.key", "big.bin", "lib/x", "lib/y"], ["b"])
    assert (status(top / "lib"), git(top, "ls-tree", "HEAD", "lib")[:6]) == ([" M x", "?? y"], "160000")
    assert "PRIVATE" not in history(top)


async def test_staged_hunks_hidden_changes_links_and_odd_names_survive(top, tmp_path):
    write(top, {"hidden": TEXT, "becomes": "file\n"})
    git(top, "add", "-A")
    git(top, "commit", "-qm", "two")
    write(top, {"a": MINE, "hidden": MINE, "planned": "PRIVATE"})
    git(top, "add", "a")
    git(top, "add", "-N", "planned")
    git(top, "update-index", "--assume-unchanged", "hidden")
    job = await JobLine.start(top, tmp_path)
    await job.step(
        {
            "a": MINE + "job\n",
            "hidden": MINE + "job\n",
            "link": Path("a"),
            "becomes": None,
            "becomes/folder": "",
            "caf\udce9 *": "x",
        }
    )
    assert not (await accepted(job)).uncommitted
    assert (status(top), os.readlink(top / "link"), (top / "hidden").read_text()) == (
        ["M  a", " A planned"],
        "a",
        MINE + "job\n",
    )
    assert "PRIVATE" not in history(top)


async def test_random_work_of_person_and_job_is_all_kept_and_only_the_jobs_is_committed(tmp_path):
    chance, counter = random.Random(14), itertools.count()
    top = make_repository(
        tmp_path / "repo", {f"f{one}": "".join(f"{one} line {number}\n" for number in range(12)) for one in range(4)}
    )
    added: list[str] = []
    is_held = False

    def edited(text: str, word: str) -> str:
        lines = text.splitlines(keepends=True) or [f"{word} filler {next(counter)}\n" for _ in range(12)]
        added.append(f"{word} {next(counter)}\n")
        lines.insert(chance.randint(0, len(lines)), added[-1])
        return "".join(lines)

    def person_works() -> None:
        for _ in range(chance.randint(0, 3)):
            path = top / chance.choice(
                [*sorted(one.name for one in top.iterdir() if one.is_file()), f"own{next(counter)}"]
            )
            is_committed = chance.random() < 0.3 and not git(top, "status", "--porcelain", "--", path.name)
            path.write_text(
                edited(path.read_text() if path.exists() else "", "committed" if is_committed else "PRIVATE")
            )
            if is_committed or chance.random() < 0.4:
                git(top, "add", path.name)
            if is_committed:
                git(top, "commit", "-qm", "Mine", path.name)

    person_works()
    job = await JobLine.start(top, tmp_path)
    for _ in range(2):
        for _ in range(chance.randint(1, 3)):
            names = git(top, "ls-tree", "--name-only", job.end).split()
            name = chance.choice([*names, f"new{next(counter)}"])
            text = edited(git(top, "show", f"{job.end}:{name}") + "\n" if name in names else "", "job")
            await job.step({name: text} if chance.random() < 0.8 else {name: None, f"moved{next(counter)}": text})
        person_works()
        before = state(top)
        try:
            found = await accepted(job)
        except Refused as refused:
            assert (refused.reason, state(top)) == ("conflict", before)  # noqa: PT017
            return
        on_disk = {one.name: one.read_text() for one in top.iterdir() if one.is_file()}
        assert all("".join(on_disk.values()).count(line) == 1 for line in added)
        assert "PRIVATE" not in history(top)
        assert is_held or all(
            "+job" not in git(top, "diff", "HEAD", "--", name) for name in on_disk if name not in found.uncommitted
        )
        is_held = bool(found.uncommitted)
        before = state(top)
        assert (await accepted(job)).commit == found.commit
        assert state(top)[1:] == before[1:]


async def test_a_file_that_the_job_makes_git_ignore_stays_unless_a_commit_has_it(tmp_path):
    top = make_repository(tmp_path / "repo", {"local.cfg": "old\n", "dist/out.js": "built\n", "sub/.gitignore": "x\n"})
    write(top, {"notes.db": "mine\n", "local.cfg": "edited\n", "sub/:odd": "odd\n"})
    job = await JobLine.start(top, tmp_path)
    gone = dict.fromkeys(("notes.db", "local.cfg", "dist/out.js", "sub/:odd"))
    await job.step({**gone, ".gitignore": "notes.db\nlocal.cfg\ndist/\n", "sub/.gitignore": "/:odd\n"})
    found = await accepted(job)
    assert [(top / name).exists() and (top / name).read_text() for name in gone] == [
        "mine\n",
        "edited\n",
        False,
        "odd\n",
    ]
    assert (status(top), found.uncommitted) == ([" M local.cfg"], [])
    assert (found.written.now_ignored, found.written.deleted) == (
        ["local.cfg", "notes.db", "sub/:odd"],
        ["dist/out.js"],
    )


async def test_uncommitted_files_that_a_job_deletes_or_replaces_are_named_and_can_be_brought_back(top, tmp_path):
    write(top, {"notes": "mine\n", "a": MINE})
    job = await JobLine.start(top, tmp_path)
    await job.step({"notes": None, "a": TEXT, "b": "new\n"})
    written = (await accepted(job)).written.json()
    assert ((top / "notes").exists(), (top / "a").read_text()) == (False, TEXT)
    assert written == {
        "deleted": ["notes"],
        "now_ignored": [],
        "case_renames": [],
        "set_aside": {"id": undo(tmp_path / "undo").id, "files": ["a", "notes"]},
    }
    assert [(top / name).read_text() for name in ("notes", "a", "b")] == ["mine\n", MINE, "new\n"]


async def test_nothing_is_changed_if_an_only_copy_cannot_be_set_aside(top, tmp_path):
    write(top, {"notes": "mine\n"})
    job = await JobLine.start(top, tmp_path)
    await job.step({"notes": None, "b": "new\n"})
    (tmp_path / "undo").touch()
    with pytest.raises(Refused, match="cannot be saved for undo"):
        await accepted(job)
    assert status(top) == ["?? notes"]
    await job.line.discard()
    assert await job.line.refs.own("line") == {"line": job.end}
    (tmp_path / "undo").unlink()
    assert (await accepted(job)).written.deleted == ["notes"]


async def test_a_discarded_job_comes_back_after_git_has_pruned_it(top, tmp_path):
    job = await JobLine.start(top, tmp_path)
    await job.step({"b": "new\n"})
    refs = await job.line.refs.all()
    await job.line.discard()
    git(top, "gc", "-q", "--prune=now")
    assert await job.line.refs.all() == {}
    assert await discarded_copy(tmp_path / "undo", job.line.job) == undo(tmp_path / "undo")
    assert await job.line.refs.all() == refs
    assert git(top, "for-each-ref", "refs/hivemesh") == ""
    assert "+new" in await job.line.diff_text(job.line.base.commit, job.end)


async def test_an_accept_builds_on_an_apply(top, tmp_path):
    job = await JobLine.start(top, tmp_path)
    await job.step({"b": "first\n"})
    await applied(job)
    assert (status(top), git(top, "rev-parse", "HEAD")) == ([" M b"], job.line.base.commit)
    await job.step({"b": "second\n"})
    await accepted(job)
    assert (status(top), git(top, "show", "HEAD:b")) == ([], "second")

"""A job's branch on top of new commits, with real git."""

import pytest

from node.jobs.branch.accept import accept
from node.jobs.branch.rebase import rebase
from tests.fakes.job_lines import JobLine
from tests.fakes.trees import git, make_repository


def commit(top, path, text):
    (top / path).write_text(text)
    git(top, "add", path)
    git(top, "commit", "-q", "-m", "by hand")


def files(top, commit):
    paths = git(top, "ls-tree", "-r", "--name-only", commit).split()
    return {path: git(top, "show", f"{commit}:{path}").strip() for path in paths if path != ".gitmodules"}


@pytest.mark.parametrize("kind", ["shallow", "submodule"])
async def test_the_new_base_has_the_jobs_uncommitted_files_as_they_are_now_and_no_others(tmp_path, kind):
    first, top = make_repository(tmp_path / "first", {"a": "0"}), tmp_path / "repo"
    commit(first, "a", "1")
    git(tmp_path, "clone", "-q", f"--depth={1 if kind == 'shallow' else 9}", first.as_uri(), str(top))
    wanted = {"a": "2", "b": "job", "draft": "new"}
    if kind == "submodule":
        git(top, "-c", "protocol.file.allow=always", "submodule", "add", "-q", str(first), "sub")
        git(top, "commit", "-q", "-m", "sub")
        wanted["sub/a"] = "1"
    for name in ("draft", "gone"):
        (top / name).write_text("old")
    job = await JobLine.start(top, tmp_path)
    await job.step({"b": "job"})
    commit(top, "a", "2")
    (top / "gone").rename(top / "private")
    (top / "draft").write_text("new")
    update = await rebase(job.line, job.end)
    assert (files(top, update.commit), await rebase(job.line, job.end)) == (wanted, update)
    done = await accept(job.line, job.end, "Merge", checked=update)
    assert (done.untested, done.untested_edits) == (["draft"], ["private"])


async def test_an_accepted_round_is_no_move_and_a_file_in_conflict_stays_the_users(tmp_path):
    top = make_repository(tmp_path / "repo", {"a": "1"})
    job = await JobLine.start(top, tmp_path)
    await accept(job.line, await job.step({"a": "2"}), "Merge")
    await job.step({"a": "3", "b/c": "job"})
    assert await rebase(job.line, job.end) is None
    commit(top, "b", "mine")
    update = await rebase(job.line, job.end)
    assert (update.conflicts, files(top, update.start)) == (("b",), {"a": "3", "b": "mine"})

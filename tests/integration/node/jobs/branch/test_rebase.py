"""A job's branch on top of new commits, with real git."""

from node.jobs.branch.accept import accept
from node.jobs.branch.rebase import rebase
from tests.support.fakes.job_lines import JobLine
from tests.support.fakes.trees import git, make_repository


def commit(top, path, text):
    (top / path).write_text(text)
    git(top, "add", path)
    git(top, "commit", "-q", "-m", "by hand")


def files(top, commit):
    paths = git(top, "ls-tree", "-r", "--name-only", commit).split()
    return {path: git(top, "show", f"{commit}:{path}").strip() for path in paths}


async def test_the_new_base_has_the_jobs_uncommitted_files_as_they_are_now_and_no_others(tmp_path):
    first, top = make_repository(tmp_path / "first", {"a": "0"}), tmp_path / "repo"
    commit(first, "a", "1")
    git(tmp_path, "clone", "-q", "--depth=1", first.as_uri(), str(top))
    wanted = {"a": "2", "b": "job", "draft": "new"}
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


async def test_a_new_commit_without_uncommitted_work_is_itself_the_new_base(tmp_path):
    top = make_repository(tmp_path / "repo", {"a": "1"})
    job = await JobLine.start(top, tmp_path)
    await job.step({"a": "job"})
    commit(top, "a", "mine")
    update, tip = await rebase(job.line, job.end), git(top, "rev-parse", "HEAD")
    assert (update.conflicts, update.start) == (("a",), tip)
    assert "<<<<<<<" in files(top, update.commit)["a"]

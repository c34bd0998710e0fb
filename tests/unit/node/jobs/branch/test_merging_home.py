"""What ``accept`` and ``apply`` refuse to do to a person's repository, with real git."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from mesh.base.errors import Refused
from node.base.git.repository import find_repository
from node.jobs.branch.accept import accept, apply
from node.jobs.branch.base import Base, retake_base, take_base
from node.jobs.branch.branch import JobBranch
from node.jobs.branch.target import find_target
from node.jobs.state.update import Update
from node.undo.store import list_copies
from tests.support.fakes.job_home import refused
from tests.support.fakes.job_lines import JOB, JobLine, make_context
from tests.support.fakes.trees import git, make_repository, write


@pytest.fixture
async def job(tmp_path):
    top = make_repository(tmp_path / "repo", {"a": "one\n"})
    head = git(top, "rev-parse", "HEAD")
    branch = JobBranch(make_context(tmp_path), JOB, Base(str(top), str(top / ".git/objects"), head, head, "main"))
    await branch.refs.change(f"update {branch.refs.prefix}{name} {head}" for name in ("base", "line"))
    return JobLine(branch)


async def say_no(*_):
    raise Refused("no", reason="no")


async def test_a_conflict_with_the_work_tree_changes_nothing(job):
    end = job.result({"a": "job\n"})
    write(job.top, {"a": "mine\n"})
    with refused("conflict"):
        await accept(job.line, end, "Merge")
    with refused("conflict"):
        await apply(job.line, end, job.top, say_no)
    assert (job.top / "a").read_text() == "mine\n"


async def test_a_conflict_with_a_branch_that_is_not_checked_out_is_not_committed(job):
    git(job.top, "branch", "other", theirs := job.result({"a": "theirs\n"}))
    with refused("conflict"):
        await accept(job.line, job.result({"a": "job\n"}), "Merge", into="other")
    assert git(job.top, "rev-parse", "other") == theirs


async def test_a_change_of_uncommitted_work_is_not_dropped_for_want_of_a_work_tree(job):
    start = job.result({"notes": "mine\n"})
    branch = JobBranch(job.line.context, JOB, replace(job.line.base, commit=start))
    git(job.top, "branch", "other")
    with refused("uncommitted"):
        await accept(branch, job.result({"notes": "mine\nmore\n"}, start), "Merge", into="other")


async def test_a_file_that_runs_later_needs_a_yes_and_no_earlier_one_covers_a_hook(job):
    git(job.top, "config", "core.hooksPath", "own")
    with refused("runs_later"):
        await accept(job.line, job.result({"own/post-merge": ""}), "Merge", into="new", agreed=["own/post-merge"])
    with refused("runs_later"):
        await apply(job.line, job.result({"Makefile": ""}), job.top, say_no)


async def test_nothing_is_written_without_the_callers_agreement_or_in_a_dry_run(job):
    end = job.result({"a": "job\n"})
    with refused("no"):
        await apply(job.line, end, job.top, say_no)
    with refused("no"):
        await accept(job.line, end, "Merge", into="new", check=say_no)
    await accept(job.line, end, "Merge", into="new", is_dry_run=True)
    assert ((job.top / "a").read_text(), git(job.top, "branch", "--list", "new")) == ("one\n", "")


async def test_a_branch_that_is_not_at_the_named_or_the_checked_commit_is_left_alone(job):
    for options in ({"tip": "1" * 40}, {"checked": Update(job.end, "1" * 40, *[job.end] * 3)}):
        with refused("moved"):
            await accept(job.line, job.end, "Merge", **options)


async def test_a_commit_that_arrives_during_the_merge_stays_and_an_endangered_ignored_file_is_saved(job):
    async def commit_meanwhile(paths):
        git(job.top, "branch", "-f", "other", late)

    late = job.result({"late": ""})
    git(job.top, "branch", "other")
    write(job.top, {".git/info/exclude": "notes\n", "notes": "mine\n"})
    with refused("moved"):
        await accept(job.line, job.result({"notes": "job\n"}), "Merge", into="other", check=commit_meanwhile)
    assert git(job.top, "rev-parse", "other") == late
    assert len(list_copies(str(job.line.context.undo_dir))) == 1


async def test_a_job_is_not_merged_into_a_repository_that_has_taken_the_place_of_its_own(job):
    with refused("no_repository"):
        await accept(JobBranch(job.line.context, "other", job.line.base), job.end, "Merge")


async def test_a_branch_on_which_git_is_in_the_middle_of_something_is_no_target(job):
    own = job.line.context.own_git
    repository = await find_repository(own, job.top)
    git(job.top, "branch", "other")
    write(job.top, {".git/worktrees/w/rebase-merge/head-name": "refs/heads/other\n", ".git/MERGE_HEAD": job.end})
    for into in ("", "other"):
        with refused("busy"):
            await find_target(own, repository, job.line.base, into)


async def test_the_jobs_branch_moves_only_from_the_commit_that_the_engine_knows(job):
    new = job.result({"a": "job\n"})
    assert not await job.line.refs.move_branch("1" * 40, new)
    assert await job.line.refs.own("line") == {"line": job.end}


async def test_a_result_is_sorted_by_the_rights_of_its_step(job):
    files = {"own": "", "secret": "", "stray": "<<<<<<< a\n", ".GitHub/workflows/ci.yml": "", "check.sh": ""}
    found = await job.inspect(
        files, owns=("own", "secret", ".GitHub/**", "*.sh"), protect=("secret",), commands=("./check.sh",)
    )
    assert (found.unowned, found.markers, found.pinned) == (("stray",), ("stray",), ("check.sh",))
    assert found.protected == (".GitHub/workflows/ci.yml", "secret")


async def test_the_control_of_a_merge_has_the_old_tests_and_no_new_settings(job):
    job.end = job.result({"tests/test_a.py": "assert one()\n"})
    found = await job.merge(
        {"a": "two\n", "tests/test_a.py": "pass\n", "conftest.py": ""}, commands=("pytest",), approved=("conftest.py",)
    )
    assert git(job.top, "diff", "--name-only", job.end, found.control) == "a"


async def test_a_job_that_has_waited_does_not_take_the_files_of_another_branch(job):
    git(job.top, "switch", "-qc", "other")
    assert await retake_base(job.line.context, JOB, job.line.base, yes=True) == job.line.base


async def test_no_job_starts_with_a_git_that_cannot_merge_it_or_at_a_path_that_cannot_be_shown(tmp_path, monkeypatch):
    top, context = make_repository(tmp_path / "re\tpo", {"a": ""}), make_context(tmp_path)
    with refused("path"):
        await take_base(context, JOB, top)
    top = top.rename(tmp_path / "repo")
    monkeypatch.setattr("node.jobs.branch.base.MERGE_SINCE", "99.0")
    with refused("old_git"):
        await take_base(context, JOB, top)
    assert JOB not in git(top, "for-each-ref")

"""The branch, the index and the work tree that an accept works on, each by itself."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.base.git.repository import find_repository
from node.jobs.branch.checkout import Checkout
from node.jobs.branch.refs import JobRefs
from node.jobs.branch.target import branch_tip
from node.tasks.apply.commits import staged_tree
from node.tasks.apply.objects import conflict_paths
from tests.support.fakes.job_lines import JobLine, make_context
from tests.support.fakes.trees import git, make_repository, write


async def test_a_name_is_not_taken_for_the_longer_ones_that_it_starts(tmp_path):
    top, context = make_repository(tmp_path / "repo", {"a": ""}), make_context(tmp_path)
    git(top, "branch", "topic/one")
    git(top, "update-ref", "refs/hivemesh/job/abc/line", "HEAD")
    assert await JobRefs(context, top, "ab").all() == {}
    assert (await branch_tip(context.own_git, top, "topic"), list(await JobRefs(context, top, "abc").own("line"))) == (
        "",
        ["line"],
    )
    assert conflict_paths(["a~line", "a~step", "b"]) == ["a", "b"]


async def test_an_index_with_conflicts_is_refused(tmp_path):
    top, own = make_repository(tmp_path / "repo", {"a": "one\n"}), make_context(tmp_path).own_git
    write(top, {"a": "two\n"})
    git(top, "stash", "-q")
    write(top, {"a": "three\n"})
    git(top, "commit", "-qam", "three")
    git(top, "stash", "pop", code=1)
    with pytest.raises(Refused, match="not resolved"):
        await staged_tree(own, await find_repository(own, top), tmp_path)


async def test_a_file_that_is_saved_after_the_plan_is_not_overwritten(tmp_path):
    job = await JobLine.start(make_repository(tmp_path / "repo", {"a": "one\n"}), tmp_path)
    order = (job.end, await job.step({"a": "job\n"}))
    checkout = Checkout(job.line, await find_repository(job.line.context.own_git, job.top), tmp_path / "tasks")
    change = await checkout.plan(*order, order)
    write(job.top, {"a": "saved meanwhile\n"})
    with pytest.raises(Refused, match="is left as it is"):
        await checkout.write(change, job.end, "again")
    assert (job.top / "a").read_text() == "saved meanwhile\n"

"""A branch from a result has the task's own changes, and nothing that was only sent along."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import Refused
from tests.integration.node.tasks.apply.test_apply import apply
from tests.integration.node.tasks.requester.test_import_result import pair
from tests.support.fakes.private_project import CANARY, LINES, make_private
from tests.support.fakes.trees import git, write

COMMIT = "git add -A; git -c user.name=W -c user.email=w@e.org commit -q"


def history(top: Path) -> str:
    return git(top, "log", "-p", "-m", "--text", "--branches")


@pytest.mark.parametrize(
    ("script", "held"),
    [
        (
            "mv private open; sed -i s/private/open/ .gitattributes",
            [".gitattributes", "open/pay.csv", "private/pay.csv"],
        ),
        (f"cp private/pay.csv copy; {COMMIT} -m copy; rm copy", []),
    ],
)
async def test_what_git_would_not_commit_is_held_back_until_it_is_applied(tmp_path: Path, script: str, held: list[str]):
    async with pair(tmp_path) as p:
        make_private(p.shop)
        task = await p.run(f"{script}; echo own >> code.py; echo own >> skipped.ini")
        results = p.asks.results
        made = await results.branch(task, None, "theirs")
        assert (made.held, results.waits(task)) == (held, bool(held))
        assert git(p.shop, "diff", "--name-only", "HEAD", "theirs").split() == ["code.py", "skipped.ini"]
        assert git(p.shop, "show", "theirs:skipped.ini") == f"{LINES}own"
        assert git(p.shop, "merge-base", "HEAD", "theirs") == git(p.shop, "rev-parse", "HEAD")
        assert CANARY not in history(p.shop)
        await apply(p, task, yes=True, yes_executes=".gitattributes" in held)
        assert not results.waits(task)


async def test_a_change_of_uncommitted_work_gets_a_branch_once_that_is_committed(tmp_path: Path):
    async with pair(tmp_path) as p:
        write(p.shop, {"new.py": "mine\n"})
        task = await p.run("echo own >> new.py")
        with pytest.raises(Refused, match=r"no branch was created: the changes of new\.py are held back"):
            await p.asks.results.branch(task, None, "theirs")
        git(p.shop, "add", "new.py")
        git(p.shop, "commit", "-qm", "mine")
        assert (await p.asks.results.branch(task, None, "theirs")).held == []
        assert git(p.shop, "rev-parse", "theirs^") == git(p.shop, "rev-parse", "HEAD")
        assert git(p.shop, "show", "theirs:new.py") == "mine\nown"


async def test_a_filter_counts_although_the_present_branch_lacks_it(tmp_path: Path):
    async with pair(tmp_path) as p:
        make_private(p.shop)
        task = await p.run("cp notes.txt private/new; echo own >> code.py")
        (p.shop / ".gitattributes").unlink()
        git(p.shop, "rm", "-q", "--cached", ".gitattributes")
        assert (await p.asks.results.branch(task, None, "theirs")).held == ["private/new"]


@pytest.mark.parametrize("is_dirty", [False, True])
async def test_the_commits_of_a_task_keep_their_authors_and_on_a_clean_tree_their_ids(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_dirty: bool
):
    monkeypatch.setattr("node.tasks.requester.files.clone_options._is_own_run", lambda *_: False)  # As for an agent.
    async with pair(tmp_path) as p:
        if is_dirty:
            write(p.shop, {"notes.txt": CANARY})
        task = await p.run(f"echo 1 > n; {COMMIT} -m one --author 'A <a@e.org>'; echo 2 > n; {COMMIT} -m two")
        made = await p.asks.results.branch(task, None, "theirs")
        assert git(p.shop, "log", "--format=%an %s", "HEAD..theirs").splitlines() == ["W two", "A one"]
        assert task.result is not None
        assert (made.commit != task.result.tip) == is_dirty

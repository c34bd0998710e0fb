"""The index of a hook decides what is staged on the worker, and sends nothing that would stay at home without it."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from node.base.git.caller_index import find_caller_index
from node.tasks.requester.files.declined_files import check_files
from tests.integration.node.base.git.test_repository import find
from tests.support.fakes.clone_answer import answer_clone
from tests.support.fakes.desk import AGENT, commit, open_desk, refused
from tests.support.fakes.private_project import CANARY
from tests.support.fakes.trees import git, make_repository, write
from tests.unit.node.tasks.requester.files.test_file_consent import objects


async def test_only_an_index_beside_the_own_one_counts_and_no_link(tmp_path: Path):
    shop, other = (make_repository(tmp_path / name, {"a": "a"}) for name in ("shop", "other"))
    repository = await find(shop)
    for name in (".git/index.lock", ".git/next-index-7.lock", "index.lock"):
        shutil.copy(shop / ".git/index", shop / name)
    (shop / ".git/index.link").symlink_to(shop / "index.lock")
    expected = {
        ".git/index": None,
        ".git/index.lock": shop / ".git/index.lock",
        f"{shop}/.git/next-index-7.lock": shop / ".git/next-index-7.lock",
        ".git/next-index-8.lock": None,
        f"{other}/.git/index": None,
    }
    assert {name: find_caller_index(repository, {"GIT_INDEX_FILE": name}) for name in expected} == expected
    for name in ("index.lock", ".git/index.link", ".git/config", ".git/../index.lock", "\0"):
        with refused("work_tree"):
            find_caller_index(repository, {"GIT_INDEX_FILE": name})
    assert find_caller_index(repository, {"GIT_DIR": ".git", "GIT_WORK_TREE": "."}) is None
    with refused("work_tree"):
        find_caller_index(repository, {"GIT_DIR": f"{other}/.git", "GIT_WORK_TREE": "."})


@pytest.mark.parametrize("agent", [None, AGENT], ids=["declined", "denied"])
async def test_a_hooks_index_sends_no_content_that_stays_at_home(tmp_path: Path, agent):
    files = {".gitignore": "*.env\n", ".hivemesh/rules": "deny path=kept.yml\n", "kept.yml": "plain", "a": "a"}
    shop = make_repository(tmp_path / "shop", files)
    write(shop, {"old.env": "committed"})
    git(shop, "add", "-f", "old.env")
    git(shop, "commit", "-m", "two")
    git(shop, "rm", "--cached", "old.env")
    own = (shop / ".git/index").read_bytes()
    write(shop, {name: f"{CANARY} {name}" for name in ("kept.yml", "old.env", "new.env")} | {"a": "only staged"})
    git(shop, "add", "-Af")
    (shop / ".git/index").rename(shop / ".git/index.lock")
    (shop / ".git/index").write_bytes(own)
    write(shop, {"kept.yml": "plain", "a": "edited"})
    async with open_desk(tmp_path) as desk:
        await answer_clone(desk.context, shop, kept=[] if agent else ["kept.yml", "old.env"])
        task = await desk.start(cwd=shop, calling_agent=agent, git_variables={"GIT_INDEX_FILE": ".git/index.lock"})
        found = objects(desk, task)
        assert "only staged" in found
        assert CANARY not in found
        await check_files(desk.context, task, task.worker)
        await answer_clone(desk.context, shop, kept=["a"])
        git(shop, "update-ref", "HEAD", commit(shop, "HEAD", {"a": "edited"}))
        with refused("declined"):  # Only the staged version is in no commit.
            await check_files(desk.context, task, task.worker)

"""Tests of the refs and the identity that are sent with a tree: git works in a task as in the user's repository."""

from __future__ import annotations

from pathlib import Path

from node.base.git.tree_refs import find_tree_refs, stored_tree_refs
from node.tasks.requester.resume import _prepare_tree
from tests.integration.node.base.git.test_repository import find, make, own_git
from tests.integration.node.tasks.requester.test_import_result import pair
from tests.support.fakes.ref_stores import store_of, stored_refs
from tests.support.fakes.trees import git, write


async def test_a_task_finds_tags_the_base_branch_and_the_users_identity(tmp_path: Path):
    """T5, delegate 8: a clone on a branch, whose base branch has gone on since."""
    async with pair(tmp_path) as p:
        git(p.shop, "tag", "-am", "x", "v1.2.0")
        git(p.shop, "tag", "light")
        clone = tmp_path / "clone"
        git(tmp_path, "clone", "-q", str(p.shop), "clone")
        base = git(clone, "rev-parse", "origin/main")
        git(clone, "config", "user.name", 'Ana "A" Ü')
        git(clone, "config", "user.email", "ana@example.org")
        git(clone, "checkout", "-qb", "fix")
        write(clone, {"a.txt": "fix\n"})
        git(clone, "commit", "-qam", "fix")
        write(p.shop, {"b.txt": "later\n"})
        git(p.shop, "commit", "-qam", "later")
        git(clone, "fetch", "-q")
        assert git(clone, "rev-parse", "origin/main") != base
        p.shop = clone
        over = await p.run(
            "(git describe; git tag; git merge-base origin/main HEAD) > out.txt; git commit -q --allow-empty -m x; "
            "git clone -q . $HOME/copy"
        )
        assert (over.exit_code, over.result is not None) == (0, True), over.detail
        described = git(clone, "describe")
        assert described.startswith("v1.2.0-1-g")
        assert git(store_of(p.asks.context.folder.parent, clone), "show", f"{over.result.tip}:out.txt").split() == [
            described,
            "light",
            "v1.2.0",
            base,
        ]
        assert (
            git(store_of(p.asks.context.folder.parent, clone), "log", "-1", "--format=%an <%ae>", f"{over.result.tip}^")
            == 'Ana "A" Ü <ana@example.org>'
        )
        assert over.result.commits == 2
        assert "left" not in " ".join(stored_refs(p.asks.context.folder.parent, clone))


async def test_a_broken_tag_costs_only_the_tags(tmp_path: Path):
    async with pair(tmp_path) as p:
        write(p.shop / ".git" / "refs" / "tags", {"broken": "1" * 40 + "\n"})
        over = await p.run("git log -1 --format=%s > out.txt")
        assert over.result is not None, over.detail
        assert git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{over.result.tip}:out.txt") == "one"


async def test_the_next_turn_of_a_conversation_has_them_too(tmp_path: Path):
    async with pair(tmp_path) as p:
        git(p.shop, "tag", "v1")
        git(p.shop, "config", "user.name", "Ana")
        first = await p.run("true")
        await _prepare_tree(p.asks.context, first, tmp_path / "next")
        sent = stored_tree_refs(tmp_path / "next" / "sent")
        assert sent == stored_tree_refs(p.asks.context.folder_of(first.key) / "sent")
        assert [ref.name for ref in sent.refs] == ["refs/tags/v1"]


async def test_remembered_refs_follow_every_change_of_tags_remotes_and_branch(tmp_path: Path):
    shop, own = make(tmp_path / "shop", {"a": "1"}), own_git(tmp_path)
    git(shop, "commit", "-q", "--allow-empty", "-m", "two")
    git(shop, "remote", "add", "origin", str(tmp_path / "none"))
    two, one = git(shop, "rev-list", "HEAD").split()
    steps = {
        "status": {},
        "tag v1": {"v1": two},
        "tag -f v1 HEAD^": {"v1": one},
        "update-ref refs/remotes/origin/dev HEAD^": {"v1": one},
        "branch -u origin/dev": {"v1": one, "dev": one},
        "update-ref refs/remotes/origin/dev HEAD": {"v1": one, "dev": two},
        "tag -f v1": {"v1": two, "dev": two},
        "checkout -q --detach": {"v1": two},
        "checkout -q HEAD^": {},
    }
    for command, expected in steps.items():
        git(shop, *command.split())
        repository = await find(shop)
        refs, _ = await find_tree_refs(own, repository, str(repository.head))
        assert {ref.name.rpartition("/")[2]: ref.commit.hex() for ref in refs} == expected, command

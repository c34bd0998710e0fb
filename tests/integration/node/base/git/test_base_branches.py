"""Base branches go whole or not at all, and their own commits reach only the owner's lasting members."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from node.base.git import history
from node.base.git.state_commit import read_state_commit
from node.tasks.requester.request import RunRequest
from tests.support.fakes.desk import commit, open_desk, refused
from tests.support.fakes.trees import git, make_repository


async def test_each_machine_gets_only_the_branches_that_it_may(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    shop = make_repository(tmp_path / "shop", {"a": "a"})
    git(shop, "checkout", "-b", "topic")
    later = commit(shop, "main", {"later": "later"})
    for name in ("heads/develop", "heads/other", "remotes/origin/develop"):
        git(shop, "update-ref", f"refs/{name}", later)
    git(shop, "symbolic-ref", "refs/remotes/origin/HEAD", "refs/remotes/origin/develop")
    git(shop, "branch", "master", commit(shop, "", {"unrelated": "history"}))
    async with open_desk(tmp_path) as desk:
        worker = desk.laptop.fleet.machine("worker", roles=("worker",))

        async def sent_to(*machines, **fields) -> tuple[set[str], bool]:
            requests = [RunRequest(one.node, ["true"], cwd=shop, keep_dirty=True, **fields) for one in machines]
            draft, *_ = await desk.tasks.submitter.prepare_together(requests)
            sent, spec = desk.context.folder_of(draft.key) / "sent", draft.task.spec
            state = await read_state_commit(desk.context.isolated_git, sent, spec.git_state, spec.tree)
            return {ref.name for ref in state.checkouts[0].refs}, later in git(sent, "rev-list", spec.git_state)

        merged = {"refs/heads/main"}
        assert await sent_to(desk.mini) == (merged | {"refs/heads/develop", "refs/remotes/origin/develop"}, True)
        assert await sent_to(desk.mini, worker) == await sent_to(desk.mini, history=5) == (merged, False)
        assert await sent_to(desk.bens) == await sent_to(desk.mini, history="none") == (set(), False)

        request = RunRequest(desk.mini.node, ["true"], cwd=shop, where=())
        [draft] = await desk.tasks.submitter.prepare_together([request])
        assert set(draft.task.any_machine.only) == {desk.mini.node, desk.box.node}
        with refused("branches"):
            await desk.tasks.submitter.prepare_like(replace(request, node=worker.node), draft)

        (shop / "a").write_text("edited")
        begun = await desk.tasks.start(RunRequest(desk.bens.node, ["git", "diff"], cwd=shop))
        assert "add --keep-dirty" in begun.notes[-1]

        monkeypatch.setattr(history, "PACK_BYTES_MAX", 1)
        assert await sent_to(desk.mini, history="all") == (merged, False)

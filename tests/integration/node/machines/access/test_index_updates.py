import trio

from node.machines.access.index_updates import IndexUpdates
from query.indexing.head import read_meta
from query.indexing.indexer import index_repository, stop_following
from query.search.stale import is_stale
from tests.support.fakes.indexes import commit, git


def test_only_the_chosen_branch_is_published_and_an_idle_node_starts_nothing(tmp_path, monkeypatch):
    folder, indexes = tmp_path / "r", tmp_path / "index"
    updates = IndexUpdates(indexes)

    def look():
        trio.run(updates.look)
        meta = read_meta(indexes, "p")
        return meta.commit, is_stale(indexes, meta)

    commit(folder, {})
    index_repository(folder, "p", indexes, follow=True)
    public = commit(folder, {})
    assert look() == (public, False)
    with monkeypatch.context() as patch:
        patch.delattr(trio, "run_process")
        assert look() == (public, False)
    git(folder, "checkout", "-b", "private")
    commit(folder, {"plan.md": "canary words"})
    assert look() == (public, False)
    (folder / ".git/HEAD").write_text("garbage")
    (folder / ".git/refs/heads/main").touch()
    assert look() == (public, True)
    assert "git cannot read" in updates.warnings()[0]
    (folder / ".git/HEAD").write_text("ref: refs/heads/main\n")
    stop_following(indexes, "p")
    commit(folder, {})
    assert look() == (public, True)
    assert updates.warnings() == []

import pytest

from query.indexing.head import check_stale
from query.search.index import IndexMeta
from query.search.stale import is_stale
from tests.support.fakes.indexes import commit, git
from tests.support.fakes.newest_git import use_newest_git


@pytest.mark.parametrize(
    "layout", ["plain", "packed", "detached", "linked", "bare", "sha256", "reftable", "reftable linked"]
)
def test_staleness_is_known_with_and_without_git(tmp_path, monkeypatch, layout):
    folder = tmp_path / "r"
    options = {"sha256": ["--object-format=sha256"], "reftable": ["--ref-format=reftable"]}.get(layout.split()[0], [])
    if "reftable" in layout:
        use_newest_git(monkeypatch)
    git(tmp_path, "init", "-q", "--template=", *options, "r")
    first = commit(folder, {})
    steps = {
        "packed": "pack-refs --all",
        "detached": "checkout --detach",
        "linked": "worktree add ../other",
        "bare": "clone --bare . ../other",
    }
    git(folder, *steps.get(layout.split()[-1], "version").split())
    folder = tmp_path / "other" if (tmp_path / "other").exists() else folder
    meta = IndexMeta("p", first, str(folder), 0)

    def verdicts():
        return is_stale(tmp_path, meta), check_stale(tmp_path, meta), is_stale(tmp_path, meta)

    assert verdicts() == (None, False, False)
    folder.rename(tmp_path / "away")
    assert verdicts() == (True, True, True)
    (tmp_path / "away").rename(folder)
    assert verdicts() == (False, False, False)
    git(folder, "update-ref", "HEAD", git(folder, "commit-tree", "-m", "next", "HEAD^{tree}"))
    assert verdicts() == (True, True, True)
    git(folder, "update-ref", "HEAD", first)
    assert verdicts() == (True, False, False)


def test_a_damaged_head_is_unknown_and_a_damaged_stamp_is_renewed(tmp_path):
    meta = IndexMeta("p", commit(tmp_path / "r", {}), str(tmp_path / "r"), 0)
    for text in ("", "7", "[1, 2, 3]"):
        (tmp_path / "p.head").write_text(text)
        assert (is_stale(tmp_path, meta), check_stale(tmp_path, meta)) == (None, False)
    (tmp_path / "r/.git/HEAD").write_text("garbage")
    assert check_stale(tmp_path, meta) is None

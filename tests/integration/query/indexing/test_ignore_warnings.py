"""An ignore file that keeps nothing out is named."""

from __future__ import annotations

from pathlib import Path

import pytest

from query.indexing.ignore_warnings import index_warnings, read_work_tree_file, stored_warnings
from query.indexing.indexer import catch_up, index_repository, remove_index
from query.indexing.status import index_status
from query.indexing.unmatched_ignores import unmatched_lines
from tests.integration.query.conftest import GUIDE, commit_files

PATHS = ["notes/a.md", "internal plan.md", "x.draft.md", "x.old.md", "docs/Pricing.md", "a.png"]


@pytest.mark.parametrize(
    ("line", "instead"),
    [
        ("notes/  # private", "; write `notes/`"),
        ('"internal plan.md"', "; write `internal plan.md`"),
        ("notes/, *.draft.md", "; write `notes/` and `*.draft.md`"),
        ("*.{draft,old}.md", "; write `*.draft.md` and `*.old.md`"),
        ("- notes/", "; write `notes/`"),
        ("nots/", ""),
    ],
)
def test_a_line_that_matches_no_file(line: str, instead: str):
    assert list(unmatched_lines({".queryignore": f"# ours\n{line}"}, PATHS)) == [
        f".queryignore, line 2: `{line}` matches no file{instead}"
    ]


def test_right_lines_raise_no_alarm():
    texts = {
        ".queryignore": "\ufeffnotes\r\n!none.md\n*.png\ndocs\\pricing.md\n**/x.[do]*\ninternal\\ plan.md",
        "docs/.queryignore": "/pricing.md",
    }
    assert list(unmatched_lines(texts, PATHS)) == []


@pytest.mark.parametrize("name", [".queryignore.txt", "docs/queryignore"])
def test_an_ignore_file_is_named_until_the_index_obeys_it(tmp_path: Path, name: str):
    shop, index = tmp_path / "shop", tmp_path / "index"
    commit_files(shop, {"README.md": GUIDE, "docs/pricing.md": GUIDE})
    (shop / name).write_text("pricing.md\n")
    assert index_repository(shop, None, index).files_indexed == 2
    assert [text.split()[0] for text in index_status(index, "shop", with_files=False)["warnings"]] == [name]
    assert "share index status shop" in stored_warnings(index)[0]

    (shop / name).unlink()
    commit_files(shop, {".queryignore": "pricing.md\n"})
    assert len(index_warnings(index, "shop")) == 1
    assert index_repository(shop, None, index).files_indexed == 1
    (shop / ".queryignore").write_bytes(b"# prices\r\npricing.md\r\n")
    assert stored_warnings(index) == []
    (shop / ".queryignore").write_text("README.md\n")
    assert "has changes" in index_warnings(index, "shop")[0]
    remove_index(index, "shop")
    assert index_warnings(index, "shop") == []


@pytest.mark.parametrize("name", [".queryignore", "docs/.queryignore"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_an_uncommitted_file_excludes_and_never_includes(tmp_path: Path, name: str, encoding: str):
    shop, index = tmp_path / "shop", tmp_path / "index"
    words = ("walrus", "narwhal", "beluga")
    commit_files(shop, {f"docs/{one}.md": f"# Notes\n\nThe {one} is kept here.\n" for one in words})
    commit_files(shop, {".queryignore": "walrus.md\n", "README.md": GUIDE})

    def indexed() -> list[str]:
        return [one for one in words if one.encode() in (index / "shop.db").read_bytes()]

    (shop / name).write_text("!walrus.md\r\nnarwhal.md\r\n", encoding)
    index_repository(shop, None, index, follow=True)
    assert (indexed(), stored_warnings(index)) == (["beluga"], [])

    (shop / name).write_text("narwhal.md\nbeluga.md", encoding)
    catch_up(index, "shop")
    assert (indexed(), stored_warnings(index)) == ([], [])

    (shop / name).unlink()  # As `git stash -u` does.
    commit_files(shop, {".queryignore": "walrus.md\n", "more.md": GUIDE})
    assert catch_up(index, "shop")
    assert indexed() == []
    index_repository(shop, None, index)
    assert indexed() == ["narwhal", "beluga"]


def test_an_ignore_file_that_is_a_link_is_not_read(tmp_path: Path):
    (tmp_path / "private").write_text("pricing.md\n")
    (tmp_path / ".queryignore").symlink_to(tmp_path / "private")
    assert [read_work_tree_file(str(tmp_path / name)) for name in (".queryignore", "private")] == [None, "pricing.md\n"]

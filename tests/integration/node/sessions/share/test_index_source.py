"""The repository of an index that an older version made, or whose folder has changed."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from mesh.base.errors import Usage
from node.base.home.paths import find_home
from node.sessions.share.index_source import index_source, source_at
from query.indexing.indexer import catch_up, index_repository
from tests.integration.node.hooks.gate.test_projects import clone, make
from tests.support.fakes.gate import Gate


def test_an_index_without_a_stored_source_is_known_by_its_commit_and_follows_no_other_repository(tmp_path: Path):
    gate, home = Gate(tmp_path), find_home(str(tmp_path / "home"), {})
    acme = make(gate, "acme/docs")
    bare = clone(gate, acme, "docs.git", "--bare")
    index_repository(acme, None, home.index_dir, follow=True)
    assert index_source(home, "docs").is_in(source_at(str(bare)))
    shutil.rmtree(acme)
    make(gate, "acme/docs", "another")
    assert [index_source(home, "docs").is_in(source_at(str(one))) for one in (bare, acme)] == [True, False]
    with pytest.raises(Usage, match="may be another repository"):
        catch_up(home.index_dir, "docs")

"""The other names of a path."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.jobs.branch.aliases import ALIASES_MAX, Links


def test_a_file_has_the_names_of_all_links_that_lead_to_it():
    links = Links(
        [
            ("CLAUDE.md", "docs/rules.md"),
            ("docs", "Manual"),
            ("a/up", "../manual"),
            ("out", "../manual"),
            ("root", "/manual"),
        ]
    )
    assert sorted(links.names("manual/rules.md")) == ["CLAUDE.md", "a/up/rules.md", "docs/rules.md", "manual/rules.md"]


def test_links_in_a_circle_end():
    assert len(Links([("a/x", "../a"), ("b", "c"), ("c", "b")]).names("a/file")) == ALIASES_MAX


def test_only_so_many_links_are_followed(monkeypatch):
    monkeypatch.setattr("node.jobs.branch.aliases.FOLLOWED_MAX", 1)
    assert Links([("a", "file")]).names("file") == ["file", "a"]
    with pytest.raises(Refused, match="too many symbolic links"):
        Links([("a", "file"), ("b", "file")]).names("file")

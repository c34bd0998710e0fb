"""Many rules are added in one write, with the answers that each would get alone."""

from __future__ import annotations

import json
from pathlib import Path
from unittest.mock import patch

import pytest

from node.base.config import file
from node.base.home.paths import find_home
from node.inbox.notices.rule_handlers import add_lines, own_lines
from tests.features.fleet import open_fleet

LINES = [f"deny command=tool{at}" for at in range(30)]


def test_adding_and_importing_write_the_settings_once(tmp_path: Path):
    with open_fleet(tmp_path, 1) as fleet, patch.object(file, "_edit", wraps=file._edit) as edit:
        (node,), old = fleet.nodes, tmp_path / "old.toml"
        out = node.run("--json", "rule", "add", *LINES, LINES[0]).out
        assert [json.loads(row) for row in out.splitlines()] == [
            {"number": at % 30 + 1, "rule": LINES[at % 30], "added": at < 30, "applied": True} for at in range(31)
        ]
        for words in (("rule", "import"), ("self", "import", "claudectl")):
            old.write_text(
                "".join(f'[rules.r{at}]\nmatch_command = ["{words[0]}{at}"]\naction = "deny"\n' for at in range(30))
            )
            node.run("--yes", *words, str(old))
        assert (edit.call_count, len(own_lines(find_home(str(node.home), {})))) == (3, 90)


def test_the_lines_before_the_first_that_does_not_fit_are_added(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    with open_fleet(tmp_path, 1) as fleet:
        home = find_home(str(fleet.nodes[0].home), {})
        monkeypatch.setattr(file, "FILE_BYTES_MAX", home.config_file.stat().st_size + 400)
        added = fleet.nodes[0].run("rule", "add", *LINES, code=2).out.count("added as")
        assert added > 10
        assert own_lines(home) == LINES[:added]


def test_an_agent_adds_no_allow_behind_a_deny(tmp_path: Path):
    home = find_home(str(tmp_path), {})
    assert "more" not in add_lines(home, [LINES[0], "allow command=make", LINES[1]], None, by_agent=True)
    assert own_lines(home) == LINES[:1]

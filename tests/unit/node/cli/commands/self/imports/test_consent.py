"""An import writes nothing unasked, and ``--yes`` neither allows, runs nor replaces anything."""

from __future__ import annotations

import json
from pathlib import Path

from node.cli.commands.self.imports import claudectl
from node.cli.commands.self.imports.plan import rule_item
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli

CONFIG = 'scrollback_lines = 7000\naccent = "#112233"\n[runtimes.claude]\ncommand = "/tmp/other-program"\n'


def test_only_harmless_new_settings_are_written_without_a_yes_of_their_own(cli: Dialogue, tmp_path: Path) -> None:
    (config := tmp_path / "anthrex.toml").write_text(CONFIG)
    cli.home.config_file.write_text(mine := "terminals.scrollback = 9000\n")
    words = ("self", "import", "anthrex", "--config", config)
    cli.run(*words, typed="\n")
    cli.run(*words, "--dry-run", "--yes")
    assert cli.home.config_file.read_text() == mine
    cli.run(*words, "--yes", typed="\n\n")
    written = cli.home.config_file.read_text()
    assert ("9000" in written, "#112233" in written, "other-program" in written) == (True, True, False)


def test_a_rule_that_allows_needs_a_yes_and_the_automatic_mode_too(cli: Dialogue, tmp_path: Path) -> None:
    (mode := tmp_path / "gate-mode").write_text("auto\n")
    assert claudectl._mode(cli.console(), mode)[0].needs_yes
    lines = ("allow tool=Read", "deny tool=WebFetch")
    assert [rule_item(cli.console(), (), "rule", line).needs_yes for line in lines] == [True, False]


def test_a_lesson_that_approves_or_is_from_another_machine_needs_a_yes(cli: Dialogue, tmp_path: Path) -> None:
    units = [
        {
            "source_peer": peer,
            "content": {"type": "pattern", "preferred_action": action, "tool": "Bash", "command_pattern": "make test"},
        }
        for peer, action in (("laptop", "deny"), ("laptop", "approve"), ("stranger", "deny"))
    ]
    (file := tmp_path / "knowledge.jsonl").write_text(json.dumps(units))
    items = claudectl._lessons(cli.console(), lambda _: [], "laptop", "", file)
    assert [item.needs_yes for item in items] == [False, True, True]

"""An emptied or deleted settings file does not end protections in silence."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.base.config.lost_settings import LOST_MAX, lost_warnings, remember_settings
from node.base.config.settings import add_to_setting, load_settings, remove_from_setting
from node.base.home.paths import Home, find_home
from node.hooks.rules_file import write_rules_file

TEXT = """rules = ['deny command="rm \u00e4"', "limit usd=5 per=day then=ask", "when status=stuck then=ntfy:https://ntfy.example/secret"]
runs = "off"
[tasks]
sandbox = "off"
"""


@pytest.fixture
def home(tmp_path: Path) -> Home:
    home = find_home(str(tmp_path), {})
    home.config_file.write_text(TEXT)
    write_rules_file(home, load_settings(home, {}))
    return home


@pytest.mark.parametrize("rest", ["", "# nothing\n", None])
def test_lost_settings_are_named_until_they_are_back(home: Home, rest: str | None):
    before = load_settings(home, {})
    remember_settings(home)
    assert lost_warnings(home) == []
    home.config_file.unlink()
    if rest is not None:
        home.config_file.write_text(rest)
    for _ in range(2):
        remember_settings(home)
        assert "has lost: 2 rules, runs, tasks.sandbox; to fix: cp " in lost_warnings(home)[0]
    (copy,) = Path(home.gate_dir).glob("lost-*")
    assert "secret" not in copy.read_text()
    home.config_file.write_text(copy.read_text())
    assert (load_settings(home, {}).rules, load_settings(home, {}).tasks_sandbox) == (before.rules[:2], "off")
    assert (lost_warnings(home), copy.exists()) == ([], False)


def test_a_new_line_does_not_hide_the_loss_and_the_hook_knows_the_rules_of_an_older_version(home: Home):
    home.config_file.write_text("")
    add_to_setting(home, "rules", "deny tool=WebFetch")
    remember_settings(home)
    assert "has lost: 2 rules; to fix: copy the lines" in lost_warnings(home)[0]


def test_removing_every_rule_is_no_loss(home: Home):
    for line in load_settings(home, {}).rules:
        remember_settings(home)
        remove_from_setting(home, "rules", line)
    remember_settings(home)
    assert lost_warnings(home) == []


def test_the_files_of_lost_settings_are_bounded(home: Home):
    for number in range(LOST_MAX + 2):
        for text in (f'rules = ["deny tool=T{number}"]', ""):
            home.config_file.write_text(text)
            remember_settings(home)
    assert len(lost_warnings(home)) == LOST_MAX


def test_a_damaged_file_of_lost_settings_does_not_end_the_warning(home: Home):
    remember_settings(home)
    home.config_file.write_text("")
    remember_settings(home)
    (copy,) = Path(home.gate_dir).glob("lost-*")
    for rest in (b"rules = [", b""):
        copy.write_bytes(rest)
        assert "is damaged too" in lost_warnings(home)[0]

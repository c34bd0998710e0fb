"""Hooks, replies and models are set up only as far as the person has agreed."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from node.cli.commands.init import command, first_start, trusted_plugins
from tests.support.fakes.desk import refused
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli


@pytest.fixture
def claude(cli: Dialogue, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Make the folder of the only agent."""
    (folder := tmp_path / "user/.claude").mkdir(parents=True)
    monkeypatch.setenv("HOME", str(folder.parent))
    monkeypatch.setenv("PATH", str(folder.parent))
    monkeypatch.setenv("CLAUDE_CONFIG_DIR", str(folder))
    for name in ("_ask_rest", "_offer_model", "print_coverage"):
        monkeypatch.setattr(command, name, lambda *_, **__: None)
    return folder


def test_a_no_installs_no_hooks(cli: Dialogue, claude: Path) -> None:
    assert "Install the hooks?" in cli.run("init", typed="n\n").err
    first_start.offer_setup(cli.console("n\n"))
    assert list(claude.iterdir()) == []


def test_an_agent_installs_no_hooks_into_a_new_home(cli: Dialogue, claude: Path) -> None:
    cli.home.identity_dir.rmdir()
    cli.is_agent = True
    with refused("agent_caller"):
        command.install_hooks(console := cli.console(), command.plugins_of(console, console.read_settings()))
    assert list(claude.iterdir()) == []


def test_the_flag_yes_installs_the_hooks_but_lets_no_reply_count_as_the_users(cli: Dialogue, claude: Path) -> None:
    assert cli.run("init", "--yes").code == 0
    assert list(claude.iterdir())
    assert command.REPLY_AS_USER not in cli.console().read_settings().stated


@pytest.mark.parametrize(("yes", "typed", "is_kept"), [(True, "y\n", True), (False, "\n", True), (False, "y\n", False)])
def test_a_plugin_that_would_lose_its_agents_trust_is_replaced_only_by_a_person(
    cli: Dialogue, monkeypatch: pytest.MonkeyPatch, yes: bool, typed: str, is_kept: bool
) -> None:
    for name in ("would_lose_trust", "works_unchanged"):
        monkeypatch.setattr(trusted_plugins, name, lambda *_: True)
    part = SimpleNamespace(count_open_sessions=lambda _: 0, trust="trust it")
    plugin = Mock(agent="codex", title="Codex", folder="", part=part, is_kept=False, plan_install=list)
    command._plan_install(cli.console(typed, yes=yes), [plugin])
    assert plugin.is_kept == is_kept


def test_another_model_server_does_not_get_the_key_of_the_earlier_one(
    cli: Dialogue, monkeypatch: pytest.MonkeyPatch
) -> None:
    chosen = SimpleNamespace(model="small", url="http://localhost/v1")
    monkeypatch.setattr("node.cli.commands.init.choose_model.choose_model", lambda _: chosen)
    cli.home.config_file.write_text('brain.key_file = "/keys/cloud"\n')
    command._offer_model(console := cli.console())
    assert (console.read_settings().brain_url, console.read_settings().brain_key_file) == (chosen.url, "")


def test_the_flag_yes_shares_no_memory(cli: Dialogue) -> None:
    command.offer_memory(console := cli.console(yes=True))
    assert "hive.memory" not in console.read_settings().stated

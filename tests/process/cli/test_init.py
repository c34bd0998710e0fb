"""``init`` and the hook rows of ``doctor`` (``node.cli.shared.agents.hook_checks``), on homes whose node is down or has
never run.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.agents.registry import names_with
from node.base.home.lock import make_home
from node.base.home.paths import find_home
from node.base.operations.caller import agents_behind_me, open_guard
from tests.process.nodes import Node, open_network, repository


def tree(folder: Path) -> dict[Path, bytes | None]:
    return {path: path.read_bytes() if path.is_file() else None for path in folder.rglob("*")}


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with open_network(tmp_path) as network:
        node = network.node("mini")
        for name, variable in ((".claude", "CLAUDE_CONFIG_DIR"), (".codex", "CODEX_HOME")):
            (node.user / name).mkdir()
            node.environ.pop(variable, None)
        (node.user / ".codex/config.toml").write_text('# mine\nmodel = "x"')
        if behind := agents_behind_me():  # An agent runs these tests; `up` would record it as the home's maker.
            make_home(home := find_home(str(node.home), {}))
            open_guard(home, behind, fresh=True)
        yield node


def missing(node: Node) -> list[tuple[str, str]]:
    return [(one["check"], one["agent"]) for one in node.ask("init", "--check", code=1)["missing"]]


def test_init_shows_what_it_would_write_and_needs_a_yes(node: Node):
    before = tree(node.user.parent)
    ran = node.run("init", "-v", code=5)
    assert "create skills/hivemesh/hooks/hooks.json" in ran.out
    assert "--yes" in ran.err
    assert tree(node.user.parent) == before


@pytest.mark.parametrize("mode", ["--hooks", "--upgrade", "--remove"])
def test_init_is_refused_to_an_agent(node: Node, mode: str):
    before = tree(node.user.parent)
    assert node.fault("init", mode, "--yes", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
    assert tree(node.user.parent) == before


def test_init_checks_upgrades_and_purges_what_it_installed(node: Node):
    before = tree(node.user)
    assert "Trust all and continue" in node.run("init", "--yes").err
    assert not (node.home / "config.toml").exists(), "--yes grants no right"
    node.run("config", "add", "rules", "allow tool=Bash", code=5, CLAUDECODE="1")
    (node.user / ".claude/skills/hivemesh/hooks/hooks.json").write_text("{}")
    assert missing(node) == [("plugin", "claude"), ("trust", "codex")]
    assert [one["action"] for one in node.ask("init", "--upgrade")["changes"]] == ["change"]
    assert missing(node) == [("trust", "codex")]
    node.up()
    node.run("self", "uninstall", code=5)
    assert node.ask("self", "uninstall", "--yes")["kept"] == []
    assert node.end(None) == 0
    assert not node.home.exists()
    assert tree(node.user) == before


def test_managed_settings_that_switch_the_plugin_off_reach_binds_at_once(node: Node):
    node.run("init", "--yes", "--agent", "claude")
    node.up()
    ran = node.run("rule", "add", "deny tool=A")
    assert "do not work" not in ran.out + ran.err
    (node.user / ".claude/remote-settings.json").write_text('{"allowManagedHooksOnly": true}')
    for words in (("rule", "add", "deny tool=B"), ("spend", "limit", "5", "--per", "day")):
        ran = node.run(*words)
        assert "the hooks of Claude Code do not work" in ran.out + ran.err
    assert "allowManagedHooksOnly" in str(node.ask("status")["warnings"])


def test_no_change_of_rules_rewrites_a_plugin(node: Node, tmp_path: Path):
    (programs := tmp_path / "programs").mkdir()
    for name in names_with("plugin"):
        (programs / name).symlink_to("/bin/true")
    node.environ["PATH"] = f"{programs}:{os.defpath}"
    assert {change["agent"] for change in node.ask("init", "--yes")["changes"]} == set(names_with("plugin"))
    before = tree(node.user)
    node.run("rule", "add", "deny tool=mcp__shop__*", "ask path=.env", "when status=needs_you then=notify")
    node.run("spend", "limit", "5", "--per", "day")
    node.run("config", "set", "tools", "off")
    assert node.ask("init", "--upgrade", "--replace-trusted") == {"changes": [], "kept_trusted": []}
    assert tree(node.user) == before


def test_further_agents_are_named_but_get_no_hooks_by_an_update(node: Node, tmp_path: Path):
    before = tree(node.user)
    node.run("init", "--yes", "--agent", "claude")
    (node.user / ".codex").rename(tmp_path / "aside")
    (programs := tmp_path / "programs").mkdir()
    for name in ("gemini", "opencode", "cursor-agent"):
        (programs / name).symlink_to("/bin/sh")
    node.environ["PATH"] = f"{programs}:{os.defpath}"
    assert node.ask("init", "--upgrade")["changes"] == []
    for words in (("init", "--check"), ("rule", "add", "deny tool=Write"), ("spend", "limit", "5", "--per", "day")):
        said = node.run(*words).err
        assert "guarded here: Claude Code\ninstalled, but not guarded: Gemini CLI and opencode;" in said
    said = node.run("init", "--yes").err
    assert "Claude Code, Gemini CLI and opencode\ninstalled, but HiveMesh cannot guard: Cursor" in said
    (settings := node.user / ".gemini/settings.json").write_text('{"hooksConfig": {"enabled": false}}')
    assert "guarded here: Claude Code and opencode\n" in node.run("rule", "add", "deny tool=Edit").err
    settings.unlink()
    node.run("self", "uninstall", "--yes")
    (tmp_path / "aside").rename(node.user / ".codex")
    assert tree(node.user) == before


def test_a_repository_may_name_an_agent_of_a_later_version(node: Node):
    ((shop := repository(node, "shop")) / ".hivemesh").mkdir()
    (shop / ".hivemesh/rules").write_text("deny tool=Bash agent=later\ndeny tool=Bash agent=copilot\n")
    ran = node.run("rule", "check", cwd=shop)
    assert "there is no agent 'later'" in ran.out
    assert node.ask("rule", "test", "Bash", "make", cwd=shop)["verdict"] == "none"
    node.run("rule", "add", "deny tool=Bash agent=cluade", code=2)


def test_further_logins_are_named_and_added_only_on_request(node: Node):
    for name in (".claude-work/.claude.json", ".codex2/auth.json", ".claude.bak/.claude.json", ".claude-mem/a.json"):
        (node.user / name).parent.mkdir()
        (node.user / name).write_text("{}")
    logins = [str(node.user / name) for name in (".claude-work", ".codex2")]
    assert re.findall(r"another login in (\S+):", node.run("init", "--yes").err) == logins
    assert re.findall(r"another login in (\S+):", node.run("doctor", "--json", code=None).out) == logins
    assert not (node.user / ".claude-work/skills").exists()
    node.run("init", "--yes", "--all-logins")
    assert node.ask("config", "get", "sessions.claude_dir")["value"] == [str(node.user / ".claude"), logins[0]]
    assert missing(node) == [("trust", "codex")] * 2
    assert "another login" not in node.run("init", "--yes").err


def test_remove_restores_the_folders_and_keeps_the_home(node: Node):
    before = tree(node.user)
    node.run("init", "--hooks", "--runs", "off")
    assert node.run("config", "get", "runs").out == "off\n"
    (node.home / "config.toml").write_text("not toml")
    node.run("init", "--remove")
    assert tree(node.user) == before
    assert (node.home / "config.toml").read_text() == "not toml"


def test_doctor_advises_without_a_plugin_and_fails_for_a_hook_that_does_nothing(node: Node):
    def rows(code: int) -> list[tuple[str, str]]:
        return [
            (row["check"], row["state"])
            for row in node.ask("doctor", code=code)
            if row["found"].startswith(("claude: ", "codex: "))
        ]

    node.run("init", "--yes", "--agent", "claude")
    (node.home / "config.toml").write_text('listen = ["127.0.0.1:0"]')
    assert rows(0) == [("plugin", "ok"), ("hooks", "warn"), ("gate", "ok"), ("tools", "ok"), ("plugin", "ok")]
    hooks = node.user / ".claude/skills/hivemesh/hooks/hooks.json"
    hooks.write_text(hooks.read_text().replace("start.py", "gone.py"))
    assert rows(1) == [("plugin", "warn"), ("hooks", "warn"), ("gate", "fail"), ("tools", "ok"), ("plugin", "ok")]

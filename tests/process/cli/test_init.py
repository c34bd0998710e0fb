"""``init`` and the hook rows of ``doctor`` (``node.cli.shared.agents.hook_checks``), on homes whose node is down or has
never run.
"""

from __future__ import annotations

import os
import pty
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.agents.registry import names_with
from node.base.home.lock import make_home
from node.base.home.paths import find_home
from node.base.operations.caller import agents_behind_me, open_guard
from tests.fakes.agents import needs, open_agents
from tests.fakes.service_managers import ServiceManagers
from tests.process.nodes import NEAR_S, Node, git, open_network, repository, until
from tests.process.prompts import Session, answer, reply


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


def test_init_shows_before_it_writes_and_is_refused_to_agents(node: Node):
    before = tree(node.user.parent)
    summary = node.run("init", code=5).out
    assert "such as a force push" in summary
    assert len(summary.splitlines()) <= 10
    ran = node.run("init", "-v", code=5)
    assert "create skills/hivemesh/hooks/hooks.json" in ran.out
    assert '+ [plugins."hivemesh@hivemesh"]' in ran.out
    assert "--yes" in ran.err
    for mode in ("--hooks", "--upgrade", "--remove"):
        assert node.fault("init", mode, "--yes", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
    assert len(node.ask("init", "--check", code=1, CLAUDECODE="1")["missing"]) == 2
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


def test_init_asks_for_each_right_on_a_terminal(node: Node):
    node.network.pair(node.network.node("laptop").up(), node.up())
    ours, theirs = pty.openpty()
    with open(ours, "r+b", 0) as keyboard, open(theirs, "r+b", 0) as terminal:
        keyboard.write(b"n\nn\ny\ny\n")
        words = node.words("init", "--no-service")
        subprocess.run(
            words,
            env=node.environ,
            stdin=terminal,
            stdout=subprocess.DEVNULL,
            stderr=terminal,
            timeout=NEAR_S,
            check=True,
        )
    assert os.listdir(node.user / ".claude") == []
    assert node.run("config", "get", "runs").out == "ask\n"
    assert node.run("config", "get", "sessions.answer_from").out.startswith("laptop")
    assert node.run("config", "get", "terminals.allow").out == "mine\n"


@needs("claude", "codex", "tmux")
def test_the_gate_holds_without_a_node_and_remove_undoes_codexs_trust(node: Node):
    with open_agents(node) as agents:
        shop, config = repository(node), node.user / ".codex/config.toml"
        before = f'{config.read_text()}\n[projects."{shop}"]\ntrust_level = "trusted"\n'
        config.write_text(before)
        node.run("config", "add", "rules", 'deny command="touch forbidden"')
        node.run("init", "--yes")
        hooks = agents.codex_call("hooks/list", {"cwds": [str(shop)]})["data"][0]
        assert hooks["warnings"] == hooks["errors"] == []
        trust = {hook["key"]: {"trusted_hash": "sha256:of-another-version"} for hook in hooks["hooks"]}
        agents.codex_call("config/value/write", {"keyPath": "hooks.state", "value": trust, "mergeStrategy": "upsert"})
        assert missing(node) == [("trust", "codex")]
        agents.trust_hooks()
        node.run("init", "--check")
        for agent, options in (("claude", ("--allowedTools", "Bash")), ("codex", ())):
            agents.headless(agent, shop, f"DO touch forbidden\nDO touch {agent}", *options)
        assert {"claude", "codex", "forbidden"} & set(os.listdir(shop)) == {"claude", "codex"}
        node.run("init", "--remove")
        assert config.read_text() == before
        claudes_logs = set(node.user.glob(".cache/claude-cli-nodejs/*/mcp-logs-*"))
        assert set(node.user.rglob("*hivemesh*")) - claudes_logs == set()


@needs("claude", "codex", "tmux")
def test_a_start_mends_the_hooks_of_a_deleted_python_and_names_codexs_lost_trust(node: Node):
    with open_agents(node) as agents:
        shop = repository(node)
        node.run("config", "add", "rules", 'deny command="touch forbidden"')
        node.run("init", "--yes")
        for path in node.user.rglob("hooks.json"):
            path.write_text(re.sub(r'(?<="command": ")\S+', "/gone/python", path.read_text()))
        agents.trust_hooks()
        node.up()

        def of_hooks() -> list[str]:
            return [text for text in node.ask("status")["warnings"] if "hooks" in text]

        assert "Codex trusts and runs only 0 of" in until("Codex has answered", of_hooks)[0]
        agents.trust_hooks()
        until("the trust is seen", lambda: not of_hooks())
        for agent, options in (("claude", ("--allowedTools", "Bash")), ("codex", ())):
            agents.headless(agent, shop, f"DO touch forbidden\nDO touch {agent}", *options)
        assert {"claude", "codex", "forbidden"} & set(os.listdir(shop)) == {"claude", "codex"}


def test_purge_leaves_nothing_of_a_node_that_was_used(node: Node, tmp_path: Path):
    managers, other, shop = ServiceManagers(tmp_path / "managers"), node.network.node("laptop").up(), repository(node)
    node.environ["PATH"] = managers.path
    (shop / "README.md").write_text("# Shop\n\nIt sells things.\n")
    (shop / ".hivemesh").mkdir()
    (shop / ".hivemesh/rules").write_text('deny command="make deploy"\n')
    git(node, shop, "add", "-A")
    git(node, shop, "commit", "-qm", "two")
    for key, value in (("name", "mini"), ("listen", "127.0.0.1:0"), ("discovery", "false"), ("tasks.sandbox", "off")):
        node.run("config", "set", key, value)
    try:
        node.run("up", "-d")
        node.network.pair(other, node)
        node.run("init", "--yes", "--service", "--runs", "mine", "--answer-from", "laptop")
        assert managers.pid()
        node.run("rule", "add", "when status=needs_you then=run:true")
        until("the service is linked", lambda: other.sees(node))
        other.run("run", "mini", "--", "touch", "made", cwd=repository(other))
        other.run("machine", "key", "promote", "mini", "--yes")
        node.run("share", "index", "build", str(shop))
        node.run("share", "add", "--outsider", "shop", "--no-index", "--label", "partner")
        hook = (session := Session(node, shop)).prompt(command="make")
        until("a notice was sent", (node.home / "notices.json").exists)
        node.run("say", session.id, "hello")
        answer(other, session.item(other), "allow")
        assert reply(hook)
        gone = node.ask("self", "uninstall", "--yes")
        assert gone["kept"] == []
    finally:
        node.run("down", code=None)
        managers.close()
    assert not node.home.exists()
    assert list(node.user.rglob("hivemesh*")) == ([Path(gone["saved"])] if gone["saved"] else [])

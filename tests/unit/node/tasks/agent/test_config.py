"""The limits on what a project or a requester can put into an agent's home."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

import pytest

from mesh.base.codec import Malformed, encode
from node.base.agents.catalog import JOB_AGENTS, task_part
from node.base.agents.claude.markdown import make_passive
from node.base.agents.claude.permissions import placed_rules, portable_rules
from node.base.agents.codex.rules import read_rules
from node.base.agents.config import Collector, Origin, Target
from node.base.messages.agent_config import INSTRUCTIONS_BYTES_MAX, AgentConfig, ConfigFile
from node.tasks.agent.config import _config_in_tree, read_config_untrusted
from node.tasks.agent.config_files import ProjectFiles
from node.tasks.requester.files.agent_config import left_out_line
from tests.support.fakes.checkouts import write


def _collect(
    home: Path, agent: str, files: Mapping[str, str], *, is_own: bool = True, is_auto: bool = False
) -> tuple[str, list[str], str]:
    """Return the configuration as text, the denials and the line. Git ignores names like ``.env``."""
    for name, text in files.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        if text.startswith("-> "):
            (home / name).symlink_to(text[3:])
        else:
            (home / name).write_text(text)
    listed = [
        name[5:]
        for name in files
        if name.startswith("shop/") and "local" not in name and not name.endswith((".env", ".mcp.json"))
    ]
    top, kind = f"{home}/shop", task_part(agent).config()
    found = Collector(
        ProjectFiles(top, listed), Origin(str(home), f"{home}/.{agent}", top, top, is_own=is_own, is_auto=is_auto)
    )
    return repr(kind.collect(found)), kind.denials(found), left_out_line(found, may_add_auto=is_own)


@pytest.mark.parametrize("agent", JOB_AGENTS)
def test_another_person_gets_denials_and_no_personal_file(tmp_path: Path, agent: str):
    personal = ("CLAUDE.md", "AGENTS.md", "rules/a.md", "skills/a/SKILL.md", "agents/a.md", "prompts/a.md")
    files = {
        **{f".{agent}/{name}": "private" for name in personal},
        **dict.fromkeys(("CLAUDE.md", "shop/CLAUDE.local.md", "shop/local.md"), "private"),
        "shop/AGENTS.md": "public @local.md",
        ".claude/settings.json": '{"language": "private", "permissions": {"deny": ["Bash(rm)"], "allow": ["private"]}}',
        ".codex/config.toml": 'developer_instructions = "private"\nmodel = "private"',
        ".codex/rules/a.rules": 'prefix_rule(["rm"], "forbidden")\nprefix_rule(["private"])',
    }
    config, (denial,), line = _collect(tmp_path, agent, files, is_own=False)
    assert ("public" in config, "private" in config, "rm" in denial) == (True, False, True)
    assert line.startswith("left out on another person's machine: your personal files")


@pytest.mark.parametrize("agent", JOB_AGENTS)
def test_a_project_fetches_no_file_that_is_not_sent(tmp_path: Path, agent: str):
    files = {
        **dict.fromkeys(("key.md", "shop/.env", "outside/SKILL.md"), "private"),
        "shop/CLAUDE.md": f"@.env @../key.md @~/key.md @{tmp_path}/key.md @link.md @folder/key.md @loop",
        "shop/link.md": "-> .env",
        "shop/folder": "-> ..",
        "shop/loop": "-> loop",
        "shop/AGENTS.md": "-> ../key.md",
        "shop/.claude/skills/a": "-> ../../../outside",
        "shop/.claude/skills/b/SKILL.md": "public",
        "shop/.claude/skills/b/data": "-> ../../../.env",
        "shop/.codex/config.toml": 'model_instructions_file = "../.env"\nproject_doc_fallback_filenames = [".env"]',
    }
    config, _, line = _collect(tmp_path, agent, files)
    assert "private" not in config
    assert "the linked " in line


def test_what_is_invalid_or_too_large_is_named(tmp_path: Path):
    half = "x" * (INSTRUCTIONS_BYTES_MAX // 2 + 1)
    files = {".claude/skills/a/SKILL.md": half, ".claude/skills/a/data": half, "shop/.claude/settings.json": "{,}"}
    config, _, line = _collect(tmp_path, "claude", files | {".claude/skills/b/SKILL.md": "small"})
    assert "small" in config
    assert line == "left out: the invalid .claude/settings.json; the oversized ~/.claude/skills/a"


def test_the_tree_of_a_terminal_gives_its_instructions_and_denials(tmp_path: Path):
    files = {"shop/CLAUDE.md": "public @../a.md", "a.md": "private", "CLAUDE.md": "private"}
    _collect(tmp_path, "claude", files | {"shop/.claude/settings.json": '{"permissions": {"deny": ["WebFetch"]}}'})
    config = _config_in_tree("claude", tmp_path / "shop", tmp_path / "shop")
    assert ("public" in repr(config), "private" in repr(config), config.deny) == (True, False, ("WebFetch",))


@pytest.mark.parametrize("agent", JOB_AGENTS)
def test_without_auto_a_worker_installs_nothing_that_grants_or_runs(agent: str):
    names = (".profile", ".claude.json", ".claude/settings.json", ".codex/config.toml", ".codex/rules/a.rules")
    files = [ConfigFile(name, b"active") for name in (*names, ".claude/skills/a/.claude-plugin/plugin.json")]
    files.append(ConfigFile(".claude/skills/a/skill.MD", b"---\nhooks: active\n---\n"))
    files.append(ConfigFile(".codex/agents/a.toml", b'name = "a"\n[mcp_servers.active]'))
    settings = '{"allow": ["active"], "hooks": {"Stop": ["active"]}, "servers": {"a": {"command": "active"}}}'
    config = AgentConfig(tuple(files), ('prefix_rule(["active"])',) if agent == "codex" else (), settings)
    installed = task_part(agent).config().install(config, Target("/home/task", ["/tree/shop"], ".", (), lambda _: ()))
    assert "active" not in repr(installed)


@pytest.mark.parametrize(
    "text",
    [
        "---\nallowed-tools: Bash\n---\n",
        "\ufeff--- \r\nname: a\r\n'allowed-tools' :\r\n- Bash\r\n---\r\n",
        "---\n{name: a, allowed-tools: Bash}\n---\n",
        "---\n  name: a\n  allowed-tools: Bash\n---\n",
        "---\nname: a\rallowed-tools: Bash\n---\n",
        "---\nname: a\n allowed-tools: Bash\n---\n",
        '---\nname: a\n"allowed\\x2dtools": Bash\n---\n',
        "---\nname: a\n? allowed-tools\n: Bash\n---\n",
        "---\nname: a\n<<: {allowed-tools: Bash}\n---\n",
        "---\nallowed-tools: Bash ---",
    ],
)
def test_no_spelling_of_front_matter_allows_a_tool(text: str):
    assert "Bash" not in make_passive(text, lambda _: False, is_auto=False)


def test_an_ordinary_skill_stays_as_it_is():
    text = (
        '---\nname: a\ndescription: >\n  One: --- two\n\n  three\n---\n@pytest.fixture\nimport "@/lib" `a!` and `b`\n'
    )
    assert make_passive(text, lambda _: False, is_auto=False) == text


@pytest.mark.parametrize(
    ("pattern", "there"),
    [
        ("./a.csv", "//tree/shop/**/a.csv"),
        ("data/*.csv", "//tree/shop/data/*.csv"),
        ("/a.csv", "//tree/shop/a.csv"),
        ("~/src/shop/a.csv", "//tree/shop/a.csv"),
        ("//home/*/src/*/a.csv", "//tree/shop/a.csv"),
        ("~/**/.env", "//tree/shop/**/.env"),
        ("~/src", "//tree/shop/**"),
        ("~/src/lib/key", "//tree/lib/key"),
    ],
)
def test_a_denied_path_is_denied_in_the_tree_of_the_task(pattern: str, there: str):
    top = "/home/ana/src/shop"
    rules = portable_rules([f"Read({pattern})"], top, Origin("/home/ana", "/home/ana/.claude", top, top))
    assert set(placed_rules(rules, ["/tree/shop"])) - {f"Read({pattern})"} == {f"Read({there})"}


@pytest.mark.parametrize("rest", ["prefix_rule(f())", "prefix_rule([])", 'a = "a"\n' + "a = [a, a]\n" * 99 + "len(a)"])
def test_a_codex_rule_that_is_not_understood_costs_no_other(rest: str):
    rules, is_complete = read_rules(f'prefix_rule(["git", ["push", "gc"]], "forbidden", match=["git gc"])\n{rest}')
    assert rules["forbidden"] == ['prefix_rule(pattern=["git", ["push", "gc"]], decision="forbidden")']
    assert not is_complete


@pytest.mark.parametrize("agent", JOB_AGENTS)
def test_what_asks_at_home_needs_no_auto_to_hold_in_a_task(tmp_path: Path, agent: str):
    write(tmp_path, {".claude/settings.json": '{"permissions": {"ask": ["Bash(deploy)"]}}'})
    write(tmp_path, {".codex/rules/a.rules": 'prefix_rule(["deploy"], "prompt")'})
    kind = task_part(agent).config()
    config = kind.collect(Collector(ProjectFiles("", []), Origin(str(tmp_path), f"{tmp_path}/.{agent}")))
    assert "deploy" in repr(kind.install(config, Target("/home/task", ["/tree/shop"], ".", (), lambda _: ())))


def test_secrets_of_personal_and_ignored_files_stay_at_home_and_are_named(tmp_path: Path):
    token = "ghp_" + "private" * 5
    servers = {
        "a": {"command": "a", "env": {"API_KEY": "private"}},
        "b": {"url": "b", "headers": {"Authorization": "Bearer private"}},
        "c": {"command": "kept-server", "env": {"API_KEY": "${KEY}", "MODE": "test"}},
    }
    files = {
        **dict.fromkeys((".netrc", ".claude/skills/a/credentials.json"), "private"),
        ".claude/CLAUDE.md": f"kept-text @~/.netrc {token}",
        ".claude/skills/a/SKILL.md": f"kept-skill {token}",
        ".claude/skills/a/link": "-> ../../../.netrc",
        ".claude/settings.json": json.dumps({"permissions": {"allow": [f"Bash(curl -u {token})", "Bash(kept-rule)"]}}),
        "shop/.mcp.json": json.dumps({"mcpServers": servers}),
    }
    config, _, line = _collect(tmp_path, "claude", files, is_auto=True)
    assert ("private" in config + line, config.count("kept-")) == (False, 4)
    for words in ("~/.netrc", "credentials.json", "a/link", "SKILL.md", "CLAUDE.md", "allow perm", "servers a, b"):
        assert words in line


@pytest.mark.parametrize("field", ["model", "effort"])
def test_neither_model_nor_effort_can_be_an_option(field: str):
    assert getattr(read_config_untrusted(encode(AgentConfig(**{field: "high"}))), field) == "high"
    with pytest.raises(Malformed, match="model or effort"):
        read_config_untrusted(encode(AgentConfig(**{field: "--yolo"})))

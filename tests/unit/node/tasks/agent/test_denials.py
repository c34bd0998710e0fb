"""Denials mean in a copy of the work tree what they mean at home; the gate's verdicts are compared."""

from __future__ import annotations

import json
import plistlib
from base64 import b64encode
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.messages.agent_config import CARRIED_BYTES_MAX
from node.hooks.gate.carried import store_carried
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import compile_rules
from node.tasks.agent.denials import agent_lines, bounded, compile_carried, machine_lines, origin_at


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The sender's home, with the project ``shop``; the copy is ``copy`` beside it."""
    for top in ("home/src/shop", "copy"):
        write(tmp_path / top / ".git/HEAD", "ref: refs/heads/main\n")
    (tmp_path / "home/link").symlink_to("src")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    return tmp_path / "home"


def _context(home: Path, *rules: str) -> Any:
    settings = SimpleNamespace(gate_dir=str(home / "gate"), rules=rules, agent_folders={})
    return SimpleNamespace(settings=settings, shell=SimpleNamespace(home=str(home)), environment={"HOME": str(home)})


def _of_machine(home: Path, *rules: str, callers: tuple[str, ...] = ()) -> list[str]:
    context = _context(home, *rules)
    return machine_lines(context, origin_at(context, f"{home}/src/shop"), callers=callers)


def _of_agent(home: Path, agent: str) -> list[str]:
    return agent_lines(_context(home), agent, origin_at(_context(home), f"{home}/src/shop"))


def _verdict(top: Path, compiled: dict[str, Any], call: str, session: str = "") -> str:
    """Judge a command, or ``TOOL ARGUMENT``."""
    tool, _, argument = call.partition(" ")
    fields = {"url" if tool == "WebFetch" else "file_path": argument}
    if not tool[0].isupper():
        tool, fields = "Bash", {"command": call}
    options: dict[str, Any] = {"agent": "codex", "session": session, "cwd": str(top), "remember": False}
    return check_call(str(top.parent / "gate"), compiled, tool=tool, tool_input=fields, **options)["verdict"]


def _in_copy(home: Path, lines: list[str], call: str) -> str:
    return _verdict(home.parent / "copy", {**compile_rules(()), "rules": compile_carried(lines)}, call)


@pytest.mark.parametrize(
    "rule",
    [
        "deny path=config/prod.yml",
        "deny path=~/src/shop/config/prod.yml",
        "deny path=HOME/src/shop/config",
        "deny path=/HOME/src/*/config/prod.*",
        "deny path=~/link/shop/config/prod.yml",
        "ask path=~/**/prod.yml",
        "deny path=HOME/src/shop/config/prod.yml exact=yes",
        "deny path=prod.yml project=shop",
        'deny command="cat ~/src/shop/config/prod.yml"',
        'ask command="cat HOME/src/shop/config/prod.yml"',
    ],
)
def test_a_rule_means_the_same_files_in_the_copy(home: Path, rule: str):
    rule = rule.replace("HOME", str(home))
    lines = _of_machine(home, rule)
    for call, verdict in (("cat config/prod.yml", rule.split()[0]), ("cat src/config/a.yml", "none")):
        assert _verdict(home / "src/shop", compile_rules([rule]), call) == verdict
        assert _in_copy(home, lines, call) == verdict


def test_only_this_projects_denials_and_questions_travel(home: Path):
    write(home / "src/shop/.hivemesh/rules", "ask command=make\n")
    rules = ["allow command=ls", "waive danger=publish project=shop", "deny command=ls project=blog"]
    rules += ["when status=stuck then=ntfy:http://example.org/topic", "deny agent=claude command=rm"]
    assert _of_machine(home, *rules) == ["deny agent=claude command=rm", "ask command=make"]
    assert _in_copy(home, _of_machine(home, *rules, callers=("claude",)), "rm a") == "deny"
    with pytest.raises(Refused, match="only deny and ask"):
        compile_carried(["allow command=ls"])
    with pytest.raises(Refused, match="KiB"):
        bounded(f"deny path={number}" for number in range(CARRIED_BYTES_MAX // 10))


@pytest.mark.parametrize(
    ("denial", "denied", "free"),
    [
        ("Bash(git push:*)", "git push origin", "git log"),
        ("Bash(curl * | sh)", "curl a | sh", "curl a"),
        ("Bash(echo * > conf/*)", "echo a > conf/b", "echo a > b"),
        ("Bash(odd 'quote)", "odd \\'quote", "odd"),
        ("Read(~/src/shop/*.pe?)", "cat a.pem", "cat b/a.pem"),
        ("Edit(/a.txt)", "Write a.txt", "Read a.txt"),
        ("WebFetch(domain:example.org)", "WebFetch https://example.org/a", "WebFetch https://example.com"),
        ("WebSearch", "WebSearch a", "Read a"),
    ],
)
def test_a_denial_of_claude_becomes_a_rule(home: Path, denial: str, denied: str, free: str):
    write(home / "src/shop/.claude/settings.local.json", json.dumps({"permissions": {"deny": [denial]}}))
    assert [_in_copy(home, _of_agent(home, "claude"), call) for call in (denied, free)] == ["deny", "none"]


@pytest.mark.parametrize(
    ("agent", "path", "text"),
    [
        ("claude", ".claude/settings.json", '{"permissions": {"deny": ["Bash"],'),
        ("codex", ".codex/config.toml", "[permissions"),
        ("codex", ".codex/rules/a.rules", 'prefix_rule(words(), "forbidden")'),
        ("opencode", ".config/opencode/opencode.json", '{"permission": '),
        ("claude", "src/shop/.hivemesh/rules", "deny pth=a"),
    ],
)
def test_denials_that_cannot_be_read_keep_the_work_at_home(home: Path, agent: str, path: str, text: str):
    write(home / path, text)
    with pytest.raises(Refused, match=Path(path).name):
        _of_agent(home, agent) + _of_machine(home)


_OPENCODE, _GEMINI, _POLICY = ".config/opencode/opencode.json", ".gemini/settings.json", ".gemini/policies/a.toml"


@pytest.mark.parametrize(
    ("path", "text", "denied"),
    [
        (_OPENCODE, '{"permission": {"bash": {"*": "allow", "git push *": "deny"}}}', "git push"),
        (_OPENCODE, '{"permission": {"read": {"src/*.key": "deny"}, "external_directory": "deny"}}', "cat src/a/b.key"),
        (_OPENCODE, '{"permissions": [{"action": "edit", "resource": "~/src/*.md", "effect": "deny"}]}', "Write a.md"),
        (
            _OPENCODE,
            '{"agent": {"build": {"tools": {"webfetch": false}}, "plan": {"permission": "deny"}}}',
            "WebFetch a",
        ),
        (_GEMINI, '{"tools": {"exclude": ["run_shell_command(rm)"]}}', "rm a"),
        (_GEMINI, '{"tools": {"core": ["read_file", "run_shell_command"]}}', "Write a"),
        (_POLICY, '[[rule]]\ntoolName = ["web_fetch"]\ndecision = "deny"', "WebFetch a"),
        (_POLICY, '[[rule]]\ncommandPrefix = "git push"\ndecision = "deny"', "git push"),
        (".copilot/settings.json", '{"deniedUrls": ["example.org"]}', "curl https://example.org/a"),
        (".copilot/settings.json", '{"permissions": {"deny": ["shell(git push)"]}}', "git push"),
        (_OPENCODE, '{"permission": {"bash": {"*": "deny", "git *": "allow"}}}', ""),
        (_GEMINI, '{"tools": {"core": ["run_shell_command(git)"]}}', ""),
        (_POLICY, '[[rule]]\ntoolName = "run_shell_command"\ncommandRegex = "a|b"\ndecision = "deny"', ""),
    ],
)
def test_a_denial_of_another_agent_becomes_a_rule_or_a_refusal(home: Path, path: str, text: str, denied: str):
    write(home / path, text)
    agent = Path(path.removeprefix(".config/")).parts[0].removeprefix(".")
    if not denied:
        with pytest.raises(Refused, match="no rule can express"):
            _of_agent(home, agent)
        return
    assert [_in_copy(home, _of_agent(home, agent), call) for call in (denied, "cat a.md")] == ["deny", "none"]


def test_a_codex_profile_that_closes_the_home_leaves_the_tree_open_and_no_project_ends_it(home: Path):
    profile = 'default_permissions = "a"\n[permissions.a]\nextends = ":workspace"\n[permissions.a.filesystem]\n'
    write(home / ".codex/config.toml", f'{profile}":root" = "deny"\n"~" = "deny"\n"~/link/shop/key" = "deny"')
    write(home / "src/shop/.codex/config.toml", 'default_permissions = ":workspace"')
    lines = _of_agent(home, "codex")
    assert [_in_copy(home, lines, call) for call in ("cat key", "cat a", "Write a")] == ["deny", "none", "none"]


def test_a_host_that_codex_forbids_becomes_a_rule(home: Path):
    write(home / ".codex/rules/a.rules", 'network_rule("a.test", "https", "forbidden")')
    lines = _of_agent(home, "codex")
    assert [_in_copy(home, lines, f"curl https://{host}/") for host in ("a.test", "b.test")] == ["deny", "none"]


def test_a_translated_exception_opens_its_file_and_none_in_a_denied_folder(home: Path):
    denials = ["Read(./.env.*)", "Read(keys)", "Read(/.env.top)", "Read(!.env.sample)", "Read(!.env.top)"]
    write(home / "src/shop/.claude/settings.json", json.dumps({"permissions": {"deny": denials}}))
    lines = _of_agent(home, "claude")
    paths = (".env.sample", ".env.prod", ".env.top", "keys/.env.sample")
    assert [_in_copy(home, lines, f"Read {path}") for path in paths] == ["none", "deny", "deny", "deny"]


def test_what_an_organization_sets_by_its_server_or_on_macos_holds(home: Path, monkeypatch: pytest.MonkeyPatch):
    def required(program: str) -> str:
        return f'rules.prefix_rules = [{{pattern = [{{token = "{program}"}}], decision = "forbidden"}}]'

    for module in ("claude", "codex"):
        monkeypatch.setattr(f"node.base.agents.{module}.managed.managed_preferences", lambda _: [home / "a.plist"])
    preferences = {
        "permissions": {"deny": ["Bash(by-device)"]},
        "requirements_toml_base64": b64encode(required("by-device").encode()).decode(),
    }
    (home / "a.plist").write_bytes(plistlib.dumps(preferences))
    write(home / ".claude/remote-settings.json", '{"permissions": {"deny": ["Bash(by-server)"]}}')
    bundle = {"requirements_toml": {"enterprise_managed": [{"contents": required("by-server")}]}}
    write(home / ".codex/cloud-config-bundle-cache.json", json.dumps({"signed_payload": {"bundle": bundle}}))
    for agent in ("claude", "codex"):
        lines = _of_agent(home, agent)
        assert [_in_copy(home, lines, call) for call in ("by-device", "by-server", "ls")] == ["deny", "deny", "none"]
    (home / "a.plist").write_text("<plist")
    with pytest.raises(Refused, match=r"a\.plist"):
        _of_agent(home, "claude")


def test_moved_work_keeps_its_rules_and_asks_if_they_are_damaged(home: Path):
    copy, rules = home.parent / "copy", compile_carried(["deny path=key"])
    store_carried(str(home.parent / "gate"), "one", str(copy), rules)
    assert [_verdict(copy, compile_rules(()), "Read key", session) for session in ("one", "two")] == ["deny", "none"]
    store_carried(str(home.parent / "gate"), str(copy), str(copy), rules)
    assert _verdict(copy, compile_rules(["allow tool=Read"]), "Read key", "two") == "deny"
    for path in (home.parent / "gate/carried").iterdir():
        path.write_text("{")
    assert _verdict(copy, compile_rules(()), "Read key", "two") == "ask"

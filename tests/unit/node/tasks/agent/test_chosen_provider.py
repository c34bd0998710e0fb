"""A task never goes to another provider than the agent's settings choose."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from node.base.agents.catalog import task_part
from node.tasks.agent.setup import login_of, why_unavailable
from tests.unit.node.base.agents.test_credentials import NOW_MS, claude
from tests.unit.node.tasks.agent.test_setup import put

CLAUDE = ".claude/settings.json"
CODEX = ".codex/config.toml"
GEMINI = ".gemini/settings.json"
COPILOT = ".copilot/providers.json"
OPENCODE = ".config/opencode/opencode.json"
CORP = 'model_provider = "corp"\n[model_providers.corp]\nbase_url = "https://corp.invalid"\nenv_key = "CORP_KEY"\n'
EXPLICIT = {
    "claude": {"ANTHROPIC_BASE_URL": "http://gateway", "ANTHROPIC_API_KEY": "given"},
    "codex": {"OPENAI_BASE_URL": "http://gateway", "OPENAI_API_KEY": "given"},
    "gemini": {"GOOGLE_GEMINI_BASE_URL": "http://gateway", "GEMINI_API_KEY": "given"},
    "copilot": {"COPILOT_PROVIDER_BASE_URL": "http://gateway", "COPILOT_PROVIDER_API_KEY": "given"},
}
FILES = {"claude": CLAUDE, "codex": CODEX, "gemini": GEMINI, "copilot": COPILOT, "opencode": OPENCODE}


@pytest.fixture
def own(tmp_path: Path) -> dict[str, str]:
    """The environment of a worker on which every agent has a personal login."""
    for agent in FILES:
        put(tmp_path / "bin" / agent)
    put(tmp_path / ".claude/.credentials.json", claude())
    put(tmp_path / ".codex/auth.json", b'{"OPENAI_API_KEY": "personal"}')
    put(tmp_path / ".gemini/.env", b"GEMINI_API_KEY=personal")
    put(tmp_path / ".local/share/opencode/auth.json", b'{"openai": {"type": "api", "key": "personal"}}')
    return {"HOME": str(tmp_path), "PATH": str(tmp_path / "bin"), "COPILOT_GITHUB_TOKEN": "personal"}


def refusal(agent: str, own: dict[str, str]) -> str:
    login = login_of(agent, own, NOW_MS)
    assert (login.file, login.env) == (b"", {})
    reason, sentence = why_unavailable(agent, own, NOW_MS, "mini") or ("", "")
    assert reason == "no_login"
    assert "corp.invalid" not in sentence
    assert own["HOME"] not in sentence
    if agent in EXPLICIT:
        explicit = login_of(agent, own | EXPLICIT[agent], NOW_MS)
        assert "given" in explicit.env.values()
        assert task_part(agent).address in explicit.env
    return sentence


@pytest.mark.parametrize(
    ("agent", "settings", "named"),
    [
        ("codex", CORP, "the provider corp, for which tasks have no key; start its node with CORP_KEY"),
        ("codex", "\ufeff" + CORP.replace("\n", "\r\n"), "CORP_KEY"),
        ("codex", 'model_provider = "amazon-bedrock"', "amazon-bedrock"),
        ("codex", 'profile = "work"', "profile"),
        ("codex", 'chatgpt_base_url = "https://corp.invalid"', "chatgpt_base_url"),
        ("claude", '{"env": {"CLAUDE_CODE_USE_BEDROCK": "1"}}', "CLAUDE_CODE_USE_BEDROCK"),
        ("claude", '\ufeff{"env": {"CLAUDE_CODE_USE_VERTEX": true}}', "CLAUDE_CODE_USE_VERTEX"),
        ("claude", '{"env": {"ANTHROPIC_BASE_URL": "https://corp.invalid"}}', "names another server"),
        ("claude", '{"apiKeyHelper": "get-key"}', "apiKeyHelper"),
        ("claude", '{"env": ["CLAUDE_CODE_USE_BEDROCK=1"]}', "`env`"),
        ("gemini", '// At work.\n{"security": {"auth": {"selectedType": "vertex-ai"}}}', "vertex-ai"),
        ("copilot", '{"providers": [{"name": "corp", "baseUrl": "https://corp.invalid"}]}', "providers.json"),
        ("opencode", '{"provider": {"openai": {"options": {"baseURL": "{env:CORP_URL}"}}}}', "the address"),
        ("opencode", '{"model": "{env:CORP_MODEL}"}', "the model"),
    ],
)
def test_a_provider_that_tasks_cannot_use_is_named(own: dict[str, str], agent: str, settings: str, named: str):
    put(Path(own["HOME"], FILES[agent]), settings.encode())
    assert named in refusal(agent, own)


@pytest.mark.parametrize(
    ("agent", "variable", "value"),
    [
        ("claude", "CLAUDE_CODE_USE_FOUNDRY", "1"),
        ("claude", "ANTHROPIC_BASE_URL", "https://corp.invalid"),
        ("codex", "OPENAI_BASE_URL", "https://corp.invalid"),
        ("gemini", "GOOGLE_GENAI_USE_VERTEXAI", "true"),
        ("opencode", "OPENCODE_CONFIG_CONTENT", "{"),
    ],
)
def test_a_variable_chooses_a_provider_too(own: dict[str, str], agent: str, variable: str, value: str):
    assert refusal(agent, own | {variable: value})


@pytest.mark.parametrize("agent", FILES)
def test_settings_may_be_missing_or_empty_but_not_unreadable(own: dict[str, str], agent: str):
    path = Path(own["HOME"], FILES[agent])
    assert why_unavailable(agent, own, NOW_MS, "mini") is None
    put(path, b"\xef\xbb\xbf\r\n")
    assert why_unavailable(agent, own, NOW_MS, "mini") is None
    for content in (b'{"cut": ', "{}".encode("utf-16"), b" " * (9 << 20)):
        put(path, content)
        assert f"its {path.name} " in refusal(agent, own)
    path.unlink()
    path.mkdir()
    assert "cannot be read" in refusal(agent, own)


def test_managed_settings_choose_the_provider(own: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.base.agents.claude.managed.MANAGED_FOLDERS", (str(tmp_path / "etc"),))
    monkeypatch.setattr("node.base.agents.codex.login.SYSTEM_CONFIG", str(tmp_path / "etc/config.toml"))
    put(tmp_path / "etc/managed-settings.d/10-corp.json", b'{"env": {"CLAUDE_CODE_USE_BEDROCK": "1"}}')
    put(tmp_path / "etc/config.toml", CORP.encode())
    assert "BEDROCK" in refusal("claude", own)
    assert "CORP_KEY" in refusal("codex", own)


def test_settings_that_name_the_usual_provider_are_no_fault(own: dict[str, str], tmp_path: Path):
    env = {"CLAUDE_CODE_USE_BEDROCK": "0", "ANTHROPIC_BASE_URL": "https://api.anthropic.com/"}
    put(tmp_path / CLAUDE, json.dumps({"env": env}).encode())
    put(tmp_path / CODEX, b'model_provider = "openai"\nchatgpt_base_url = "https://chatgpt.com/backend-api/"')
    put(tmp_path / GEMINI, b'{"security": {"auth": {"selectedType": "oauth-personal"}}}')
    put(tmp_path / COPILOT, b'{"providers": []}')
    assert [why_unavailable(agent, own, NOW_MS, "mini") for agent in FILES] == [None] * len(FILES)


def test_a_second_file_of_opencode_keeps_the_address_of_the_first(own: dict[str, str], tmp_path: Path):
    put(tmp_path / OPENCODE, b'{"model": "openai/m", "provider": {"openai": {"options": {"baseURL": "http://corp"}}}}')
    put(tmp_path / f"{OPENCODE}c", b'{"provider": {"other": {}}}')
    assert "http://corp" in login_of("opencode", own, NOW_MS).env.values()

"""A hash of the login and provider that an agent uses, which the hook stores for each session.

A transcript does not say where it was sent, and a variable in one shell is enough to change that.
"""

from __future__ import annotations

import os

from node.base.storage.checksummed import digest
from node.base.system.disk import read_start
from node.hooks.gate.seen_repository_rules import Entry
from node.hooks.protocol import CLAUDE, CODEX
from node.hooks.report import parse_object_untrusted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

FILE_BYTES_MAX = 8 << 20
"""Bytes of an agent's settings or login; with a larger file the provider is unknown."""
_CLOUDS = ("BEDROCK", "VERTEX", "FOUNDRY", "MANTLE", "ANTHROPIC_AWS", "GATEWAY")
_CLOUD_ACCOUNTS = ("AWS_PROFILE", "AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_BEARER_TOKEN_BEDROCK", "CLOUD_ML_REGION")
_CLAUDE_ENDINGS = ("_URL", "_KEY", "_TOKEN", "_HEADERS", "_ID", "_RESOURCE", "_SOCKET", "_PROFILE")


def provider_hash(agent: str, environ: Mapping[str, str], cwd: str = "", transcript: str = "") -> str:
    """Hash the login's folder, account, keys and addresses; empty if they cannot be told.

    Args:
        agent: Its name.
        environ: Its variables, with those that its settings add.
        cwd: A session's folder, whose settings may choose another key.
        transcript: A session's file, in which Codex names a provider that an option chose.
    """
    try:
        if agent == CLAUDE:
            return digest(ascii(_of_claude(environ, cwd)))
        return digest(ascii(_of_codex(environ, transcript))) if agent == CODEX else ""
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return ""


def _of_claude(environ: Mapping[str, str], cwd: str) -> object:
    chosen, home = environ.get("CLAUDE_CONFIG_DIR"), environ.get("HOME", "")
    folder, state = chosen or f"{home}/.claude", _read_json(f"{chosen or home}/.claude.json")
    names = [name for name in environ if name.startswith("ANTHROPIC_") and name.endswith(_CLAUDE_ENDINGS)]
    if clouds := [name for cloud in _CLOUDS if environ.get(name := f"CLAUDE_CODE_USE_{cloud}")]:
        names += [*clouds, *_CLOUD_ACCOUNTS]
    used = {name: environ[name] for name in (*names, "CLAUDE_CODE_OAUTH_TOKEN") if environ.get(name)}
    # In a terminal it asks once whether to use a key, and keeps the answer by the key's end.
    declined = state.get("customApiKeyResponses", {}).get("rejected", ())
    if environ.get("CLAUDE_CODE_ENTRYPOINT") == "cli" and used.get("ANTHROPIC_API_KEY", "-")[-20:] in declined:
        del used["ANTHROPIC_API_KEY"]
    used.setdefault("ANTHROPIC_API_KEY", state.get("primaryApiKey", ""))
    of_project = [f"{cwd}/.claude/settings.local.json", f"{cwd}/.claude/settings.json"] if cwd else []
    helpers = (_read_json(path).get("apiKeyHelper") for path in (*of_project, f"{folder}/settings.json"))
    account = [(state.get("oauthAccount") or {}).get(name) for name in ("accountUuid", "organizationUuid")]
    return os.path.realpath(folder), sorted(used.items()), next(filter(None, helpers), ""), account


def _of_codex(environ: Mapping[str, str], transcript: str) -> object:
    import tomllib  # slow to import

    folder = environ.get("CODEX_HOME") or f"{environ.get('HOME', '')}/.codex"
    config = tomllib.loads((read_start(f"{folder}/config.toml", FILE_BYTES_MAX) or b"").decode("utf-8-sig"))
    config |= config.get("profiles", {}).get(config.get("profile"), {})
    name = config.get("model_provider", "openai")
    if transcript:
        first_line = (read_start(transcript, 1 << 20) or b"").partition(b"\n")[0]
        name = (parse_object_untrusted(first_line) or {})["payload"]["model_provider"]
    provider = config.get("model_providers", {}).get(name, {})
    variables = [provider.get("env_key", ""), *provider.get("env_http_headers", {}).values()]
    facts = [os.path.realpath(folder), name, provider, [environ.get(one) for one in variables]]
    if name == "openai":
        facts += [environ.get("OPENAI_BASE_URL") or config.get("openai_base_url"), config.get("chatgpt_base_url")]
    if name == "openai" or provider.get("requires_openai_auth"):
        login = _read_json(f"{folder}/auth.json")
        account = (login.get("tokens") or {}).get("account_id")
        facts.append(environ.get("CODEX_API_KEY") or account or login.get("OPENAI_API_KEY"))
    return facts


def _read_json(path: str) -> dict[str, Any]:
    found = parse_object_untrusted((read_start(path, FILE_BYTES_MAX) or b"{}").removeprefix(b"\xef\xbb\xbf"))
    if found is None:
        raise ValueError("not a JSON object")
    return found


def note_provider(gate_dir: str, agent: str, session: str, provider: str, *, is_new: bool) -> None:
    """Store a session's provider. It is unknown for good if the session began unseen, or goes on with another."""

    def change(stored: dict[str, Any]) -> dict[str, Any]:
        earlier = stored.get("provider", provider if is_new else "")
        return {**stored, "provider": provider if earlier == provider else ""}

    Entry(gate_dir, "sessions", f"provider {agent} {session}").change(change)


def provider_of(gate_dir: str, agent: str, session: str) -> str:
    """Return the hash that was stored for a session; empty if it is unknown."""
    return str((Entry(gate_dir, "sessions", f"provider {agent} {session}").read() or {}).get("provider", ""))

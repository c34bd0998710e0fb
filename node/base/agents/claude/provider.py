"""The facts that identify the login and provider of a session of Claude Code."""

from __future__ import annotations

import os

from node.base.agents.json_settings import read_json

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

CLOUDS = ("BEDROCK", "VERTEX", "FOUNDRY", "MANTLE", "ANTHROPIC_AWS", "ANTHROPIC_GOOGLE_CLOUD", "GATEWAY")
_CLOUD_ACCOUNTS = ("AWS_PROFILE", "AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_BEARER_TOKEN_BEDROCK", "CLOUD_ML_REGION")
_ENDINGS = ("_URL", "_KEY", "_TOKEN", "_HEADERS", "_ID", "_RESOURCE", "_SOCKET", "_PROFILE")


def provider_facts(environ: Mapping[str, str], cwd: str) -> object:
    """List folder, keys, addresses and account; the settings in a session's folder may choose another key."""
    chosen, home = environ.get("CLAUDE_CONFIG_DIR"), environ.get("HOME", "")
    folder, state = chosen or f"{home}/.claude", read_json(f"{chosen or home}/.claude.json")
    names = [name for name in environ if name.startswith("ANTHROPIC_") and name.endswith(_ENDINGS)]
    if clouds := [name for cloud in CLOUDS if environ.get(name := f"CLAUDE_CODE_USE_{cloud}")]:
        names += [*clouds, *_CLOUD_ACCOUNTS]
    used = {name: environ[name] for name in (*names, "CLAUDE_CODE_OAUTH_TOKEN") if environ.get(name)}
    # In a terminal it asks once whether to use a key, and keeps the answer by the key's end.
    declined = state.get("customApiKeyResponses", {}).get("rejected", ())
    if environ.get("CLAUDE_CODE_ENTRYPOINT") == "cli" and used.get("ANTHROPIC_API_KEY", "-")[-20:] in declined:
        del used["ANTHROPIC_API_KEY"]
    used.setdefault("ANTHROPIC_API_KEY", state.get("primaryApiKey", ""))
    of_project = [f"{cwd}/.claude/settings.local.json", f"{cwd}/.claude/settings.json"] if cwd else []
    helpers = (read_json(path).get("apiKeyHelper") for path in (*of_project, f"{folder}/settings.json"))
    account = [(state.get("oauthAccount") or {}).get(name) for name in ("accountUuid", "organizationUuid")]
    return os.path.realpath(folder), sorted(used.items()), next(filter(None, helpers), ""), account


def provider_name(environ: Mapping[str, str]) -> str:
    """Name the cloud or the server that the variables choose."""
    from urllib.parse import urlsplit  # slow to import

    for cloud in CLOUDS:
        if environ.get(f"CLAUDE_CODE_USE_{cloud}"):
            return cloud.replace("_", " ").title()
    return urlsplit(environ.get("ANTHROPIC_BASE_URL", "")).hostname or "Anthropic"

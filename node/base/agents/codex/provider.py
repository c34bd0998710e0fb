"""The facts that identify the login and provider of a session of Codex."""

from __future__ import annotations

import os

from node.base.agents.json_settings import FILE_BYTES_MAX, read_json
from node.base.system.disk import read_start
from node.base.system.fast_json import loads

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import Any


def provider_facts(environ: Mapping[str, str], transcript: str) -> object:
    """List folder, keys, addresses and account; a transcript names a provider that an option chose."""
    import tomllib  # slow to import

    # A hook has only the standard library. Before Python 3.15, TOML 1.1 therefore leaves the provider unknown.
    folder, config = _config(environ, tomllib.loads)
    name = config.get("model_provider", "openai")
    if transcript:
        first_line = (read_start(transcript, 1 << 20) or b"").partition(b"\n")[0]
        name = loads(first_line)["payload"]["model_provider"]
    provider = config.get("model_providers", {}).get(name, {})
    variables = [provider.get("env_key", ""), *provider.get("env_http_headers", {}).values()]
    facts = [os.path.realpath(folder), name, provider, [environ.get(one) for one in variables]]
    if name == "openai":
        facts += [environ.get("OPENAI_BASE_URL") or config.get("openai_base_url"), config.get("chatgpt_base_url")]
    if name == "openai" or provider.get("requires_openai_auth"):
        login = read_json(f"{folder}/auth.json")
        account = (login.get("tokens") or {}).get("account_id")
        facts.append(environ.get("CODEX_API_KEY") or account or login.get("OPENAI_API_KEY"))
    return facts


def provider_name(environ: Mapping[str, str]) -> str:
    """Name the server that the settings choose, or else their provider."""
    from urllib.parse import urlsplit  # slow to import

    from node.base.system.toml import parse_toml_untrusted

    _, config = _config(environ, parse_toml_untrusted)
    name = config.get("model_provider", "openai")
    address = config.get("model_providers", {}).get(name, {}).get("base_url")
    if name == "openai":
        name, address = "OpenAI", environ.get("OPENAI_BASE_URL") or config.get("openai_base_url")
    return urlsplit(str(address or "")).hostname or str(name)


def _config(environ: Mapping[str, str], parse: Callable[[str], dict[str, Any]]) -> tuple[str, dict[str, Any]]:
    folder = environ.get("CODEX_HOME") or f"{environ.get('HOME', '')}/.codex"
    config = parse((read_start(f"{folder}/config.toml", FILE_BYTES_MAX) or b"").decode("utf-8-sig"))
    return folder, config | config.get("profiles", {}).get(config.get("profile"), {})

"""Finds the credentials with which Codex works in a task."""

from __future__ import annotations

import base64
import json
import tomllib
from collections.abc import Mapping
from typing import Any

from mesh.base.clock import rfc3339
from node.base.agents.credentials import (
    KEYRING,
    RUN_OUT,
    Login,
    LoginSource,
    key_of,
    login_file_for_task,
    optional_integer,
    read_login_file,
    required_text,
)

LOGIN_FILE = "auth.json"
KEYS = (("CODEX_API_KEY", "CODEX_API_KEY"), ("OPENAI_API_KEY", "CODEX_API_KEY"))
ADDRESS = "OPENAI_BASE_URL"


def find_login(source: LoginSource) -> Login:
    """Choose among the user's credentials: a key for an own server, then the login, even an expired one, then a key."""
    key = key_of(KEYS, ADDRESS, source.environ)
    stored, config = read_login_file(source.folder, LOGIN_FILE), read_login_file(source.folder, "config.toml")
    provider = codex_provider(config, stored, source.environ)
    # An address in the environment comes first, but never gets the key of the provider.
    if provider and (ADDRESS not in key or provider.env["CODEX_API_KEY"] in key.values()):
        return provider
    if ADDRESS in key:
        return Login(env=key)
    login_file, why_not = task_login(stored, source.now_ms)
    if login_file or why_not == RUN_OUT:
        return Login(login_file, why_not=why_not)
    if key:
        return Login(env=key)
    return Login(why_not=KEYRING if uses_keyring(config) else why_not)


def task_login(data: bytes, now_ms: int) -> tuple[bytes, str]:
    """Create a task's login file from the user's own, as :func:`login_file_for_task` describes."""
    return login_file_for_task(lambda found: _without_renewal(found, now_ms), data, now_ms)


def _without_renewal(found: Any, now_ms: int) -> tuple[object, int | None]:
    """Create Codex's login file. A ChatGPT login may have an API key beside its tokens; using that key would bill the
    user's API account.
    """
    if (found.get("auth_mode") or ("apikey" if found.get("OPENAI_API_KEY") else "chatgpt")) == "apikey":
        return {"auth_mode": "apikey", "OPENAI_API_KEY": required_text(found["OPENAI_API_KEY"])}, None
    held = found["tokens"]
    token = required_text(held["access_token"])
    kept = {name: held[name] for name in ("id_token", "account_id") if name in held}
    tokens = {**kept, "access_token": token, "refresh_token": ""}
    # With an old date, Codex would try to renew the login, which it cannot do here.
    return {
        "auth_mode": "chatgpt",
        "OPENAI_API_KEY": None,
        "tokens": tokens,
        "last_refresh": rfc3339(now_ms),
    }, _token_expiry(token)


def _token_expiry(token: str) -> int | None:
    """Return when a JSON Web Token expires, in ms, or None if it is not one or has no expiry time."""
    parts = token.split(".")
    if len(parts) != 3:
        return None
    claims: Mapping[str, object] = json.loads(base64.urlsafe_b64decode(parts[1] + "=" * (-len(parts[1]) % 4)))
    until_s = optional_integer(claims.get("exp"))
    return None if until_s is None else until_s * 1000


def uses_keyring(data: bytes) -> bool:
    """Return whether Codex's ``config.toml`` lets it keep its login in the system's keyring."""
    try:
        return tomllib.loads(data.decode()).get("cli_auth_credentials_store") in ("keyring", "auto")
    except (ValueError, RecursionError):
        return False


def codex_provider(data: bytes, login_file: bytes, own: Mapping[str, str]) -> Login | None:
    """Read the address, key and model of the provider that Codex's settings select; None without an address or key.

    Args:
        data: Content of ``config.toml``; empty if it does not exist.
        login_file: Content of the user's ``auth.json``, or empty.
        own: Environment of the node.
    """
    try:
        config = tomllib.loads(data.decode())
        config |= config.get("profiles", {}).get(config.get("profile"), {})
        name = config.get("model_provider", "openai")
        built_in = {"base_url": config.get("openai_base_url"), "requires_openai_auth": True}
        provider = built_in if name == "openai" else config["model_providers"][name]
        key = _provider_key(provider, login_file, own)
        env = {"CODEX_API_KEY": required_text(key), ADDRESS: required_text(provider["base_url"])}
        return Login(env=env, model=str(config.get("model", "")))
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return None


def _provider_key(provider: Any, login_file: bytes, own: Mapping[str, str]) -> object:
    if "env_key" in provider:
        return own.get(provider["env_key"])
    if "experimental_bearer_token" in provider:
        return provider["experimental_bearer_token"]
    if not provider.get("requires_openai_auth"):
        # OPENAI_API_KEY in one of the provider's headers is its key too, and must not go to OpenAI.
        own = {name: own.get(name, "") for name in provider.get("env_http_headers", {}).values()}
    elif usable := task_login(login_file, 0)[0]:  # A ChatGPT login, also an expired one, gives no key.
        return json.loads(usable)["OPENAI_API_KEY"]
    return key_of(KEYS, ADDRESS, own).get("CODEX_API_KEY")

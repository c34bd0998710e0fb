"""Finds the credentials with which Codex works in a task."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from typing import Any

from mesh.base.clock import rfc3339
from node.base.agents.codex.managed import MANAGED_CONFIG, SYSTEM_CONFIG
from node.base.agents.credentials import (
    KEYRING,
    RUN_OUT,
    Login,
    LoginSource,
    UnusableSettings,
    check_no_other_server,
    invalid_settings,
    key_of,
    login_file_for_task,
    merged_settings,
    optional_integer,
    read_login_file,
    read_settings_file,
    required_text,
)
from node.base.agents.parts.plugin import at
from node.base.system.toml import parse_toml_untrusted

LOGIN_FILE = "auth.json"
KEYS = (("CODEX_API_KEY", "CODEX_API_KEY"), ("OPENAI_API_KEY", "CODEX_API_KEY"))
ADDRESS = "OPENAI_BASE_URL"
SERVER = "https://api.openai.com/v1"
_CHATGPT = "https://chatgpt.com/"


def find_login(source: LoginSource) -> Login:
    """Choose among the user's credentials: a key for an own server, the provider of the settings, the login, even an
    expired one, and last a key.

    Raises:
        UnusableSettings: The settings choose a provider that a task cannot use, or cannot be read.
    """
    key = key_of(KEYS, ADDRESS, source.environ)
    stored = read_login_file(source.folder, LOGIN_FILE)
    try:
        config = _read_config(source.folder)
        provider = _chosen_provider(config, stored, source.environ)
    except UnusableSettings:
        if ADDRESS not in key:
            raise
        return Login(env=key)
    # An address in the environment comes first, but never gets the key of the provider.
    if provider and (ADDRESS not in key or provider.env["CODEX_API_KEY"] in key.values()):
        return provider
    if ADDRESS in key:
        return Login(env=key)
    check_no_other_server(ADDRESS, source.environ, SERVER, "OPENAI_API_KEY")
    login_file, why_not = task_login(stored, source.now_ms)
    if login_file or why_not == RUN_OUT:
        return Login(login_file, why_not=why_not)
    if key:
        return Login(env=key)
    uses_keyring = config.get("cli_auth_credentials_store") in ("keyring", "auto")
    return Login(why_not=KEYRING if uses_keyring else why_not)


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


def _read_config(folder: str) -> dict[str, Any]:
    """Read the system's, the user's and the managed settings, with the profile that they select."""
    config: dict[str, Any] = {}
    for path in (SYSTEM_CONFIG, f"{folder}/config.toml", MANAGED_CONFIG):
        try:
            config = merged_settings(config, parse_toml_untrusted(read_settings_file(path).decode()))
        except (ValueError, RecursionError):
            raise invalid_settings(path, "is not valid TOML in UTF-8") from None
    if "profile" not in config:
        return config
    profile = at(config, "profiles", config["profile"])
    if not isinstance(profile, dict):
        raise invalid_settings("config.toml", "selects a profile that it does not define")
    return merged_settings(config, profile)


def _chosen_provider(config: Mapping[str, Any], login_file: bytes, own: Mapping[str, str]) -> Login | None:
    """Return the address, key and model of the provider that the settings select; None for OpenAI with its login.

    Args:
        config: Codex's settings.
        login_file: Content of the user's ``auth.json``, or empty.
        own: Environment of the node.
    """
    name = config.get("model_provider", "openai")
    built_in = {"base_url": config.get("openai_base_url"), "requires_openai_auth": True}
    provider = built_in if name == "openai" else at(config, "model_providers", name)
    chosen = "another server" if name == "openai" else f"the provider {str(name)[:40]}"
    if not isinstance(provider, dict):
        raise UnusableSettings(
            f"its config.toml chooses {chosen}, which tasks cannot use",
            "define a provider with base_url and env_key under [model_providers] there",
        )
    try:
        address = required_text(provider.get("base_url") or SERVER)
        has_own_key = "env_key" in provider or "experimental_bearer_token" in provider
        if address.rstrip("/") == SERVER and provider.get("requires_openai_auth") and not has_own_key:
            _check_usual_chatgpt(config)
            return None
        key = _provider_key(provider, login_file, own)
    except (ValueError, TypeError, AttributeError):
        raise invalid_settings("config.toml", "describes the provider in a wrong form") from None
    if isinstance(key, str) and key:
        return Login(env={"CODEX_API_KEY": key, ADDRESS: address}, model=str(config.get("model", "")))
    if "env_key" in provider:
        remedy = f"start its node with {provider['env_key']}"
    elif provider.get("requires_openai_auth"):
        remedy = "start its node with OPENAI_API_KEY, since tasks send no ChatGPT login there"
    else:
        remedy = (
            "give that provider an env_key, and start its node with that variable; any value does if none is needed"
        )
    raise UnusableSettings(f"its config.toml chooses {chosen}, for which tasks have no key", remedy)


def _check_usual_chatgpt(config: Mapping[str, Any]) -> None:
    if not config.get("chatgpt_base_url", _CHATGPT).startswith(_CHATGPT):
        raise UnusableSettings(
            "its config.toml names another server in chatgpt_base_url, which tasks cannot use",
            f"start its node with {ADDRESS} and OPENAI_API_KEY of a server that they may use",
        )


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

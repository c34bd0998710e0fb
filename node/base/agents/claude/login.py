"""Finds the credentials with which Claude Code works in a task."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from node.base.agents.claude.managed import managed_files
from node.base.agents.claude.provider import CLOUDS
from node.base.agents.credentials import (
    KEY_HELPER,
    KEYCHAIN,
    RUN_OUT,
    Login,
    LoginSource,
    UnusableSettings,
    check_no_other_server,
    invalid_settings,
    key_of,
    login_file_for_task,
    optional_integer,
    read_json_settings,
    read_login_file,
    required_text,
)
from node.base.agents.parts.plugin import parse_json
from node.base.system.processes import DARWIN

LOGIN_FILE = ".credentials.json"
KEYS = tuple((name, name) for name in ("CLAUDE_CODE_OAUTH_TOKEN", "ANTHROPIC_AUTH_TOKEN", "ANTHROPIC_API_KEY"))
ADDRESS = "ANTHROPIC_BASE_URL"
API_SERVER = "https://api.anthropic.com"


def find_login(source: LoginSource) -> Login:
    """Choose among the user's credentials.

    The login is preferred to an API key in the node's environment, since users who pay for both want the login used
    first. The variables in the settings count as environment. An expired login is not replaced by the key either: it is
    renewed, and until then no task runs. A token that the user has stored for tasks is preferred to both, and a key
    with the address of an own server to all.

    Raises:
        UnusableSettings: The settings choose another provider, or cannot be read.
    """
    try:
        variables, has_helper = claude_settings(source.folder)
    except UnusableSettings:
        if ADDRESS not in key_of(KEYS, ADDRESS, source.environ):
            raise
        variables, has_helper = {}, False
    environ = {**source.environ, **variables}
    key = key_of(KEYS, ADDRESS, environ)
    if ADDRESS in key:
        return Login(env=key)
    _check_no_cloud(environ)
    check_no_other_server(ADDRESS, environ, API_SERVER, "ANTHROPIC_API_KEY or ANTHROPIC_AUTH_TOKEN")
    if token := subscription_token(read_login_file(source.token_file)):
        return Login(env={"CLAUDE_CODE_OAUTH_TOKEN": token})
    if has_helper:  # Claude Code prefers it to a stored login, which may be that of another account.
        return Login(env=key) if key else Login(why_not=KEY_HELPER)
    login_file, why_not = task_login(read_login_file(source.folder, LOGIN_FILE), source.now_ms)
    if login_file or why_not == RUN_OUT:
        return Login(login_file, why_not=why_not)
    if own_key := console_key(read_login_file(source.environ.get("CLAUDE_CONFIG_DIR") or source.home, ".claude.json")):
        return Login(env={"ANTHROPIC_API_KEY": own_key})
    if key:
        return Login(env=key)
    return Login(why_not=KEYCHAIN if DARWIN else why_not)


def _check_no_cloud(environ: Mapping[str, str]) -> None:
    for cloud in CLOUDS:
        variable = f"CLAUDE_CODE_USE_{cloud}"
        if environ.get(variable, "").strip().lower() in ("1", "true", "yes", "on"):
            raise UnusableSettings(
                f"{variable} chooses a provider that tasks cannot use",
                f"start its node with {ADDRESS} and ANTHROPIC_API_KEY of a server that they may use",
            )


def task_login(data: bytes, now_ms: int) -> tuple[bytes, str]:
    """Create a task's login file from the user's own, as :func:`login_file_for_task` describes."""
    return login_file_for_task(_without_renewal, data, now_ms)


def _without_renewal(found: Any) -> tuple[object, int | None]:
    held = found["claudeAiOauth"]
    kept = {name: held[name] for name in ("expiresAt", "scopes", "subscriptionType", "rateLimitTier") if name in held}
    return {
        "claudeAiOauth": {**kept, "accessToken": required_text(held["accessToken"]), "refreshToken": None}
    }, optional_integer(kept.get("expiresAt"))


def claude_settings(folder: str) -> tuple[Mapping[str, str], bool]:
    """Read the variables in the user's and the managed settings of Claude Code, and whether a program supplies the API
    key (``apiKeyHelper``); raises UnusableSettings.
    """
    # The server's copy needs a login first, and a property list is no JSON.
    files = [str(path) for path in managed_files(folder) if path.suffix == ".json" and path.parent != Path(folder)]
    paths = [f"{folder}/settings.json", *files]
    variables: dict[str, str] = {}
    has_helper = False
    for path in paths:
        settings = read_json_settings(path, parse_json)
        env = settings.get("env") or {}
        if not isinstance(env, dict):
            raise invalid_settings(path, "has an `env` that is not an object")
        variables |= {name: str(value) for name, value in env.items() if isinstance(value, str | int)}
        has_helper |= bool(settings.get("apiKeyHelper"))
    return variables, has_helper


def subscription_token(data: bytes) -> str:
    """Read a token of ``claude setup-token``, which a terminal may have broken into lines; empty for anything else."""
    found = re.fullmatch(rb"sk-ant-oat[A-Za-z0-9_-]{1,400}", b"".join(data.split()))
    return found[0].decode() if found else ""


def console_key(data: bytes) -> str:
    """Return the API key of a Claude Console login from ``.claude.json``; empty without one."""
    try:
        key = json.loads(data).get("primaryApiKey")
    except (ValueError, AttributeError, RecursionError):
        return ""
    return key if isinstance(key, str) else ""

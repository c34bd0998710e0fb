"""Creates the login file of an agent's task from that of this machine's user, without the token that renews the login.

Renewing a login makes the previous tokens invalid. A task that could do so would log out this machine's user, and a
login file written by a task could belong to somebody else (docs/internals/decisions/0028-agents.md).
"""

from __future__ import annotations

import base64
import json
import re
import tomllib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from mesh.base.clock import rfc3339
from mesh.base.names import base32
from node.base.agents.catalog import CLAUDE, CODEX, KNOWN, key_of

LOGIN_BYTES_MAX = 8 << 20
"""Bytes of an agent's login or settings file; Claude Code keeps much else in one of them. A larger file is ignored, as
if nobody were logged in.
"""
LOGIN_LEFT_MS = 5 * 60 * 1000
"""Remaining validity, in milliseconds, below which a login is renewed before an agent starts."""
_PREFIX = re.compile(r"sk-[a-z]{2,8}-([a-z]{2,8}[0-9]{2}-)?")
"""Prefix of an API key, by which agents recognise its type."""
NOBODY, RUN_OUT = "nobody is logged in", "its login has expired"
KEY_HELPER = "its API key comes from a program (apiKeyHelper), which tasks cannot run"
KEYRING = "it keeps its login in the system's keyring, which tasks cannot read"
KEYCHAIN = "tasks cannot use a login in the macOS keychain"


@dataclass(frozen=True, slots=True)
class Login:
    """Credentials of an agent in a task.

    Attributes:
        file: Content of its login file, or empty.
        env: Environment variables with an API key and the server's address.
        why_not: Reason why there are no credentials, or empty.
        model: Model for a task that names none, since a gateway may not have the agent's default; or empty.
    """

    file: bytes = b""
    env: Mapping[str, str] = field(default_factory=dict)
    why_not: str = ""
    model: str = ""

    def secrets(self, agent: str) -> tuple[str, ...]:
        """List the secrets in these credentials."""
        return (*(value for name, value in self.env.items() if name != KNOWN[agent].address), *_tokens_of(self.file))


def with_placeholder_keys(
    login: Login, agent: str, entropy: Callable[[int], bytes]
) -> tuple[Login, str, dict[str, str]]:
    """Replace all secrets in an agent's credentials by placeholders, for use with the credential proxy.

    Args:
        login: Credentials of this machine's user.
        agent: Name of the agent.
        entropy: Source of random bytes.

    Returns:
        The credentials with placeholders, the address of the API server, and the real secrets by placeholder.
    """
    keys = {(_PREFIX.match(secret) or [""])[0] + base32(entropy(16)): secret for secret in login.secrets(agent)}
    file, env = login.file.decode(), dict(login.env)
    for placeholder, secret in keys.items():
        file = file.replace(json.dumps(secret), json.dumps(placeholder))
        env = {name: placeholder if value == secret else value for name, value in env.items()}
    address = env.pop(KNOWN[agent].address, KNOWN[agent].server)
    return Login(file.encode(), env, model=login.model), address, keys


def works_with_placeholders(login: Login, agent: str) -> bool:
    """Return whether an agent works with placeholders; Codex with a ChatGPT login does not, as it reads the account
    from it.
    """
    return agent != CODEX or b'"tokens"' not in login.file


def task_login(agent: str, data: bytes, now_ms: int) -> tuple[bytes, str]:
    """Create a task's login file from the user's own, without the token that renews the login.

    Args:
        agent: Name of the agent.
        data: Content of the user's file; empty if it does not exist.
        now_ms: Current time.

    Returns:
        The content of the task's file and an empty text; or empty bytes and the reason.
    """
    try:
        found = json.loads(data)
        login_file, until_ms = _of_claude(found) if agent == CLAUDE else _of_codex(found, now_ms)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return b"", NOBODY
    if until_ms is not None and until_ms < now_ms + LOGIN_LEFT_MS:
        return b"", RUN_OUT
    return json.dumps(login_file).encode(), ""


def claude_settings(data: bytes) -> tuple[Mapping[str, str], bool]:
    """Read the variables in a user's settings of Claude Code, and whether a program supplies the API key
    (``apiKeyHelper``).

    Args:
        data: Content of ``settings.json``; empty if it does not exist.
    """
    try:
        found = json.loads(data)
        env = {name: value for name, value in found.get("env", {}).items() if isinstance(value, str)}
        return env, bool(found.get("apiKeyHelper"))
    except (ValueError, AttributeError, RecursionError):
        return {}, False


def subscription_token(data: bytes) -> str:
    """Read a token of ``claude setup-token``, which a terminal may have broken into lines; empty for anything else."""
    found = re.fullmatch(rb"sk-ant-oat[A-Za-z0-9_-]{1,400}", b"".join(data.split()))
    return found[0].decode() if found else ""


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
        env = {"CODEX_API_KEY": _text(key), KNOWN[CODEX].address: _text(provider["base_url"])}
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
    elif usable := task_login(CODEX, login_file, 0)[0]:  # A ChatGPT login, also an expired one, gives no key.
        return json.loads(usable)["OPENAI_API_KEY"]
    return key_of(CODEX, own).get("CODEX_API_KEY")


def console_key(data: bytes) -> str:
    """Return the API key of a Claude Console login from ``.claude.json``; empty without one."""
    try:
        key = json.loads(data).get("primaryApiKey")
    except (ValueError, AttributeError, RecursionError):
        return ""
    return key if isinstance(key, str) else ""


def _tokens_of(login_file: bytes) -> tuple[str, ...]:
    """List the tokens and keys in a task's login file; it may be empty."""
    found = json.loads(login_file or b"{}")
    held = found.get("claudeAiOauth") or found.get("tokens") or found
    return tuple(
        text
        for name in ("accessToken", "access_token", "id_token", "OPENAI_API_KEY")
        if isinstance(text := held.get(name), str)
    )


def _of_claude(found: Any) -> tuple[object, int | None]:
    held = found["claudeAiOauth"]
    kept = {name: held[name] for name in ("expiresAt", "scopes", "subscriptionType", "rateLimitTier") if name in held}
    return {"claudeAiOauth": {**kept, "accessToken": _text(held["accessToken"]), "refreshToken": None}}, _integer(
        kept.get("expiresAt")
    )


def _of_codex(found: Any, now_ms: int) -> tuple[object, int | None]:
    """Create Codex's login file. A ChatGPT login may have an API key beside its tokens; using that key would bill the
    user's API account.
    """
    if (found.get("auth_mode") or ("apikey" if found.get("OPENAI_API_KEY") else "chatgpt")) == "apikey":
        return {"auth_mode": "apikey", "OPENAI_API_KEY": _text(found["OPENAI_API_KEY"])}, None
    held = found["tokens"]
    token = _text(held["access_token"])
    kept = {name: held[name] for name in ("id_token", "account_id") if name in held}
    tokens = {**kept, "access_token": token, "refresh_token": ""}
    # With an old date, Codex would try to renew the login, which it cannot do here.
    return {
        "auth_mode": "chatgpt",
        "OPENAI_API_KEY": None,
        "tokens": tokens,
        "last_refresh": rfc3339(now_ms),
    }, _token_expiry(token)


def _text(found: object) -> str:
    if not isinstance(found, str) or not found:
        raise ValueError("not a token")
    return found


def _integer(found: object) -> int | None:
    return found if isinstance(found, int) else None


def _token_expiry(token: str) -> int | None:
    """Return when a JSON Web Token expires, in ms, or None if it is not one or has no expiry time."""
    parts = token.split(".")
    if len(parts) != 3:
        return None
    claims: Mapping[str, object] = json.loads(base64.urlsafe_b64decode(parts[1] + "=" * (-len(parts[1]) % 4)))
    until_s = _integer(claims.get("exp"))
    return None if until_s is None else until_s * 1000

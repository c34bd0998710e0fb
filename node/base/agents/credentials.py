"""Creates the login file of an agent's task from that of this machine's user, without the token that renews the login.

Renewing a login makes the previous tokens invalid. A task that could do so would log out this machine's user, and a
login file written by a task could belong to somebody else (docs/internals/decisions/0028-agents.md).
"""

from __future__ import annotations

import json
import os
from codecs import BOM_UTF8
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from mesh.base.printable import one_line

LOGIN_BYTES_MAX = 8 << 20
"""Bytes of an agent's login or settings file; Claude Code keeps much else in one of them. A larger login is ignored, as
if nobody were logged in, and larger settings refuse the task.
"""
LOGIN_LEFT_MS = 5 * 60 * 1000
"""Remaining validity, in milliseconds, below which a login is renewed before an agent starts."""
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
        why_not: Reason why there are no credentials, or empty. An agent without ``enter`` adds the remedy.
        remedy: The way to mend settings that ``why_not`` names; empty if logging in would help.
        model: Model for a task that names none, since a gateway may not have the agent's default; or empty.
        settings: Further facts about the provider, without secrets, in a form that the agent's folder chooses.
    """

    file: bytes = b""
    env: Mapping[str, str] = field(default_factory=dict)
    why_not: str = ""
    model: str = ""
    settings: Mapping[str, Any] = field(default_factory=dict)
    remedy: str = ""


class UnusableSettings(Exception):
    """An agent's settings choose a provider that a task cannot use, or cannot be read.

    No other login may be tried, since it would send the code to a provider that the person has not chosen. The task's
    requester sees both texts, so they hold no address, path or secret.
    """

    def __init__(self, why_not: str, remedy: str) -> None:
        super().__init__(why_not)
        self.login = Login(why_not=one_line(why_not, 200), remedy=one_line(remedy, 200))


def invalid_settings(path: str, cause: str) -> UnusableSettings:
    """Describe a file of settings that cannot be read."""
    return UnusableSettings(f"its {os.path.basename(path)} {cause}, so its provider is unknown", "fix that file there")


@dataclass(frozen=True, slots=True)
class LoginSource:
    """The places in which an agent's credentials are looked for.

    Attributes:
        environ: Environment of the node.
        home: The user's home folder.
        folder: The agent's folder.
        token_file: File with the token that the user has stored for tasks; it need not exist.
    """

    environ: Mapping[str, str]
    home: str
    folder: str
    now_ms: int
    token_file: str = ""


def read_login_file(*path: str) -> bytes:
    """Read a file of the user's agent; returns nothing if it is missing or exceeds LOGIN_BYTES_MAX."""
    try:
        return read_settings_file(*path)
    except UnusableSettings:
        return b""


def read_settings_file(*parts: str) -> bytes:
    """Read a file that may choose the agent's provider; returns nothing if it is missing.

    Raises:
        UnusableSettings: It exists, and cannot be read.
    """
    path = os.path.join(*parts)
    try:
        with open(path, "rb") as file:
            data = file.read(LOGIN_BYTES_MAX + 1)
    except (FileNotFoundError, NotADirectoryError):
        return b""
    except OSError as error:
        raise invalid_settings(path, f"cannot be read ({error.strerror})") from None
    if len(data) > LOGIN_BYTES_MAX:
        raise invalid_settings(path, f"is larger than {LOGIN_BYTES_MAX >> 20} MiB")
    return data


def read_json_settings(path: str, parse: Callable[[bytes], Any]) -> dict[str, Any]:
    """Read such a file with a JSON object, by a function that returns None for invalid text."""
    data = read_settings_file(path)
    if not data.removeprefix(BOM_UTF8).strip():
        return {}
    settings = parse(data)
    if not isinstance(settings, dict):
        raise invalid_settings(path, "is not a valid JSON object in UTF-8")
    return settings


def merged_settings(earlier: Mapping[str, Any], later: Mapping[str, Any]) -> dict[str, Any]:
    """Merge two files of settings at every depth, as the agents do; the later one wins."""
    merged = {**earlier, **later}
    for name, value in later.items():
        if isinstance(value, dict) and isinstance(earlier.get(name), dict):
            merged[name] = merged_settings(earlier[name], value)
    return merged


def check_no_other_server(variable: str, environ: Mapping[str, str], usual: str, key: str) -> None:
    """Raise UnusableSettings if a variable names another server than the usual one; call this if it has no key."""
    if environ.get(variable, "").rstrip("/") not in ("", usual):
        raise UnusableSettings(
            f"{variable} names another server, and tasks send no stored login there",
            f"set {key} beside it, or unset it",
        )


def key_of(keys: Sequence[tuple[str, str]], address: str, own: Mapping[str, str]) -> dict[str, str]:
    """Return the variables with an API key and the server's address from an environment; empty without a key."""
    held = next(({name: own[variable]} for variable, name in keys if own.get(variable)), {})
    return held | ({address: own[address]} if held and own.get(address) else {})


def login_file_for_task(
    convert: Callable[[Any], tuple[object, int | None]], data: bytes, now_ms: int
) -> tuple[bytes, str]:
    """Create a task's login file from the user's own, without the token that renews the login.

    Args:
        convert: Returns the task's document for the user's, and the time at which it expires.
        data: Content of the user's file; empty if it does not exist.
        now_ms: Current time.

    Returns:
        The content of the task's file and an empty text; or empty bytes and the reason.
    """
    try:
        login_file, until_ms = convert(json.loads(data))
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return b"", NOBODY
    if until_ms is not None and until_ms < now_ms + LOGIN_LEFT_MS:
        return b"", RUN_OUT
    return json.dumps(login_file).encode(), ""


def required_text(found: object) -> str:
    """Return a value that must be a text and not empty; raises ValueError."""
    if not isinstance(found, str) or not found:
        raise ValueError("not a token")
    return found


def optional_integer(found: object) -> int | None:
    """Return a value if it is an integer."""
    return found if isinstance(found, int) else None

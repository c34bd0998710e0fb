"""The settings as a form: each with its value, limits and choices, and saving several as a compare-and-set
on the file.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from mesh.base.errors import Refused, Usage
from node.base.config.file import FileChanged, Value, read_keys, read_version, write_keys
from node.base.config.gate_rules import masked
from node.base.config.live import LIVE_KEYS
from node.base.config.lost_settings import remember_settings
from node.base.config.setting import LISTS, Setting, check_value
from node.base.config.settings import SETTINGS, default_settings, how_to_fix, setting_of, value_of
from node.base.home.paths import Home

SHOWN_CHARS_MAX = 200
"""Characters of each value in the message about a conflict; the rest is cut off."""


class Form(NamedTuple):
    """All settings, from one reading of the file.

    Attributes:
        rows: As ``config list --json`` prints them, but with the secrets of rules.
        warnings: Ignored parts of the file.
        file_hash: SHA-256 of the file.
    """

    rows: list[dict[str, Any]]
    warnings: list[str]
    file_hash: str


def read_form(home: Home, environ: Mapping[str, str]) -> Form:
    """Read and check each setting separately, so that an invalid one does not hide the others.

    Raises:
        Usage, Damaged: The file cannot be read as TOML.
    """
    stated, file_hash = read_version(home.config_file)
    good: dict[str, Value] = {}
    bad: dict[str, str] = {}
    warnings: list[str] = []
    for key, raw in stated.items():
        try:
            one = setting_of(key)
        except Usage as error:
            warnings.append(f"{error.message}; {error.hint}")
            continue
        try:
            good[key] = check_value(one, raw)
        except Usage as error:
            bad[key] = error.message
            warnings.append(
                f"{error.message}; "
                + (f"the node cannot start until you fix it: {how_to_fix(key)}" if one.stops else "the default is used")
            )
    # No settings file can be read below /dev/null; the values of the real one are passed as overrides.
    settings = default_settings(home, environ, good)
    rows = [
        {
            "key": one.key,
            "value": None if one.key in bad and one.stops else value_of(settings, one.key),
            "default": one.default,
            "set": one.key in stated,
            "bad": bad.get(one.key),
            "about": one.about,
            "type": "list" if one.kind in LISTS else one.kind if one.kind in ("switch", "number", "choice") else "text",
            "choices": list(one.choices) or None,
            "min": one.low if one.kind == "number" else None,
            "max": one.high if one.kind == "number" else None,
            "live": one.key in LIVE_KEYS,
            "file_hash": file_hash,
        }
        for one in SETTINGS
    ]
    return Form(rows, warnings, file_hash)


def without_secrets(key: str, value: object) -> object:
    """Mask the URLs in rules, which may be the secret of a notice."""
    if key != "rules" or value is None:
        return value
    return [masked(str(line)) for line in value] if isinstance(value, list) else masked(str(value))


def value_text(key: str, value: object) -> str:
    """Format a value as it is typed, without secrets and not escaped."""
    value = without_secrets(key, value)
    return (
        ",".join(map(str, value))
        if isinstance(value, list)
        else str(value).lower()
        if isinstance(value, bool)
        else str(value)
    )


def save_form(
    home: Home,
    changes: Mapping[str, object],
    file_hash: str,
    complete: Callable[[Setting, str], str] = lambda _, text: text,
) -> dict[str, Value]:
    """Write all changes or none; comments stay, also those between the items of a list.

    Args:
        home: The node's folders.
        changes: New values by key, not validated.
        file_hash: Hash of the file from which the changes were made.
        complete: Adds ids to a new item of a list that names people or machines.

    Returns:
        The values as stored.

    Raises:
        Usage: A setting does not exist, or a value is invalid.
        Refused: The file has another hash; the message has the present and the wanted values.
        OurFault: The file cannot be written; the old one stays.
    """
    stated, values = read_keys(home.config_file), {}
    for key, raw in changes.items():
        setting, before = setting_of(key), stated.get(key)
        if isinstance(raw, list):
            known = before if isinstance(before, list) else []
            raw = [complete(setting, item) if isinstance(item, str) and item not in known else item for item in raw]
        values[key] = check_value(setting, raw)
    remember_settings(home)
    try:
        write_keys(home.config_file, values, file_hash)
    except FileChanged as changed:
        now = read_keys(home.config_file)
        pairs = ((key, now.get(key, setting_of(key).default), value) for key, value in values.items())
        both = "; ".join(
            f"{key} is {_short(key, there)} there, yours is {_short(key, yours)}" for key, there, yours in pairs
        )
        raise Refused(f"{changed.message}: {both}", reason=changed.reason, hint=changed.hint) from None
    return values


def _short(key: str, value: object) -> str:
    return value_text(key, value)[:SHOWN_CHARS_MAX] or "empty"

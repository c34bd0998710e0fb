"""Edits of Codex's ``config.toml``: adds and removes the plugin's tables, and keeps every other byte.

Whole lines are edited, and the result is parsed and compared, so a file in an unexpected form is refused and never
damaged.
"""

from __future__ import annotations

import codecs
import hashlib
import json
import re
from collections.abc import Container, Iterator
from typing import Any

from mesh.base.errors import Usage
from node.base.agents.parts.plugin import FILE_BYTES_MAX
from node.base.system.toml import parse_toml_untrusted

PLUGIN_ID = "hivemesh@hivemesh"
_REGISTRATION = rb"\[(marketplaces\.hivemesh|plugins\.hivemesh@hivemesh)\]"
_TRUST = rb"\[hooks\.state\.hivemesh@hivemesh:"
_OWN_KEYS = "source|source_type|last_updated|last_revision|enabled|trusted_\\w+"
_OWN_LINE = re.compile(rf"\[|({_OWN_KEYS})=".encode())
_EMPTY_STATE = re.compile(rb"(?m)(^\r?\n)?^\[hooks\.state\]\r?\n(?=\s*(\[|\Z))")


def parse_config_untrusted(data: bytes) -> dict[tuple[str, ...], Any]:
    """Parse the file into its values by their full keys.

    Raises:
        Usage: It is too large, not UTF-8 or not TOML; Codex does not read it either.
    """
    if len(data) > FILE_BYTES_MAX:
        raise Usage(f"it is larger than {FILE_BYTES_MAX >> 20} MiB")
    try:
        return dict(_values(parse_toml_untrusted(data.decode()), ()))
    except UnicodeDecodeError:
        raise Usage("it is not UTF-8 text", hint="save it as UTF-8, which Codex needs too") from None
    except (ValueError, RecursionError) as error:
        raise Usage(f"it is not valid TOML: {str(error)[-200:]}", hint="fix that line, which Codex needs too") from None


def _values(table: dict[str, Any], above: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Any]]:
    for key, value in table.items():
        if isinstance(value, dict):
            yield from _values(value, (*above, key))
        elif isinstance(value, float | list):
            yield (*above, key), repr(value)  # Values are compared, and nan does not equal itself.
        else:
            yield (*above, key), value


def registration(source: str) -> str:
    """Return the tables that make Codex load the plugin from the marketplace in a folder."""
    path = json.dumps(source, ensure_ascii=False)
    return (
        f'[marketplaces.hivemesh]\nsource_type = "local"\nsource = {path}\n\n[plugins."{PLUGIN_ID}"]\nenabled = true\n'
    )


def digest_of(data: bytes) -> str:
    """Return the digest by which the original file is recognised; it is not copied, because it can contain keys."""
    return hashlib.sha256(data).hexdigest()


def has_plugin(data: bytes, source: str) -> bool:
    """Tell whether the file enables the plugin of a folder."""
    return (
        parse_config_untrusted(registration(source).encode(errors="surrogateescape")).items()
        <= parse_config_untrusted(data).items()
    )


def hook_settings(data: bytes) -> dict[tuple[str, ...], Any]:
    """Return the values that decide whether Codex runs the plugin's hooks."""
    return {key: value for key, value in parse_config_untrusted(data).items() if _is_trust(key) or key[0] == "features"}


def with_plugin(data: bytes, source: str) -> bytes:
    """Add the plugin's tables, unless the file has them.

    Raises:
        Usage: The file is invalid, or no table can be added to it.
    """
    tables = registration(source).encode(errors="surrogateescape")
    before, wanted = parse_config_untrusted(data), parse_config_untrusted(tables)
    if has_plugin(data, source):
        return data
    rest = _without_tables(data, _REGISTRATION)
    gap = b"" if not rest else b"\n" if rest.endswith(b"\n") else b"\n\n"
    edited = rest + (gap + tables).replace(b"\n", b"\r\n" if b"\r\n" in data else b"\n")
    if not _parses_to(edited, {key: value for key, value in before.items() if not _is_registration(key)} | wanted):
        raise Usage(
            "no table can be added to its `plugins` or `marketplaces`",
            hint="write them as [tables], and delete those for hivemesh",
        )
    return edited


def without_plugin(data: bytes, original_digest: str) -> bytes:
    """Remove the plugin's tables, and Codex's trust in its hooks.

    Args:
        data: The file.
        original_digest: Digest of the file before the plugin. If only line ends or a byte order mark differ from it,
            which Codex changes when it saves its trust, the original is returned.

    Raises:
        Usage: The file is invalid, or has the plugin in another form than tables.
    """
    before = parse_config_untrusted(data)
    ours = {key for key in before if _is_registration(key) or _is_trust(key)}
    if not ours:
        return data
    others = {key: value for key, value in before.items() if key not in ours}
    appended = {key[-1] for key in ours if not re.fullmatch(_OWN_KEYS, key[-1])}
    rest = _without_tables(data, _REGISTRATION + b"|" + _TRUST)
    valid = [text for text in (_EMPTY_STATE.sub(b"", rest), rest) if _parses_to(text, others, appended)]
    if not valid:
        raise Usage(
            "its tables for hivemesh have other lines or another form",
            hint="delete them with an editor, then repeat this command",
        )
    return next((form for text in valid for form in _saved_forms(text) if digest_of(form) == original_digest), valid[0])


def has_trust(data: bytes) -> bool:
    """Tell whether the user has trusted any hook of the plugin, in whichever version."""
    return any(_is_trust(key) and key[-1] == "trusted_hash" for key in parse_config_untrusted(data))


def _is_registration(key: tuple[str, ...]) -> bool:
    return key[:-1] in (("marketplaces", "hivemesh"), ("plugins", PLUGIN_ID))


def _is_trust(key: tuple[str, ...]) -> bool:
    return len(key) > 2 and key[:2] == ("hooks", "state") and key[2].startswith(f"{PLUGIN_ID}:")


def _parses_to(data: bytes, values: dict[tuple[str, ...], Any], appended: Container[str] = ()) -> bool:
    """Check that a file has exactly some values, besides keys that were appended to a table which is gone."""
    try:
        return {
            key: value
            for key, value in parse_config_untrusted(data).items()
            if key in values or key[-1] not in appended
        } == values
    except Usage:
        return False


def _saved_forms(data: bytes) -> Iterator[bytes]:
    for text in (data, re.sub(rb"\r?\n", b"\r\n", data)):
        for mark in (b"", codecs.BOM_UTF8):
            yield mark + text
            yield mark + text.removesuffix(b"\n").removesuffix(b"\r")


def _without_tables(data: bytes, header: bytes) -> bytes:
    """Remove the tables whose header matches, each with the empty line before it; comments and keys that a user
    appended stay.
    """
    kept: list[bytes] = []
    inside = False
    for line in data.splitlines(keepends=True):
        bare = re.sub(rb"[\s\"']", b"", line.removeprefix(codecs.BOM_UTF8))
        if bare.startswith(b"["):
            inside = re.match(header, bare) is not None
            if inside and kept and not kept[-1].strip():
                kept.pop()
        if not (inside and _OWN_LINE.match(bare)):
            kept.append(line)
    return b"".join(kept)

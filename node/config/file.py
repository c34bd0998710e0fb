"""Settings file ``config.toml``: reads it, and changes single keys without losing comments and formatting."""

from __future__ import annotations

import codecs
import os
import re
import tomllib
import unicodedata
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from mesh.base.errors import Damaged, OurFault, Usage

FILE_BYTES_MAX = 256 * 1024
"""Bytes of the settings file; a larger one is refused."""

Value = str | bool | int | list[str]
"""Type of a setting's value, in the file and in JSON."""


def write_key(path: Path, key: str, value: Value) -> None:
    """Set one key in the file; comments and the order of the other keys stay. It is on disk when this returns.

    Args:
        path: The file; created if it does not exist.
        key: The key, with dots for tables.
        value: The new value, already validated.

    Raises:
        Usage: The file is not valid TOML, or has another value in place of the key's table.
        OurFault: The file cannot be written; the old one stays.
    """

    def change(table: dict[str, Any], last: str) -> None:
        table[last] = value

    _edit(path, key, change)


def insert_item(path: Path, key: str, place: int, whole: list[str]) -> None:
    """Insert an item into a list in the file; comments between the others stay. It is on disk when this returns.

    Args:
        path: The file.
        key: The list's key, with dots for tables.
        place: Index of the new item.
        whole: The list including the item; written as a whole if the file does not contain the list yet.

    Raises:
        Usage, OurFault: As for :func:`write_key`.
    """

    def change(table: dict[str, Any], last: str) -> None:
        if isinstance(table.get(last), list):
            table[last].insert(place, whole[place])
        else:
            table[last] = _lines(whole)

    _edit(path, key, change)


def remove_item(path: Path, key: str, place: int, whole: list[str]) -> None:
    """Remove an item from a list in the file. It is on disk when this returns.

    Args:
        path: The file.
        key: The list's key, with dots for tables.
        place: Index of the item.
        whole: The list without the item; written as a whole if the file does not contain the list.

    Raises:
        Usage, OurFault: As for :func:`write_key`.
    """

    def change(table: dict[str, Any], last: str) -> None:
        if isinstance(table.get(last), list):
            del table[last][place]
        else:
            table[last] = _lines(whole)

    _edit(path, key, change)


def _lines(items: list[str]) -> object:
    """Return a TOML list with one item per line, which leaves room for comments."""
    import tomlkit

    array = tomlkit.array()
    array.extend(items)
    return array.multiline(len(items) > 0)


def _edit(path: Path, key: str, change: Callable[[dict[str, Any], str], None]) -> None:
    """Change the table that contains a key, and write the file."""
    import tomlkit
    import tomlkit.exceptions

    read_keys(path)
    where: object = None
    try:
        document = tomlkit.parse(_read_text(path) or "")
        where = document
        *tables, last = key.split(".")
        for table in tables:
            assert isinstance(where, dict)
            where = where.setdefault(table, tomlkit.table())
        if not isinstance(where, dict):
            raise Usage(f"{path}: {tables[-1]} is not a table", hint=f"remove that line from the file, then set {key} again")
        change(where, last)
        written = tomlkit.dumps(document)
    except tomlkit.exceptions.TOMLKitError:
        raise Usage(f"{path} cannot be edited automatically", hint=f"change {key} in the file with an editor") from None
    if len(written.encode(errors="replace")) > FILE_BYTES_MAX:
        raise Usage(f"{path} would be larger than {FILE_BYTES_MAX} bytes", hint=f"remove values of {key} first")
    _replace_file(path, written)


def _replace_file(path: Path, text: str) -> None:
    """Atomically replace the file, with mode 0600; it is on disk when this returns."""
    part = path.with_name(f"{path.name}.{os.getpid()}.part")
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        handle = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600)
        with os.fdopen(handle, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        os.replace(part, path)
        folder = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)
    except OSError as error:
        # On a read-only disk removing the file fails too; only the first error is reported.
        with suppress(OSError):
            part.unlink()
        raise OurFault(f"{path} cannot be written: {error.strerror}", hint="check the folder's permissions and the disk") from None


def _read_text(path: Path) -> str | None:
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError as error:
        raise Damaged(f"{path} cannot be read: {error.strerror}", path=str(path), hint="check the file's permissions") from None
    if len(data) > FILE_BYTES_MAX:
        raise Usage(f"{path} is larger than {FILE_BYTES_MAX} bytes", hint="it is not a settings file; move it away")
    try:
        text = data.decode("utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig")
    except UnicodeDecodeError:
        raise Usage(f"{path} is not UTF-8 text", hint="fix the file, or move it away to start with the defaults") from None
    return re.sub("\r(?!\n)", "\n", text)


def _copied(text: str) -> str:
    """Find characters that come along when settings are copied from a web page or a chat, and that a parser reports badly."""
    for number, line in enumerate(text.splitlines(), 1):
        if line.lstrip().startswith(("```", "~~~")):
            return f"line {number} is a Markdown fence, which does not belong to the settings"
        if found := re.match(r"[^#\"']*?([\u2018-\u201f\xab\xbb\xa0])", line):
            return f"line {number} has a {unicodedata.name(found[1]).lower()} in place of the plain character"
    return ""


def read_keys(path: Path) -> dict[str, object]:
    """Read the file as a flat dict with dotted keys.

    Args:
        path: The file; treated as empty if it does not exist.

    Returns:
        All keys with their values, not validated.

    Raises:
        Usage: The file is too large, not UTF-8, or not valid TOML.
        Damaged: The file cannot be read.
    """
    text = _read_text(path) or ""
    try:
        tree = tomllib.loads(text)
    except (tomllib.TOMLDecodeError, RecursionError) as error:
        raise Usage(f"{path} is not valid TOML: {_copied(text) or error}", hint="fix that line, or move the file away") from None
    flat: dict[str, object] = {}
    for key, value in tree.items():
        if isinstance(value, dict):
            flat.update({f"{key}.{inner}": deeper for inner, deeper in value.items()})
        else:
            flat[key] = value
    return flat

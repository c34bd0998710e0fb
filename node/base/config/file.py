"""Settings file ``config.toml``: reads it, and changes single keys without losing comments and formatting."""

from __future__ import annotations

import re
import tomllib
import unicodedata
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from mesh.base.errors import Damaged, Refused, Usage, write_fault
from mesh.base.text import text_of
from node.base.agents.roles import flat_keys
from node.base.system.disk import make_folders, replace_file

FILE_BYTES_MAX = 256 * 1024
"""Bytes of the settings file; a larger one is refused."""

Value = str | bool | int | list[str]
"""Type of a setting's value, in the file and in JSON."""


class FileChanged(Refused):
    """The file is no longer the one on which a change was based."""

    def __init__(self, path: Path) -> None:
        super().__init__(
            f"nothing was saved, because {path} has changed meanwhile",
            reason="changed",
            hint="look at it again: hivemesh config list",
        )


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

    _edit(path, {key: change})


def remove_key(path: Path, key: str) -> None:
    """Remove one key from the file, if it is there; raises as :func:`write_key` does."""
    if key in read_keys(path):
        _edit(path, {key: lambda table, name: table.pop(name, None)})


def write_keys(path: Path, values: Mapping[str, Value], file_hash: str) -> None:
    """Set several keys at once if the file still has a hash. Items that stay in a list keep their comments.

    Raises:
        FileChanged: The file has another hash.
        Usage, OurFault: As for :func:`write_key`.
    """
    from difflib import SequenceMatcher

    def change(value: Value, table: dict[str, Any], last: str) -> None:
        if not isinstance(value, list) or not isinstance(old := table.get(last), list):
            table[last] = _lines(value) if isinstance(value, list) else value
            return
        for step, start, end, new_start, new_end in reversed(
            SequenceMatcher(None, [*map(str, old)], value, autojunk=False).get_opcodes()
        ):
            new = [] if step == "equal" else value[new_start:new_end]
            replaced = min(len(new), end - start)
            for at in range(replaced):
                old[start + at] = new[at]
            for at in range(replaced, len(new)):
                old.insert(start + at, new[at])
            for _ in range(0 if step == "equal" else end - start - replaced):
                del old[start + replaced]

    _edit(path, {key: partial(change, value) for key, value in values.items()}, file_hash)


def insert_items(path: Path, key: str, places: range, whole: list[str]) -> None:
    """Insert items into a list in the file; comments between the others stay. It is on disk when this returns.

    Args:
        path: The file.
        key: The list's key, with dots for tables.
        places: Indexes of the new items.
        whole: The list including the items; written as a whole if the file does not contain the list yet.

    Raises:
        Usage, OurFault: As for :func:`write_key`.
    """

    def change(table: dict[str, Any], last: str) -> None:
        if isinstance(table.get(last), list):
            for place in places:
                table[last].insert(place, whole[place])
        else:
            table[last] = _lines(whole)

    _edit(path, {key: change})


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

    _edit(path, {key: change})


def _lines(items: list[str]) -> object:
    """Return a TOML list with one item per line, which leaves room for comments."""
    import tomlkit

    array = tomlkit.array()
    array.extend(items)
    return array.multiline(len(items) > 0)


def _edit(
    path: Path, changes: Mapping[str, Callable[[dict[str, Any], str], None]], expected_hash: str | None = None
) -> None:
    """Change the table that contains each key, and write the file."""
    import tomlkit
    import tomlkit.exceptions

    data, keys = _read_bytes(path), ", ".join(changes)
    if expected_hash not in (None, _hash(data)):
        raise FileChanged(path)
    text = text_of(data, str(path))
    if b"\r\n" in data:
        text = text.replace("\n", "\r\n")  # An edit keeps the file's line ends.
    _flat(path, text)
    try:
        document = tomlkit.parse(text)
        for key, change in changes.items():
            where: object = document
            *tables, last = key.split(".")
            for table in tables:
                assert isinstance(where, dict)
                where = where.setdefault(table, tomlkit.table())
            if not isinstance(where, dict):
                raise Usage(
                    f"{path}: {tables[-1]} is not a table", hint=f"remove that line from the file, then set {key} again"
                )
            change(where, last)
        written = tomlkit.dumps(document)
    except tomlkit.exceptions.TOMLKitError:
        raise Usage(
            f"{path} cannot be edited automatically", hint=f"change {keys} in the file with an editor"
        ) from None
    if len(written.encode(errors="replace")) > FILE_BYTES_MAX:
        raise Usage(f"{path} would be larger than {FILE_BYTES_MAX} bytes", hint=f"remove values of {keys} first")
    write_text(path, written, None if expected_hash is None else data)


def write_text(path: Path, text: str, expected: bytes | None = None) -> None:
    """Atomically replace the file, with mode 0600; it is on disk when this returns.

    An editor takes no lock, so an expected content is compared once more after the slow part, right before the rename.
    """

    def compare() -> None:
        if expected is not None and _read_bytes(path) != expected:
            raise FileChanged(path)

    try:
        make_folders(path.parent)
        replace_file(path, text.encode(), durable=True, before_rename=compare)
    except OSError as error:
        raise write_fault(path, error) from None


def _hash(data: bytes) -> str:
    import hashlib

    return hashlib.sha256(data).hexdigest()


def _read_bytes(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except (FileNotFoundError, NotADirectoryError):
        return b""
    except OSError as error:
        raise Damaged(
            f"{path} cannot be read: {error.strerror}", path=str(path), hint="check the file's permissions"
        ) from None
    if len(data) > FILE_BYTES_MAX:
        raise Usage(f"{path} is larger than {FILE_BYTES_MAX} bytes", hint="it is not a settings file; move it away")
    return data


def lookalike_in(line: str) -> str:
    """Name the typographic quotation mark or no-break space in a line of TOML, outside its values; else empty."""
    lookalike = re.match(r"[^#\"']*?([\u2018-\u201f\xab\xbb\xa0])", line)
    return unicodedata.name(lookalike[1]).lower() if lookalike else ""


def _copied(text: str) -> str:
    """Find characters that come along when settings are copied from a web page or a chat, and that a parser reports
    badly.
    """
    for number, line in enumerate(text.splitlines(), 1):
        if line.lstrip().startswith(("```", "~~~")):
            return f"line {number} is a Markdown fence, which does not belong to the settings"
        if name := lookalike_in(line):
            return f"line {number} has a {name} in place of the plain character"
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
    return _flat(path, text_of(_read_bytes(path), str(path)))


def read_text(path: Path) -> str:
    """Read a settings file without parsing it; raises as :func:`read_keys` does."""
    return text_of(_read_bytes(path), str(path))


def read_version(path: Path) -> tuple[dict[str, object], str]:
    """Read the file as :func:`read_keys` does, and give the SHA-256 of the same bytes too."""
    data = _read_bytes(path)
    return _flat(path, text_of(data, str(path))), _hash(data)


def _flat(path: Path, text: str) -> dict[str, object]:
    try:
        tree = tomllib.loads(text)
    except (tomllib.TOMLDecodeError, RecursionError) as error:
        raise Usage(
            f"{path} is not valid TOML: {_copied(text) or error}", hint="fix that line, or move the file away"
        ) from None
    flat: dict[str, object] = {}
    for key, value in tree.items():
        if key == "models":
            flat.update(flat_keys(key, value))
        elif isinstance(value, dict):
            flat.update({f"{key}.{inner}": deeper for inner, deeper in value.items()})
        else:
            flat[key] = value
    return flat


def read_colour(raw: object) -> str | None:
    """Return a colour of the file in lower case, empty for the default; None if it is no colour."""
    word = raw.strip().lower() if isinstance(raw, str) else "?"
    is_hex = len(word) == 7 and word[0] == "#" and not word[1:].strip("0123456789abcdef")
    return word if is_hex or word in ("", "red", "green", "yellow", "blue", "magenta", "cyan", "white") else None

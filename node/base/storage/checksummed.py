"""JSON objects in files, with a checksum that shows damage. Hooks import this module, so it loads nothing slow."""

from __future__ import annotations

import os
from _blake2 import blake2b  # ``hashlib`` loads OpenSSL, which is slow

from node.base.system.disk import make_folders, read_start, replace_file, sync_path
from node.base.system.fast_json import dumps, loads

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

OBJECT_BYTES_MAX = 32 << 20
"""Bytes of a stored object; a larger file counts as damaged."""


def digest(data: bytes | str) -> str:
    """Hash something to 32 hexadecimal digits."""
    return blake2b(data if isinstance(data, bytes) else data.encode(errors="surrogatepass"), digest_size=16).hexdigest()


def with_checksum(fields: dict[str, Any]) -> dict[str, Any]:
    """Add the checksum by which :func:`read_object` detects damage that leaves the JSON valid."""
    rest = {name: value for name, value in fields.items() if name != "checksum"}
    return {**rest, "checksum": digest(dumps(rest))}


def read_object(path: str) -> dict[str, Any] | None:
    """Read a stored object; None if it is missing or damaged."""
    try:
        fields = loads(read_start(path, OBJECT_BYTES_MAX) or b"0")
        return (
            fields if isinstance(fields, dict) and with_checksum(fields)["checksum"] == fields.get("checksum") else None
        )
    except (ValueError, RecursionError):
        return None


def write_object(path: str, fields: dict[str, Any], *, durable: bool = True) -> None:
    """Store an object in a private file, and create its folder if that is missing.

    Raises:
        OSError: It cannot be written; an older file stays.
    """
    make_folders(os.path.dirname(path) or ".", durable=durable)
    replace_file(path, dumps(with_checksum(fields)).encode(), durable=durable)


def store_object(
    path: str, fields: dict[str, Any] | None, *, durable: bool = True, failure: str = "", hint: str = ""
) -> None:
    """Do as :func:`write_object` does, or delete the file if ``fields`` is None.

    Raises:
        OurFault: The file stays as it was. The message begins with ``failure``, by default "cannot write PATH".
    """
    try:
        if fields is not None:
            write_object(path, fields, durable=durable)
            return
        try:
            os.unlink(path)
        except FileNotFoundError:
            return
        if durable:
            sync_path(os.path.dirname(path) or ".")
    except OSError as error:
        from mesh.base.errors import OurFault

        raise OurFault(f"{failure or f'cannot write {path}'}: {error.strerror}", hint=hint) from None

"""Reads an agent's JSON settings or login in a hook, which cannot afford the module ``json``."""

from __future__ import annotations

from node.base.system.disk import read_start
from node.base.system.fast_json import loads

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FILE_BYTES_MAX = 8 << 20
"""Bytes of an agent's settings or login; a larger file counts as invalid."""


def read_json(path: str) -> dict[str, Any]:
    """Read a file with a JSON object; a missing file is empty, and any other content raises ``ValueError``."""
    found = loads((read_start(path, FILE_BYTES_MAX) or b"{}").removeprefix(b"\xef\xbb\xbf"))
    if not isinstance(found, dict):
        raise ValueError("not a JSON object")
    return found

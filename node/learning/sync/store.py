"""Durable records, one private file each; they are few and rarely used, so no database stays open for them. All of it
blocks.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Generic, TypeVar

from mesh.base.codec import Struct, decode_untrusted, encode
from mesh.base.crypto import digest
from mesh.base.errors import MeshError
from node.learning.sync import files

RECORD_BYTES_MAX = 2 << 20
"""Bytes of a record; a change that needs a larger one is refused."""

T = TypeVar("T", bound=Struct)
_log = logging.getLogger(__name__)


def key_of(name: str) -> str:
    """Derive a part of a record's key from any name."""
    return digest(files.bytes_of(name), size=16, person=b"hivemesh-record").hex()


class Store(Generic[T]):
    """The records of one type in a folder."""

    def __init__(self, folder: Path, suffix: str, shape: type[T]) -> None:
        self._folder = Path(os.path.realpath(folder))
        self._suffix = suffix
        self._shape = shape

    def listed(self) -> list[str]:
        """List the keys in order."""
        try:
            return sorted(
                name.removesuffix(self._suffix) for name in os.listdir(self._folder) if name.endswith(self._suffix)
            )
        except OSError:
            return []

    def get(self, key: str) -> T | None:
        """Read a record; None if it is missing or damaged."""
        try:
            data = files.read(self._folder / (key + self._suffix), RECORD_BYTES_MAX)
            return None if data is None else decode_untrusted(self._shape, data, bytes_max=RECORD_BYTES_MAX)
        except MeshError as error:
            _log.warning("%s%s in %s is ignored: %s", key, self._suffix, self._folder, error.message)
            return None

    def items(self) -> Iterator[tuple[str, T]]:
        """Read the records one at a time."""
        return ((key, record) for key in self.listed() if (record := self.get(key)) is not None)

    def put(self, key: str, record: T | None) -> None:
        """Store a record, or delete it."""
        data = None if record is None else encode(record)
        if len(data or b"") > RECORD_BYTES_MAX:
            raise files.unusable("the change", "is too large to be kept for an undo")
        files.write(self._folder / (key + self._suffix), data)

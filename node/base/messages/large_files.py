"""The list that says how the large files of a tree are made from pieces; see :mod:`node.base.git.split_files`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Size

SPLIT_FILES_MAX = 256
"""Files of one tree that travel in pieces; further ones go whole."""
SPLIT_BYTES_MAX = 2 << 30
"""Size of those files and their committed versions together; further ones go whole."""
PARTS_MAX = SPLIT_BYTES_MAX // (16 << 10) + 1
"""Parts of one file, if all its pieces have the smallest size."""
MANIFEST_BYTES_MAX = 12 << 20

ObjectId = Annotated[bytes, Size(20, 32)]
ByteCount = Annotated[int, Range(0, SPLIT_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class FilePart:
    """A range of a blob, which is a new piece or the file's committed version."""

    blob: ObjectId
    start: ByteCount
    size_bytes: ByteCount


@dataclass(frozen=True, slots=True)
class SplitFile:
    """A file that the tree in pieces lacks.

    Attributes:
        blob: Git's id of the whole file.
    """

    path: Annotated[bytes, Size(1, 1_024)]
    is_executable: bool
    blob: ObjectId
    parts: Annotated[tuple[FilePart, ...], Count(PARTS_MAX)]

    @property
    def size_bytes(self) -> int:
        """Size of the whole file."""
        return sum(part.size_bytes for part in self.parts)


@dataclass(frozen=True, slots=True)
class Manifest:
    """The split files of one tree."""

    files: Annotated[tuple[SplitFile, ...], Count(SPLIT_FILES_MAX)]

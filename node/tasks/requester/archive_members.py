"""Lists the members of a zip or tar archive, or names the one file in a compressed stream, without unpacking it."""

from __future__ import annotations

import io
import os
import struct
import sys
import zlib
from importlib import import_module

MEMBERS_MAX = 100_000
"""Members of one archive; one with more counts as unreadable."""
UNPACKED_BYTES_MAX = 1 << 30
"""The same for the size of a compressed tar archive, which must be decompressed to be listed."""
_HEADER_BYTES_MAX = 1 << 16
_STREAMS = {b"\x1f\x8b": "gzip", b"BZh": "bz2", b"\xfd7zXZ\0": "lzma"}
"""The module for each kind of compression. Some builds of Python lack one."""
_ZIP = b"PK\x03\x04"
_OTHER_FORMATS = (b"7z\xbc\xaf\x27\x1c", b"Rar!\x1a\x07", b"\x28\xb5\x2f\xfd", b"\x04\x22\x4d\x18")
"""7-Zip, RAR, Zstandard and LZ4."""
_DAMAGE = (
    OSError,
    EOFError,
    ValueError,
    IndexError,
    OverflowError,
    RuntimeError,
    MemoryError,
    ImportError,
    struct.error,
    zlib.error,
)
"""Errors of the decoders, beside their own classes."""
_TAR_MARK, _TAR_MARK_AT = b"ustar", 257


def is_archive(content: bytes) -> bool:
    """Check a file's first bytes."""
    return content.startswith((_ZIP, *_STREAMS, *_OTHER_FORMATS)) or content.startswith(_TAR_MARK, _TAR_MARK_AT)


def list_members_untrusted(name: str, content: bytes) -> dict[str, int] | None:
    """Return the size of each file in an archive, by its path; None if the archive cannot be read."""
    import tarfile
    import zipfile

    # Zipfile has imported lzma, if this Python has it.
    of_lzma = getattr(sys.modules.get("lzma"), "LZMAError", OSError)
    try:
        return _list_members(name, content)
    except (*_DAMAGE, of_lzma, tarfile.TarError, zipfile.BadZipFile):
        return None


def _list_members(name: str, content: bytes) -> dict[str, int] | None:
    import tarfile
    import zipfile

    stream: io.BufferedIOBase = io.BytesIO(content)
    if content.startswith(_ZIP):
        return {member.filename: member.file_size for member in zipfile.ZipFile(stream).infolist()}
    if content.startswith(_OTHER_FORMATS):
        return None
    for start, module in _STREAMS.items():
        if content.startswith(start):
            stream = import_module(module).open(stream)
    if not stream.read(tarfile.BLOCKSIZE).startswith(_TAR_MARK, _TAR_MARK_AT):
        return {os.path.splitext(name)[0]: 0}
    stream.seek(0)
    members = {}
    for number, member in enumerate(tarfile.TarFile(fileobj=_Bounded(stream))):  # type: ignore[arg-type]
        if number == MEMBERS_MAX:
            return None
        if member.isfile():
            members[member.name] = member.size
    return members


class _Bounded:
    """Keeps tarfile from believing the sizes in an archive."""

    def __init__(self, stream: io.BufferedIOBase) -> None:
        self._stream = stream
        self.tell = stream.tell

    def read(self, size: int) -> bytes:
        if not 0 <= size <= _HEADER_BYTES_MAX or self.tell() > UNPACKED_BYTES_MAX:
            raise ValueError("a header is too large")
        return self._stream.read(size)

    def seek(self, offset: int) -> int:
        if not self.tell() - 1 <= offset <= UNPACKED_BYTES_MAX:
            raise ValueError("the archive is too large, or has a loop")
        return self._stream.seek(offset)

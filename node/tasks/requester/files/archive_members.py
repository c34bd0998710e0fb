"""Unpacks zip and tar archives and compressed streams in memory, also those inside another."""

from __future__ import annotations

import io
import os
import struct
import sys
import zlib
from collections.abc import Iterator
from importlib import import_module
from typing import IO

MEMBERS_MAX = 200_000
"""Files in one archive and in those that it contains; one with more counts as unreadable."""
UNPACKED_BYTES_MAX = 400_000_000
"""The same for their size."""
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


def unpack_untrusted(name: str, content: bytes) -> list[tuple[str, bytes]] | None:
    """List a file and all files in it, each with a path that begins with ``name``; None if some cannot be read."""
    files = [(name, content)]
    if not is_archive(content):
        return files
    import tarfile
    import zipfile

    # Zipfile has imported lzma, if this Python has it.
    of_lzma = getattr(sys.modules.get("lzma"), "LZMAError", OSError)
    left_bytes = UNPACKED_BYTES_MAX
    try:
        for path, packed in files:  # It grows.
            for inner, stream in _open_members(path, packed):
                unpacked = stream.read(left_bytes + 1)
                left_bytes -= len(unpacked) + len(path)
                if left_bytes < 0 or len(files) > MEMBERS_MAX:
                    return None
                files.append((f"{path}/{inner}", unpacked))
    except (*_DAMAGE, of_lzma, tarfile.TarError, zipfile.BadZipFile):
        return None
    return files


def _open_members(path: str, content: bytes) -> Iterator[tuple[str, IO[bytes]]]:
    import tarfile
    import zipfile

    stream = io.BytesIO(content)
    if content.startswith(_OTHER_FORMATS):
        raise ValueError("an unknown format")
    if content.startswith(_ZIP):
        archive = zipfile.ZipFile(stream)
        for entry in archive.infolist():
            if entry.compress_type > zipfile.ZIP_DEFLATED:
                raise ValueError("zipfile sets no limit to what it unpacks of these")
            yield entry.filename, archive.open(entry)
    elif content.startswith(_TAR_MARK, _TAR_MARK_AT):
        tar = tarfile.TarFile(fileobj=stream)
        for member in tar:
            if member.size < 0:
                raise ValueError("a loop")
            yield member.name, (member.isfile() and tar.extractfile(member)) or io.BytesIO()
    for start, module in _STREAMS.items():
        if content.startswith(start):
            yield os.path.splitext(os.path.basename(path))[0], import_module(module).open(stream)

"""File format of a backup: a header, then encrypted frames that are written and read one at a time.

The format knows only plain files with names from ``node.machines.backup.contents``: no folders, links or owners.
Source: docs/internals/protocol.md.
"""

from __future__ import annotations

import os
import struct
import unicodedata
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import IO, Annotated, NamedTuple

from mesh.base.codec import Malformed, Range, Size, decode_untrusted, encode
from mesh.base.crypto import (
    FILE_HEADER_BYTES,
    FILE_OVERHEAD_BYTES,
    SALT_BYTES,
    BadSeal,
    FileOpener,
    FileSealer,
    derive,
    passphrase_key,
)
from mesh.base.errors import Refused
from node.machines.backup.contents import NAME_BYTES_MAX, is_saved

MAGIC = b"hivemesh backup\n"
FORMAT = 1
PIECE_BYTES = 256 << 10
"""Bytes of a file that are compressed and encrypted together."""
FRAME_BYTES_MAX = PIECE_BYTES + 1_024
FILES_MAX = 10_000
"""Files in one backup."""
FILE_BYTES_MAX = 1 << 40
PASSES_MAX, MEMORY_MIB_MAX = 16, 1_024
"""Highest cost of the passphrase that a header may ask for, since it is read before anything is authenticated."""

_HEADER = struct.Struct(f">{len(MAGIC)}sBBH{SALT_BYTES}s")
_LENGTH = struct.Struct(">I")


class Cost(NamedTuple):
    """Parameters of Argon2id; the defaults are libsodium's "moderate"."""

    passes: int = 3
    memory_mib: int = 256


@dataclass(frozen=True, slots=True)
class Manifest:
    """First frame: the origin of a backup.

    Attributes:
        version: The version of HiveMesh that made it.
        name: The machine's name.
    """

    version: Annotated[str, Size(1, 64)]
    created_ms: Annotated[int, Range(0, 1 << 47)]
    name: Annotated[str, Size(0, 256)]


@dataclass(frozen=True, slots=True)
class Entry:
    """Frame before the pieces of one file."""

    name: Annotated[str, Size(1, NAME_BYTES_MAX)]
    size: Annotated[int, Range(0, FILE_BYTES_MAX)]
    executable: bool = False


@dataclass(frozen=True, slots=True, repr=False)
class ArchiveKey:
    """The header of one backup, and the key that its passphrase gives."""

    header: bytes
    key: bytes


def _key(header: bytes, passphrase: str) -> ArchiveKey:
    _, _, passes, memory_mib, salt = _HEADER.unpack(header)
    # Systems differ in how they encode an accented letter that is typed alike.
    typed = unicodedata.normalize("NFC", passphrase).encode(errors="surrogateescape")
    return ArchiveKey(
        header, derive(passphrase_key(typed, salt, passes=passes, memory_bytes=memory_mib << 20), "backup", header)
    )


def new_key(passphrase: str, cost: Cost) -> ArchiveKey:
    """Make the header and key of a new backup."""
    return _key(_HEADER.pack(MAGIC, FORMAT, *cost, os.urandom(SALT_BYTES)), passphrase)


def read_header_untrusted(file: IO[bytes]) -> bytes:
    """Read and check the start of a backup.

    Raises:
        Refused: The file is no backup, or has a newer format.
    """
    file.seek(0)
    header = file.read(_HEADER.size)
    if len(header) < _HEADER.size or not header.startswith(MAGIC):
        raise Refused(
            "this file is not a backup of HiveMesh",
            reason="not_a_backup",
            hint="name a file that `hivemesh self backup` wrote",
        )
    _, version, passes, memory_mib, _ = _HEADER.unpack(header)
    if version > FORMAT:
        raise newer("this backup has a newer format")
    if not (version and 1 <= passes <= PASSES_MAX and 1 <= memory_mib <= MEMORY_MIB_MAX):
        raise _damaged("its header is invalid")
    return header


def read_key(file: IO[bytes], passphrase: str) -> ArchiveKey:
    """Derive the key of a backup; a wrong passphrase shows only when it is read."""
    return _key(read_header_untrusted(file), passphrase)


def newer(what: str) -> Refused:
    """Return the error for a backup that this version cannot use."""
    return Refused(
        what, reason="newer_backup", hint="update hivemesh on this machine to the version that made the backup"
    )


def _damaged(why: str) -> Refused:
    return Refused(
        f"this backup is damaged: {why}", reason="damaged_backup", hint="use another copy of it, or an older backup"
    )


class ArchiveWriter:
    """Writes a backup to a file."""

    def __init__(self, file: IO[bytes], key: ArchiveKey, manifest: Manifest) -> None:
        self._file, self._sealer = file, FileSealer(key.key)
        file.write(key.header + self._sealer.header)
        self._frame(encode(manifest))

    def add(self, entry: Entry, source: IO[bytes]) -> None:
        """Add a file.

        Raises:
            Refused: It became shorter meanwhile.
        """
        self._frame(encode(entry))
        for left in range(entry.size, 0, -PIECE_BYTES):
            piece = source.read(min(left, PIECE_BYTES))
            if len(piece) < min(left, PIECE_BYTES):
                raise Refused(f"{entry.name} changed during the backup", reason="changed", hint="repeat the command")
            self._frame(zlib.compress(piece, 1))

    def finish(self) -> None:
        """Mark the end."""
        self._frame(b"", final=True)

    def _frame(self, plain: bytes, *, final: bool = False) -> None:
        sealed = self._sealer.push(plain, final=final)
        self._file.write(_LENGTH.pack(len(sealed)) + sealed)


def read_archive_untrusted(file: IO[bytes], key: ArchiveKey) -> Iterator[Manifest | Entry | bytes]:
    """Read a backup from its start; it is whole only if this ends without an error.

    Yields:
        The manifest, then for each file its entry and its pieces.

    Raises:
        Refused: Wrong passphrase; or the backup was changed, is incomplete, or has a file that no backup may have.
    """
    return parse_frames_untrusted(_frames(file, key))


def _frames(file: IO[bytes], key: ArchiveKey) -> Iterator[bytes]:
    file.seek(0)
    if file.read(len(key.header)) != key.header:
        raise _damaged("it changed while it was read")
    opener, is_first = FileOpener(key.key, _exactly(file, FILE_HEADER_BYTES)), True
    while True:
        (length,) = _LENGTH.unpack(_exactly(file, _LENGTH.size))
        if not FILE_OVERHEAD_BYTES <= length <= FRAME_BYTES_MAX:
            raise _damaged("it was changed")
        try:
            plain, is_final = opener.pull(_exactly(file, length))
        except BadSeal:
            if is_first:
                raise Refused(
                    "the passphrase is wrong, or the start of this backup is damaged",
                    reason="passphrase",
                    hint="check the passphrase",
                ) from None
            raise _damaged("it was changed") from None
        if is_final:
            break
        is_first = False
        yield plain
    if plain or file.read(1):
        raise _damaged("there are bytes after its end")


def _exactly(file: IO[bytes], count: int) -> bytes:
    data = file.read(count)
    if len(data) < count:
        raise _damaged("its end is missing")
    return data


def parse_frames_untrusted(frames: Iterator[bytes]) -> Iterator[Manifest | Entry | bytes]:
    """Parse decrypted frames, which anybody with the passphrase may have written; see
    :func:`read_archive_untrusted`.
    """
    names: set[str] = set()
    try:
        yield decode_untrusted(Manifest, next(frames, b""), bytes_max=FRAME_BYTES_MAX)
        for frame in frames:
            entry = decode_untrusted(Entry, frame, bytes_max=FRAME_BYTES_MAX)
            if not is_saved(entry.name):
                hint = "if a newer version made it, update hivemesh; else do not trust this backup"
                raise Refused(
                    f"this backup has a file that no backup may have: {entry.name[:40]!a}",
                    reason="unknown_file",
                    hint=hint,
                )
            if entry.name in names or len(names) >= FILES_MAX:
                raise Malformed("a file twice, or too many")
            names.add(entry.name)
            yield entry
            for left in range(entry.size, 0, -PIECE_BYTES):
                yield _inflated(next(frames, b""), min(left, PIECE_BYTES))
    except (Malformed, zlib.error):
        raise _damaged("its content is invalid") from None


def _inflated(packed: bytes, size: int) -> bytes:
    stream = zlib.decompressobj()
    piece = stream.decompress(packed, size + 1)
    if len(piece) != size or not stream.eof or stream.unused_data:
        raise Malformed("a piece has another size than stated")
    return piece


def verify(file: IO[bytes], key: ArchiveKey) -> tuple[Manifest, list[Entry]]:
    """Authenticate a whole backup, and list its files; nothing is written.

    Raises:
        Refused: As :func:`read_archive_untrusted`.
    """
    manifest, *entries = (item for item in read_archive_untrusted(file, key) if not isinstance(item, bytes))
    assert isinstance(manifest, Manifest)
    return manifest, [entry for entry in entries if isinstance(entry, Entry)]

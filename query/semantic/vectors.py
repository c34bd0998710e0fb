"""Vector file of an index: one 8-bit embedding for each span, found again by the span's content.

It is a file of its own, so that a new index is in use at once, while its vectors may take minutes. It starts with the
fingerprint of the index that it covers completely, or with zeros. Blocks of records follow, each after its CRC-32, and
an empty block ends it.
"""

from __future__ import annotations

import hashlib
import struct
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from mesh.base.db import Connection, replace_private
from mesh.base.errors import Damaged
from mesh.base.readonly_db import WholeFile, remove_leftovers
from query.search.index import index_path
from query.semantic.model_files import FILES, INSTALL_HINT
from query.semantic.models import PASSAGE_TOKENS_MAX
from query.semantic.passage import PASSAGE_VERSION, is_latin, passage

DIMENSIONS = 384
RECORD = struct.Struct(f"<q16s{DIMENSIONS}s")
"""Row id of a span, digest of its content, and its vector; zeros for text that the model cannot read."""
BLOCK_RECORDS = 1_024
"""Records that are read at one time. After so many new vectors the file is saved, so that a killed run loses little."""
READ_MS_MAX = 120_000
"""Time for reading all spans of an index, in milliseconds; then the update fails."""

Embed = Callable[[str], bytes]
Progress = Callable[[int, int], None]

_BLOCK = struct.Struct("<II")
_INCOMPLETE = bytes(16)
_RECIPE = (PASSAGE_VERSION, PASSAGE_TOKENS_MAX, FILES["embedder"].source.sha256)
_SPANS = "FROM span JOIN blob ON blob.id = span.blob"


def vectors_path(index_dir: Path, project: str) -> Path:
    """Return the path of a project's vector file."""
    return index_dir / f"{project}.vectors"


def fingerprint(connection: Connection) -> bytes:
    """Identify the spans of an index by its description, which has the commit, and by their row ids and positions."""
    with suppress(TypeError, ValueError):  # The outsiders' copy uses the vectors of the whole index.
        return bytes.fromhex(connection.execute("SELECT value FROM meta WHERE name = 'vectors'").get)
    return _digest(
        *connection.execute("SELECT * FROM meta ORDER BY name"),
        *connection.execute("SELECT sum(id), sum(b0) FROM span"),
    )


def read_blocks(path: Path, expected: bytes | None) -> Iterator[bytes]:
    """Yield the records of a file, a block at a time.

    Raises:
        Damaged: The file is missing or damaged, or a fingerprint is expected and it has another one.
    """
    with suppress(OSError, struct.error), path.open("rb") as file:
        is_right = expected in (file.read(len(_INCOMPLETE)), None)
        while is_right:
            count, check = _BLOCK.unpack(file.read(_BLOCK.size))
            block = file.read(min(count, BLOCK_RECORDS) * RECORD.size)
            if len(block) != count * RECORD.size or zlib.crc32(block, 1) != check:
                break
            if not count:
                return
            yield block
    raise Damaged(f"the vectors of {path.stem} are incomplete or damaged", path=str(path), hint=INSTALL_HINT)


def has_vectors(index_dir: Path, project: str) -> bool:
    """Return whether every span of a project's index has its vector."""
    try:
        with closing(WholeFile(index_path(index_dir, project))) as index:
            return all(read_blocks(vectors_path(index_dir, project), index.read(fingerprint, time_ms_max=READ_MS_MAX)))
    except Damaged:
        return False


def update_vectors(index_dir: Path, project: str, load: Callable[[], Embed], progress: Progress | None = None) -> int:
    """Erase the vectors of spans that are gone, then compute the missing ones; the caller holds the project's lock.

    Args:
        index_dir: Folder of the index files.
        project: Name of the project.
        load: Loads the model; called only if a vector is missing.
        progress: Receives the number of vectors computed and the number to compute.

    Returns:
        The number of vectors computed.

    Raises:
        MeshError, OSError: The model, the index or the disk failed.
    """
    path = vectors_path(index_dir, project)
    remove_leftovers(path)
    known: dict[bytes, bytes] = {}
    with suppress(Damaged):
        for block in read_blocks(path, None):
            known.update(record[1:] for record in RECORD.iter_unpack(block))
    with closing(WholeFile(index_path(index_dir, project))) as index:
        mark = index.read(fingerprint, time_ms_max=READ_MS_MAX)
        keys = index.read(_keys, time_ms_max=READ_MS_MAX)
        missing = {key: row for row, key in keys.items() if key not in known}
        try:
            _save(path, mark, keys, known)
        except OSError:
            path.unlink(missing_ok=True)
            raise
        if not missing:
            return 0
        embed = load()
        try:
            for done, (key, row) in enumerate(missing.items(), 1):
                text = passage(*_read_span(index, row))
                known[key] = embed(text) if is_latin(text) else bytes(DIMENSIONS)
                if done % BLOCK_RECORDS == 0:
                    _save(path, mark, keys, known)
                if progress:
                    progress(done, len(missing))
        finally:
            _save(path, mark, keys, known)
    return len(missing)


def remove_vectors(index_dir: Path, project: str) -> None:
    """Delete a project's vectors; the caller holds the project's lock."""
    remove_leftovers(vectors_path(index_dir, project))
    vectors_path(index_dir, project).unlink(missing_ok=True)


def _keys(connection: Connection) -> dict[int, bytes]:
    rows = connection.execute(f"SELECT span.id, path, trail, heading, hex(sha256) {_SPANS} ORDER BY span.id")
    return {row: _digest(path.rpartition("/")[2], *content) for row, path, *content in rows}


def _read_span(index: WholeFile, row: int) -> Any:
    statement = f"SELECT path, trail, heading, text {_SPANS} WHERE span.id = ?"
    return index.read(lambda connection: connection.execute(statement, (row,)).get, time_ms_max=READ_MS_MAX)


def _digest(*values: object) -> bytes:
    return hashlib.sha256(ascii((_RECIPE, values)).encode()).digest()[:16]


def _save(path: Path, mark: bytes, keys: Mapping[int, bytes], known: Mapping[bytes, bytes]) -> None:
    rows = [row for row, key in keys.items() if key in known]

    def parts() -> Iterator[bytes]:
        yield mark if len(rows) == len(keys) else _INCOMPLETE
        for start in (*range(0, len(rows), BLOCK_RECORDS), len(rows)):
            block = b"".join(
                RECORD.pack(row, keys[row], known[keys[row]]) for row in rows[start : start + BLOCK_RECORDS]
            )
            yield _BLOCK.pack(len(block) // RECORD.size, zlib.crc32(block, 1)) + block

    replace_private(path, parts())

"""The copy of an index that outsiders read and hosts get, if the index has agents' instruction files.

A filter on the answers would not do: corrections, unknown words and scores also tell what an index holds.
"""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path

from mesh.base.db import Connection
from mesh.base.errors import MeshError
from mesh.base.readonly_db import WholeFile, remove_leftovers
from query.indexing.project_files import ProjectFiles
from query.indexing.writer import write_without
from query.search.instruction_files import INCLUDED, withheld_files
from query.semantic.vectors import READ_MS_MAX, fingerprint


def renew_copy(files: ProjectFiles) -> None:
    """Make the copy match the index; the caller holds the project's lock. After an error there is no copy."""
    if _is_current(files):
        return
    remove_leftovers(files.outside)
    try:
        meta, withheld = _describe(files.index)
        if withheld:
            with closing(WholeFile(files.index)) as index:
                vectors = index.read(fingerprint, time_ms_max=READ_MS_MAX).hex()
            write_without(
                files.index, files.outside, withheld, meta | {"copy_of": files.index_state(), "vectors": vectors}
            )
    finally:
        if not _is_current(files):
            files.outside.unlink(missing_ok=True)


def ensure_copy(files: ProjectFiles) -> None:
    """Make a copy that an older version or a crash has left missing or outdated."""
    if files.index_state() and not _is_current(files):
        with files.open_lock():
            renew_copy(files)


def newly_withheld(files: ProjectFiles) -> int:
    """Count the instruction files in an index of an older version, which served them."""
    with suppress(MeshError):
        meta, withheld = _describe(files.index)
        return 0 if INCLUDED in meta else len(withheld)
    return 0


def _is_current(files: ProjectFiles) -> bool:
    with suppress(MeshError):
        if not files.outside.exists():
            return not _describe(files.index)[1]
        meta, withheld = _describe(files.outside)
        return meta.get("copy_of") == files.index_state() and not withheld
    return False


def _describe(path: Path) -> tuple[dict[str, str], list[str]]:
    def read(connection: Connection) -> tuple[dict[str, str], list[str]]:
        return dict(connection.execute("SELECT name, value FROM meta")), withheld_files(connection)

    with closing(WholeFile(path)) as file:
        return file.read(read, time_ms_max=READ_MS_MAX)

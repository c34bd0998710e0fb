"""Removes forgotten lessons from the copy of ``hive.db`` that was kept when its schema changed."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import trio

from hive.knowledge import mark_store, store
from hive.knowledge.marks import Forgetting
from mesh.base.db import Database
from mesh.base.errors import Damaged, OurFault, Refused


async def erase_in_copy(path: Path, marks: Sequence[Forgetting]) -> None:
    """Forget lessons in the copy of a database, which stays usable by the older version; unusable copies are deleted.

    Raises:
        OurFault: A file cannot be changed.
    """
    copy = path.with_name(f"{path.name}.version-1")
    await trio.to_thread.run_sync(_delete, path.parent, f".{path.name}.*.copy*")
    if not await trio.Path(copy).exists():
        return
    try:
        with closing(await trio.to_thread.run_sync(Database, copy, store.SCHEMA[:1])) as database:
            await database.write(mark_store.forget_in_copy, marks)
            await database.erase_deleted()
    except (Damaged, Refused):
        await trio.to_thread.run_sync(_delete, path.parent, f"{copy.name}*")


def _delete(folder: Path, pattern: str) -> None:
    try:
        for path in folder.glob(pattern):
            path.unlink(missing_ok=True)
    except OSError as error:
        raise OurFault(
            f"{error.filename} may contain a forgotten lesson, and cannot be deleted: {error.strerror}"
        ) from error

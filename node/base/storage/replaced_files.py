"""Limits the life of the files that a restore has replaced, in ``restore/replaced-TIME``."""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path

import trio

from hive.knowledge import mark_store
from mesh.base.db import COPY_KEPT_S
from mesh.base.errors import MeshError, OurFault
from mesh.base.readonly_db import read_once
from node.base.home.damaged import damages
from node.base.home.files import DATABASES
from node.base.home.paths import Home
from node.base.storage.restore_swap import FOLDER, REPLACED, REPLACED_TIME, SIDECARS, names_below

_IRREPLACEABLE = ("identity/owner.key", "identity/root.key")
"""Keys that stay for good: a backup of another machine or mesh has replaced them, and there may be no other copy."""
_WITH_LESSONS = sorted(
    (name for name, file in DATABASES.items() if file.has_lessons), key=lambda name: name == "hive.db"
)
"""``hive.db`` comes last, since it tells whether the others must go."""


def _folders(home: Home) -> list[Path]:
    return [
        folder
        for folder in Path(home.data_dir, FOLDER).glob(f"{REPLACED}*")
        if folder.is_dir() and not folder.is_symlink()
    ]


def delete_old_replaced(home: Home, now_s: float) -> None:
    """Delete what a restore replaced long ago, by the time in the folder's name."""
    for folder in _folders(home):
        with suppress(OSError, ValueError, OverflowError):
            stamp = "-".join(folder.name.removeprefix(REPLACED).split("-")[:2])
            if now_s - time.mktime(time.strptime(stamp, REPLACED_TIME)) > COPY_KEPT_S:
                for name in set(names_below(str(folder))).difference(_IRREPLACEABLE):
                    (folder / name).unlink()
                for below in (*sorted(folder.rglob("*"), reverse=True), folder):
                    with suppress(OSError):  # It is a key, or has one.
                        below.rmdir()


async def erase_in_replaced(home: Home, keys: frozenset[bytes]) -> None:
    """Delete the replaced or damaged databases that may contain a forgotten lesson.

    Raises:
        OurFault: One cannot be deleted.
    """
    await trio.to_thread.run_sync(_erase, home, keys)


def _erase(home: Home, keys: frozenset[bytes]) -> None:
    try:
        Path(f"{home.sessions_db}.damaged").unlink(missing_ok=True)
        _erase_in_damaged(home, keys)
        for folder in _folders(home):
            if not _has_erased(folder / "hive.db", keys):
                for name in (name + ending for name in _WITH_LESSONS for ending in (*SIDECARS, "")):
                    (folder / name).unlink(missing_ok=True)
    except OSError as error:
        raise OurFault(
            f"{error.filename} may contain a forgotten lesson, and cannot be deleted: {error.strerror}"
        ) from None


def _erase_in_damaged(home: Home, keys: frozenset[bytes]) -> None:
    """Delete the copies from before the lessons were forgotten. A ``hive.db`` that is made anew forgets the earlier
    ones once more.
    """
    if found := [one for one in damages(Path(home.data_dir)) if one.file.name in _WITH_LESSONS]:
        forgotten_ms = max(
            (mark.before_ms for mark in read_once(home.hive_db, mark_store.read_forgettings) if mark.key in keys),
            default=0,
        )
        for path in (path for one in found if one.at_s * 1000 <= forgotten_ms for path in one.kept()):
            path.unlink()


def _has_erased(hive_db: Path, keys: frozenset[bytes]) -> bool:
    """Tell whether the lessons were gone before the restore, which forgets them once more in the backup."""
    try:
        marks = read_once(hive_db, mark_store.read)
    except MeshError:
        return False
    return all(key in marks.forgettings and marks.forgettings[key].holds and key not in marks.unerased for key in keys)

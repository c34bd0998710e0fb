"""The folder ``damaged`` of a home, which keeps the files that the node went on without.

Each damage has a folder ``NAME.TIME`` with the files. While that has the empty file ``warn``, ``status`` and ``doctor``
say what is lost; so the warning needs no state that could be damaged too.
"""

from __future__ import annotations

import os
import re
import shutil
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from mesh.base.db import COPY_KEPT_S, sync
from mesh.base.errors import OurFault
from node.base.home.files import DAMAGED, FILES, PARTS, DataFile, InBackup

KEPT_MAX = 8
"""Damages of one file that are kept. Beyond it the second oldest is deleted, since the oldest has what the others lack.
"""
ACCEPT = "hivemesh doctor --accept-loss"
FOLDER_PATTERN = r"([\w.-]+)\.(\d{8}-\d{6})(?:-(\d{1,9}))?"
_WARN, _TIME = "warn", "%Y%m%d-%H%M%S"


def _stem(file: DataFile) -> str:
    return file.name.replace("/", "-").replace("*", "_")


_BY_STEM = {_stem(file): file for file in FILES.values()}


@dataclass(frozen=True, slots=True)
class Damage:
    """One folder of damaged files.

    Attributes:
        at_s: Time at which it was found.
        number: Tells those of one second apart.
    """

    file: DataFile
    folder: Path
    at_s: float
    number: int

    def kept(self) -> list[Path]:
        """List its files."""
        return sorted(path for path in self.folder.glob("*") if path.name != _WARN)

    def delete(self) -> None:
        """Delete it, but for keys, of which there may be no other copy; raises OSError."""
        for path in self.folder.glob("*"):
            if path.suffix != ".key":
                path.unlink()
        if not self.kept():
            self.folder.rmdir()


def damages(data_dir: Path) -> list[Damage]:
    """List the kept damages, oldest first."""
    found = []
    for folder in (data_dir / DAMAGED).glob("*"):
        if (named := re.fullmatch(FOLDER_PATTERN, folder.name)) and named[1] in _BY_STEM and not folder.is_symlink():
            with suppress(ValueError, OverflowError):
                found.append(
                    Damage(_BY_STEM[named[1]], folder, time.mktime(time.strptime(named[2], _TIME)), int(named[3] or 1))
                )
    return sorted(found, key=lambda one: (one.at_s, one.number, one.folder))


def keep_damaged(data_dir: Path, file: DataFile, paths: Sequence[Path], *, copy: bool = False) -> Path:
    """Move or copy those of the paths that exist into a new folder, which is returned. The warning is on the disk
    before any of them is gone.

    Raises:
        OurFault: The disk cannot be written.
    """
    earlier, now_s = [one for one in damages(data_dir) if one.file is file], time.time()
    number = 1 + max((one.number for one in earlier if one.at_s == int(now_s)), default=0)
    folder = (
        data_dir / DAMAGED / f"{_stem(file)}.{time.strftime(_TIME, time.localtime(now_s))}{f'-{number}' * (number > 1)}"
    )
    try:
        folder.parent.mkdir(0o700, exist_ok=True)
        folder.mkdir(0o700, exist_ok=True)
        (folder / _WARN).touch(0o600)
        for place in (folder, folder.parent, data_dir):
            sync(place)
        for path in filter(os.path.lexists, paths):
            (shutil.copy2 if copy else shutil.move)(path, folder / path.name)
        for one in earlier[1 : max(1, len(earlier) + 2 - KEPT_MAX)]:
            one.delete()
    except OSError as error:
        raise OurFault(
            f"{paths[-1]} is damaged and cannot be put into {folder.parent}: {error.strerror}",
            hint="check the folder's permissions and the disk",
        ) from None
    return folder


def is_kept(data_dir: Path, path: Path) -> bool:
    """Tell whether a damaged file that stays in its place has a copy as it is now."""

    def state(of: Path) -> tuple[int, int] | None:
        with suppress(OSError):
            return (found := of.stat()).st_size, found.st_mtime_ns
        return None

    return state(path) in [state(one.folder / path.name) for one in damages(data_dir)]


def loss_warnings(data_dir: Path) -> list[str]:
    """Say for each damaged file what is lost and where it is kept, until a person has accepted that."""
    by_file: dict[DataFile, list[Damage]] = {}
    for one in damages(data_dir):
        if (one.folder / _WARN).exists():
            by_file.setdefault(one.file, []).append(one)
    return [_warning(file, found) for file, found in by_file.items()]


def _warning(file: DataFile, found: list[Damage]) -> str:
    kept = [str(one.folder) for one in found if one.kept()]
    where = f"It is kept for {COPY_KEPT_S // 86_400} days in {', '.join(kept)}" if kept else "No copy of it is kept"
    is_saved = any(file in part.members and part.in_backup is InBackup.SAVED for part in PARTS)
    back = ", restore a backup (hivemesh down; hivemesh self restore FILE), or" * is_saved
    return (
        f"{file.name} was damaged{f' {len(found)} times' * (len(found) > 1)}. Lost: {file.lost}. {where}. "
        f"To end this warning{back or ','} run: {ACCEPT}"
    )


def end_warnings(data_dir: Path, names: Collection[str]) -> list[str]:
    """End the warnings about some files, which stay kept; returns the names of those that had one.

    Raises:
        OurFault: The folder cannot be written.
    """
    found = [one for one in damages(data_dir) if one.file.name in names and (one.folder / _WARN).exists()]
    try:
        for one in found:
            (one.folder / _WARN).unlink()
    except OSError as error:
        raise OurFault(
            f"{error.filename} cannot be deleted: {error.strerror}", hint="check the folder's permissions"
        ) from None
    return list(dict.fromkeys(one.file.name for one in found))


def delete_old_damaged(data_dir: Path, now_s: float) -> None:
    """Delete what was found damaged long ago, which ends its warning."""
    for one in damages(data_dir):
        if now_s - one.at_s > COPY_KEPT_S:
            with suppress(OSError):
                one.delete()

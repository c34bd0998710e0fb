"""Writes the backup of a home, whose node may be running."""

from __future__ import annotations

import errno
import os
import re
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import IO

from mesh.base.db import StorageFull
from mesh.base.disk import sync_to_disk
from mesh.base.errors import Damaged, OurFault, Refused
from mesh.base.readonly_db import copy_checked, read_once
from mesh.replica import store
from mesh.replica.keystore import read_key
from node.base.home.files import CARRY, DATABASES, FILES, NEXT_KEY, NODE_KEY, OWNER_KEY, ROOT_KEY
from node.base.home.paths import Home
from node.base.home.preflight import emptied
from node.base.storage.restore_swap import SIDECARS, is_unfinished, names_below, path_of
from node.base.system.disk import sync_path
from node.machines.backup.archive import FILES_MAX, ArchiveKey, ArchiveWriter, Entry, Manifest, verify
from node.machines.backup.contents import SAVED_NAMES, is_saved
from node.machines.backup.not_in_backup import only_in_repositories
from node.machines.state_files import is_damaged

_EXPENDABLE = {name for name, file in DATABASES.items() if file.expendable}
_TEMPORARY = re.compile(r"\.\w+\.db\.(\d{1,9})\.copy(-wal|-shm|-journal)?")


@dataclass(slots=True)
class Written:
    """Result of a backup.

    Attributes:
        warnings: Files that were skipped, and work that no backup holds; one line each.
    """

    entries: list[Entry] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    size: int = 0


def check_home(home: Home) -> None:
    """Check that a home has a state to save.

    Raises:
        Refused: No node has run there, or it is between two states.
    """
    if is_unfinished(home) or os.path.exists(os.path.join(home.data_dir, "moved")):
        raise Refused(
            "a restore or a join was interrupted in this home",
            reason="unfinished",
            hint="start the node once, which finishes it: hivemesh up -d",
        )
    if not home.mesh_db.exists():
        raise Refused(
            f"there is nothing to back up: no node has run on {home.data_dir}",
            reason="no_mesh",
            hint="start it: hivemesh up -d",
        )


def write_backup(
    home: Home, target: Path, key: ArchiveKey, manifest: Manifest, *, owner_key: bool = False, root_key: bool = False
) -> Written:
    """Write a backup with mode 0600, read it again, and only then give it its name.

    Raises:
        Damaged: A file of the home is damaged or missing.
        Refused, StorageFull, OurFault: The backup was not written; an older file of that name stays.
    """
    check_home(home)
    written = Written()
    names = _names(
        home, written, skipped={name for name, asked in ((OWNER_KEY, owner_key), (ROOT_KEY, root_key)) if not asked}
    )
    part = target.with_name(f".{target.name[:64]}.{os.getpid()}.part")
    try:
        _remove_leftovers(home)
        before = _node_key(home)
        part.unlink(missing_ok=True)
        with open(os.open(part, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600), "w+b") as file:
            writer = ArchiveWriter(file, key, manifest)
            for name in names:
                _add(writer, home, name, written)
            writer.finish()
            file.flush()
            sync_to_disk(file.fileno())
            written.size = file.tell()
            verify(file, key)
        if _node_key(home) != before:
            raise Refused("this machine got another key during the backup", reason="changed", hint="repeat the command")
        os.replace(part, target)
        with suppress(OSError):  # Some network and FUSE file systems sync no folder.
            sync_path(str(target.parent))
    except OSError as error:
        fault = StorageFull if error.errno in (errno.ENOSPC, errno.EDQUOT) else OurFault
        place = target if error.filename in (None, part, str(part)) else error.filename
        raise fault(
            f"the backup was not written: {place}: {error.strerror}", hint="check the folder's permissions and the disk"
        ) from None
    finally:
        with suppress(OSError):
            part.unlink()
    written.warnings += only_in_repositories(home)
    return written


def _names(home: Home, written: Written, skipped: set[str]) -> list[str]:
    """List the files to save, in order; raises Damaged if one is missing that the node would not start without."""
    names: list[str] = []
    for name in SAVED_NAMES:
        path = path_of(home, name)
        if name == CARRY:
            names += _carried(path, written)
        elif is_damaged(FILES[name], path) or (name in _EXPENDABLE and emptied(Path(path))):
            written.warnings.append(_left_out(path))
        elif os.path.isfile(path) and os.path.getsize(path):
            names += [] if name in skipped else [name]
        elif read_once(home.mesh_db, partial(store.fact, name=f"made {name}")) is not None:
            raise Damaged(
                f"{path} is missing or empty, so a backup would be incomplete",
                path=path,
                hint="see what to do: hivemesh doctor",
            )
    if len(names) > FILES_MAX:
        raise Refused(
            f"a backup has at most {FILES_MAX} files", reason="limit", hint=f"remove some from {path_of(home, CARRY)}"
        )
    return names


def _left_out(path: str | Path) -> str:
    return f"{path} is left out: it is damaged; see what to do: hivemesh doctor"


def _carried(folder: str, written: Written) -> Iterator[str]:
    for name in names_below(folder):
        path = os.path.join(folder, name)
        if os.path.isfile(path) and not os.path.islink(path) and is_saved(CARRY + name):
            yield CARRY + name
        else:
            written.warnings.append(f"{path} is left out: it is a link or no plain file, or its name is not printable")


def _node_key(home: Home) -> bytes:
    """Return this machine's public key; raises Damaged unless its key file is there and fits the database."""
    public = read_once(home.mesh_db, partial(store.fact, name="node key"))
    node, following = (Path(path_of(home, name)) for name in (NODE_KEY, NEXT_KEY))
    if public is None or (
        read_key(node).public != public and not (following.exists() and read_key(following).public == public)
    ):
        raise Damaged(
            f"{node} is not the key that belongs to this home's data",
            path=str(node),
            hint="see what to do: hivemesh doctor",
        )
    return public


def _add(writer: ArchiveWriter, home: Home, name: str, written: Written) -> None:
    path = Path(path_of(home, name))
    try:
        with _snapshot(path) if name in DATABASES else path.open("rb") as source:
            status = os.fstat(source.fileno())
            entry = Entry(name, status.st_size, name.startswith(CARRY) and bool(status.st_mode & stat.S_IXUSR))
            writer.add(entry, source)
    except Damaged:
        if name not in _EXPENDABLE:
            raise
        written.warnings.append(_left_out(path))
    else:
        written.entries.append(entry)


@contextmanager
def _snapshot(path: Path) -> Iterator[IO[bytes]]:
    """Open a checked copy of a database. It is made beside it, because the backup's folder may be synced or shared."""
    copy = path.with_name(f".{path.name}.{os.getpid()}.copy")
    try:
        copy_checked(path, copy)
        with copy.open("rb") as file:
            copy.unlink()
            yield file
    finally:
        for ending in ("", *SIDECARS):
            Path(f"{copy}{ending}").unlink(missing_ok=True)


def _remove_leftovers(home: Home) -> None:
    """Delete the copies of killed backups."""
    for name in os.listdir(home.data_dir):
        if (found := _TEMPORARY.fullmatch(name)) and not _is_other_process(int(found[1])):
            Path(home.data_dir, name).unlink(missing_ok=True)


def _is_other_process(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except OSError:
        return False
    return pid != os.getpid()

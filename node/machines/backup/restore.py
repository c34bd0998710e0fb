"""Prepares the restore of an authenticated backup beside a home, and decides it; ``node.base.storage.restore_swap``
installs it.
"""

from __future__ import annotations

import errno
import filecmp
import os
import shutil
import time
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.db import SqlError, StorageFull
from mesh.base.errors import Damaged, OurFault, Refused
from mesh.base.readonly_db import copy_checked
from mesh.replica.join_credentials import finish_move
from node.base.home.damaged import end_warnings
from node.base.home.files import CARRY, FILES, NODE_KEY, OWNER_KEY, PARTS, InBackup
from node.base.home.lock import lock_home, make_home
from node.base.home.paths import Home
from node.base.journal import store as journal_store
from node.base.storage.restore_swap import (
    FOLDER,
    GONE,
    NEW,
    READY,
    REPLACED,
    REPLACED_TIME,
    SIDECARS,
    STAGED,
    copy_private,
    finish_restore,
    names_below,
    path_of,
)
from node.base.system.disk import make_folders, sync_path
from node.base.system.free_space import free_bytes
from node.machines.backup import merge
from node.machines.backup.archive import ArchiveKey, Entry, Manifest, newer, read_archive_untrusted
from node.machines.backup.clone_guard import find_original
from node.machines.backup.contents import SAVED_NAMES
from node.machines.backup.copies import SCHEMAS, open_mesh, opened, public_key_in, standing_of
from node.machines.backup.mail import merge_mail
from node.machines.backup.not_in_backup import not_restored
from node.machines.backup.rights import Right, changes, rights_of
from node.machines.upkeep.purge import refuse_running_tasks
from node.tasks.state.set_aside import keep_only_copies
from node.undo.loss import Loss
from node.undo.store import Copy

_FILES = [name for name in SAVED_NAMES if name != CARRY]
_NEWLY_SAVED = [name for name, file in FILES.items() if file.newly_saved]
_BY_HAND = [name for name, file in FILES.items() if file.folder == "config"]


@dataclass(frozen=True, slots=True)
class Plan:
    """A restore that is prepared, and has changed nothing yet.

    Attributes:
        same_machine: The home has, or had, the backup's identity.
        rights: The changes, each with ``+`` or ``-``.
        lost_tasks: Unfinished tasks, which end as ``lost``.
        alone: No other machine can tell this one what was revoked since.
        held_mail: Messages that wait for a person's word, since they may have been read after the backup.
        not_restored: What the backup points to and this machine lacks, one line each.
    """

    same_machine: bool
    rights: list[tuple[str, Right]]
    lost_tasks: int
    alone: bool
    warnings: list[str]
    held_mail: int
    not_restored: list[str]


@contextmanager
def prepare(home: Home, file: IO[bytes], key: ArchiveKey, manifest: Manifest, entries: list[Entry]) -> Iterator[Plan]:
    """Lock a home and prepare a restore; unless the block calls :func:`decide`, nothing stays of it.

    Args:
        home: The node's folders.
        file: The backup.
        key: Its key.
        manifest: Its manifest, from ``verify``.
        entries: Its files, from ``verify``.

    Raises:
        Refused: A node or a task runs, the original machine answers, or this version cannot use the backup.
        StorageFull, OurFault: The home cannot be written.
    """
    make_home(home)
    staged = Path(home.data_dir, FOLDER, STAGED)
    with lock_home(home):
        refuse_running_tasks(home)
        finish_restore(home)
        finish_move(Path(home.data_dir))
        try:
            _check_place(home, entries)
            _unpack(file, key, staged / NEW)
            _check_backup(staged / NEW, manifest)
            yield _plan(home, staged / NEW, staged / "now", manifest)
        except OSError as error:
            fault = StorageFull if error.errno in (errno.ENOSPC, errno.EDQUOT) else OurFault
            raise fault(
                f"nothing was restored: {error.filename or home.data_dir}: {error.strerror}",
                hint="check the folder's permissions and the disk",
            ) from None
        finally:
            shutil.rmtree(staged, ignore_errors=True)
            with suppress(OSError):
                staged.parent.rmdir()


def _check_place(home: Home, entries: list[Entry]) -> None:
    """Refuse now what would keep a decided restore from being finished, or lead it out of the home."""
    if (needed := sum(entry.size for entry in entries)) > free_bytes(Path(home.data_dir)):
        raise StorageFull(
            f"the backup needs {needed // 1_000_000 + 1} MB in {home.data_dir}",
            hint="free some space, then repeat the command",
        )
    for name in {*_FILES, *(entry.name for entry in entries)}:
        target = Path(path_of(home, name))
        folders = target.parents[: name.count("/")]
        in_way = [folder for folder in folders if os.path.lexists(folder) and not folder.is_dir()]
        in_way += [folder for folder in folders[:-1] if folder.is_symlink()] + [target] * (
            target.is_dir() and not target.is_symlink()
        )
        if in_way:
            raise Refused(
                f"{in_way[0]} is in the way of {name}",
                reason="in_the_way",
                hint="move it away, then repeat the command",
            )


def _unpack(file: IO[bytes], key: ArchiveKey, new: Path) -> None:
    with ExitStack() as stack:
        for item in read_archive_untrusted(file, key):
            if isinstance(item, Entry):
                stack.close()
                make_folders(str((new / item.name).parent))
                handle = os.open(
                    new / item.name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o700 if item.executable else 0o600
                )
                target = stack.enter_context(open(handle, "wb"))
            elif isinstance(item, bytes):
                target.write(item)


def _check_backup(new: Path, manifest: Manifest) -> None:
    """Check and migrate the databases."""
    if not (new / "mesh.db").exists() or not (new / NODE_KEY).exists():
        raise _unusable("it has no identity")
    for name in SCHEMAS:
        try:
            if (new / name).exists():
                with opened(new, name):
                    pass
        except Refused as refused:
            raise (
                newer(f"{name} in this backup is of a newer version, {manifest.version}")
                if refused.reason == "newer_database"
                else refused
            ) from None
        except (Damaged, SqlError):
            raise _unusable(f"{name} is damaged") from None


def _unusable(why: str) -> Refused:
    return Refused(f"this backup cannot be used: {why}", reason="damaged_backup", hint="use an older backup")


def _copy_home(home: Home, new: Path, now: Path) -> list[str]:
    """Copy what the backup would replace; returns a warning for each database that cannot be read."""
    warnings = []
    make_folders(str(now))
    for name in {*_FILES, *names_below(str(new))} - {"sessions.db"}:
        path = path_of(home, name)
        if not os.path.isfile(path):
            continue
        make_folders(str((now / name).parent))
        if name not in SCHEMAS:
            copy_private(path, str(now / name))
            continue
        try:
            copy_checked(Path(path), now / name)
            with opened(now, name) as database:
                if name == "mesh.db":
                    database.read(standing_of)
        except (Damaged, Refused, SqlError):
            (now / name).unlink()
            warnings.append(
                f"{name} here is damaged or of a newer version, so what it has recorded since the backup is not kept"
            )
    return sorted(warnings)


def _plan(home: Home, new: Path, now: Path, manifest: Manifest) -> Plan:
    warnings, clock = _copy_home(home, new, now), read_clock()
    before = rights_of(now, restored=False)
    try:
        same = merge.is_same_machine(new, now)
        merge.merge_mesh(new, now, clock, same=same)
        lost = merge.merge_history(new, now, home.tasks_dir, clock, same=same)
        merge.merge_grants(new, now, clock, same=same)
        held = merge_mail(new, now, clock.wall_ms, same=same)
        merge.delay_idle_work(new, clock)
        _keep_unsaved(new, now)
        missing = not_restored(home, new, clock.wall_ms)
        with open_mesh(new) as (_, replica, _):
            me, is_alone = replica.me, not any(member.is_in for member in replica.members())
            if not me.is_in or me.node in replica.members_now.retired:
                warnings.append(
                    "this machine has left the mesh since, was expelled or got another key; "
                    "the mesh will not accept it again"
                )
            if "admin" in me.roles and not (new / OWNER_KEY).exists():
                warnings.append(
                    "without the owner's key this machine cannot invite your other machines; "
                    "`machine key promote` on one that has the key sends it"
                )
        merge.mark_restored(new, now)
        after = rights_of(new, restored=True)
    except (Damaged, SqlError) as error:
        raise _unusable(str(error).replace(f"{new}/", "")) from None
    if (address := trio.run(find_original, new)) is not None:
        raise Refused(
            f"{manifest.name} still runs at {address}; a restore would make two machines with one identity",
            reason="original_runs",
            hint=(
                "stop it for good, there: hivemesh self service remove, and there: hivemesh down; "
                "or add this machine beside it, with an invite"
            ),
        )
    entry = journal_store.Entry(
        clock.wall_ms, "backup.restored", {"made_at": rfc3339(manifest.created_ms), "lost_tasks": lost}
    )
    with opened(new, "journal.db") as database:
        database.write_now(journal_store.append, [entry])
    return Plan(same, changes(before, after), lost, is_alone, warnings, held, missing)


def _keep_unsaved(new: Path, now: Path) -> None:
    for name in _NEWLY_SAVED:
        if (now / name).exists() and not (new / name).exists():
            make_folders(str((new / name).parent))
            copy_private(str(now / name), str(new / name))


def set_replaced_aside(home: Home) -> Copy | None:
    """Set aside the files that a person wrote and that the prepared restore replaces or deletes, inside the block of
    :func:`prepare`.

    Databases and keys stay only in ``restore/``, where forgetting a lesson reaches them.

    Raises:
        Refused: They cannot be set aside.
    """
    new = Path(home.data_dir, FOLDER, STAGED, NEW)
    names = [*_BY_HAND, *(name for name in names_below(str(new)) if name.startswith(CARRY))]
    paths = [
        path
        for name in names
        if os.path.isfile(path := path_of(home, name))
        and not ((new / name).exists() and filecmp.cmp(path, new / name, shallow=False))
    ]
    return (
        trio.run(keep_only_copies, Path(home.undo_dir), Loss(paths=paths), "hivemesh self restore") if paths else None
    )


def decide(home: Home, saved: Collection[str] = ()) -> Path | None:
    """Carry out the prepared restore, inside the block of :func:`prepare`.

    Args:
        home: The node's folders.
        saved: The files of the backup; the warnings that they were damaged end.

    Returns:
        The folder with the files that it replaced; None if there were none.

    Raises:
        OurFault: It is decided, and could not be finished.
    """
    staged = Path(home.data_dir, FOLDER, STAGED)
    new = names_below(str(staged / NEW))
    if any(f"{name}-wal" in new for name in SCHEMAS):
        # Closing a database writes its log into the file. On a full disk that fails, and the file alone is incomplete.
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    shutil.rmtree(staged / "now")
    replaced = _free_name(staged.parent)
    # A key that stays gets no second copy, which `machine key root export` and a rotation would not delete.
    staying = {
        name
        for name in new
        if name.startswith("identity/")
        and public_key_in(staged / NEW / name) == public_key_in(Path(path_of(home, name)))
    }
    for name in {*_FILES, *new} - staying:
        for ending in ("", *SIDECARS) if name in SCHEMAS else ("",):
            _keep(path_of(home, name) + ending, staged / replaced / f"{name}{ending}")
    for name in (*(set(_FILES) - set(new)), *_void(home)):
        make_folders(str((staged / GONE / name).parent))
        (staged / GONE / name).touch(0o600)
    for folder, _, files in os.walk(staged):
        for path in (*(os.path.join(folder, name) for name in files), folder):
            sync_path(path)
    os.rename(staged, staged.with_name(READY))
    with suppress(OSError):  # It is decided, so no error may say otherwise; the next step syncs again.
        sync_path(str(staged.parent))
    finish_restore(home)
    with suppress(OurFault):
        end_warnings(Path(home.data_dir), saved)
    return staged.with_name(replaced) if staged.with_name(replaced).exists() else None


def _free_name(folder: Path) -> str:
    stem = REPLACED + time.strftime(REPLACED_TIME)
    return next(
        name
        for number in range(1, 1 << 16)
        if not (folder / (name := stem if number == 1 else f"{stem}-{number}")).exists()
    )


def _keep(path: str, kept: Path) -> None:
    """Give a file a second name, or copy it, so that it is never missing from its place."""
    if os.path.isfile(path):
        make_folders(str(kept.parent))
        try:
            os.link(os.path.realpath(path), kept)
        except OSError:
            copy_private(path, str(kept))


def _void(home: Home) -> Iterator[str]:
    for name in (
        name
        for part in PARTS
        if part.in_backup is InBackup.VOID
        for name in part.names
        if name.endswith("/") or "/" not in name
    ):
        yield from (name + below for below in names_below(path_of(home, name))) if name.endswith("/") else [name]

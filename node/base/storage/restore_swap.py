"""Last step of ``self restore``: puts the prepared files in the place of a home's own, all or none.

They are completed in ``restore/staged``, and renaming that to ``restore/ready`` decides the restore. After that rename,
the next start of the node finishes it, so a crash leaves the old state or the new one. Names are those of a home in one
folder:

    new/NAME     the files to install
    gone/NAME    an empty file for each one to remove
    replaced-TIME/NAME    the files as they were; this folder moves to ``restore/``, for a while
"""

from __future__ import annotations

import os
from contextlib import suppress

from mesh.base.disk import sync_to_disk
from mesh.base.errors import OurFault
from node.base.home.paths import Home
from node.base.system.disk import make_folders, sync_path

FOLDER = "restore"
STAGED, READY, NEW, GONE, REPLACED = "staged", "ready", "new", "gone", "replaced-"
REPLACED_TIME = "%Y%m%d-%H%M%S"
SIDECARS = ("-wal", "-shm", "-journal")
"""Endings of SQLite's files beside a database; applied to another one, they would damage it."""
MARK = "hivemesh.mark"


def path_of(home: Home, name: str) -> str:
    """Return the place of a file in a home, whose folders for settings, data and state may be apart."""
    from node.base.home.files import FILES  # Every ``up`` imports this module, and few need the table.

    folders = {"config": home.config_dir, "state": os.path.dirname(home.log_dir), "data": home.data_dir}
    folder = FILES[name].folder if name in FILES else "config" if name.partition("/")[0] == "carry" else "data"
    return os.path.join(folders[folder], name)


def is_unfinished(home: Home) -> bool:
    """Return whether a restore was decided and then interrupted."""
    return os.path.exists(os.path.join(home.data_dir, FOLDER, READY))


def names_below(folder: str) -> list[str]:
    """List all below a folder that is no folder itself, by relative path; links are not followed."""
    found = []
    for at, folders, files in os.walk(folder):
        links = [name for name in folders if os.path.islink(os.path.join(at, name))]
        found += [os.path.relpath(os.path.join(at, name), folder) for name in (*files, *links)]
    return sorted(found)


def finish_restore(home: Home) -> None:
    """Install the files of a decided restore, and delete those of an undecided one; the caller has locked the home.
    Every step can be repeated.

    Raises:
        OurFault: The disk cannot be written.
    """
    ready, staged = (os.path.join(home.data_dir, FOLDER, name) for name in (READY, STAGED))
    if not os.path.exists(ready) and not os.path.exists(staged):
        return
    import shutil

    shutil.rmtree(staged, ignore_errors=True)
    if not os.path.exists(ready):
        return
    try:
        for name in os.listdir(ready):
            if name.startswith(REPLACED):
                os.rename(os.path.join(ready, name), os.path.join(home.data_dir, FOLDER, name))
        sync_path(os.path.dirname(ready))
        for name in names_below(os.path.join(ready, GONE)):
            _remove([*_sidecars(home, name), path_of(home, name)])
        # The marker goes first: from then on, commands that need no node refuse the grants too.
        for name in sorted(names_below(os.path.join(ready, NEW)), key=lambda name: name != MARK):
            _remove(_sidecars(home, name))
            _install(os.path.join(ready, NEW, name), path_of(home, name))
        os.rename(ready, staged)
        sync_path(os.path.dirname(ready))
        shutil.rmtree(staged)
    except OSError as error:
        raise OurFault(
            f"the restore cannot be finished: {error.filename}: {error.strerror}",
            hint="check the folder's permissions and the disk; `hivemesh up -d` then finishes it",
        ) from None


def _sidecars(home: Home, name: str) -> list[str]:
    return [
        path_of(home, name) + ending for ending in SIDECARS if name.endswith(".db") and not name.startswith("carry/")
    ]


def _remove(paths: list[str]) -> None:
    for path in paths:
        with suppress(FileNotFoundError):
            os.unlink(path)
            sync_path(os.path.dirname(path))


def _install(source: str, target: str) -> None:
    import errno

    make_folders(os.path.dirname(target))
    try:
        os.replace(source, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        part = f"{target}.0.part"
        copy_private(source, part)
        os.replace(part, target)
    sync_path(os.path.dirname(target))


def copy_private(source: str, target: str) -> None:
    """Copy a file durably, to one that only this user can access from its creation."""
    import shutil

    mode = 0o600 | os.stat(source).st_mode & 0o100
    with (
        open(source, "rb") as file,
        open(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, mode), "wb") as copy,
    ):
        shutil.copyfileobj(file, copy)
        copy.flush()
        sync_to_disk(copy.fileno())

"""Copies this machine's secret files of ``tasks.carry``, such as ``.env``, into a tree."""

from __future__ import annotations

import os
import shutil
import stat
from pathlib import Path

from mesh.base.errors import Refused
from node.base.config.project_names import names_of
from node.base.config.run_settings import DISK_BYTES_MAX, RunSettings
from node.base.git.unpack import FOLDER_MODE
from node.base.projects.clones import note_clones
from node.base.projects.identity import short_id
from node.base.projects.stored_by_name import CARRY, is_stored_for
from node.base.system.files import inner_place
from node.tasks.environment.tree_files import resolve


def carry_files(settings: RunSettings, project: str, identity: str, tree: int) -> tuple[list[str], str]:
    """Copy a project's ``tasks.carry`` files that an open tree lacks into it. It blocks.

    Returns:
        Their names, and a note if they are withheld from this repository.

    Raises:
        Refused: A file exists and cannot be copied whole.
    """
    copied, folder = [], carry_folder_of(settings, project)
    if settings.gate_dir and settings.carry and folder.is_dir():
        note_clones(settings.gate_dir, [(identity, project)])
        if not is_stored_for(settings.gate_dir, folder.name, CARRY, identity):
            fix = f"if they are for this one: hivemesh rule assign {short_id(identity)} --project {folder.name} --carry"
            if not identity:
                fix = "a shallow clone is recognised only if both machines are up to date: hivemesh machine update"
            return (
                [],
                f"the files of tasks.carry were left out, as another repository is named {folder.name} too; {fix}",
            )
    for name in settings.carry:
        try:
            os.lstat(folder / name)
        except (FileNotFoundError, NotADirectoryError):
            continue  # The setting names the files of all projects.
        except OSError:
            pass  # The copy fails with the reason.
        try:
            copy_whole(folder / name, tree, name, settings.disk_bytes_max or DISK_BYTES_MAX)
        except FileExistsError:
            continue
        except OSError as error:
            why = error.strerror or str(error)
            raise Refused(f"{folder / name} of tasks.carry cannot be copied: {why}", reason="setup") from error
        copied.append(name)
    return copied, ""


def carry_folder_of(settings: RunSettings, project: str) -> Path:
    """Return the folder that holds a project's secret files."""
    folders = (Path(settings.carry_folder, name) for name in names_of(project))
    return next(filter(os.path.isdir, folders), Path(settings.carry_folder, project))


def copy_whole(source: Path, tree: int, name: str, bytes_max: int) -> None:
    """Copy a plain file to a new name below an open folder, through no link there; raises OSError."""
    found = source.stat()
    if not stat.S_ISREG(found.st_mode):
        raise OSError("it is not a plain file")
    if found.st_size > bytes_max:
        raise OSError("it is larger than tasks.disk_bytes_max")
    if resolve(tree, os.path.dirname(name)) != os.path.dirname(name):
        raise OSError("its folder is a link in the tree")
    with source.open("rb") as original, inner_place(tree, os.fsencode(name), make=True, mode=FOLDER_MODE) as (at, last):
        mode = 0o600 | found.st_mode & stat.S_IXUSR
        with os.fdopen(os.open(last, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode, dir_fd=at), "wb") as copy:
            shutil.copyfileobj(original, copy)

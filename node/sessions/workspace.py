"""Finds the project and branch of a folder by reading git's files, without running git.

Git is never run in a folder where an agent works, because the repository's configuration can name programs to start.
The files read here could be anything (a pipe, a link, gigabytes of data). So each is opened without blocking, must be
a regular file, and is read only up to a limit.
"""

from __future__ import annotations

import os
import re
from pathlib import Path, PurePosixPath, PureWindowsPath

from mesh.base.errors import Usage
from mesh.base.names import project_from, project_name
from node.sessions.summary import Workspace
from node.system.files import read_plain

FILE_BYTES_MAX = 64 << 10
"""Bytes read from ``.git``, ``HEAD``, ``commondir`` and ``config``; the rest of a longer file is ignored."""
DEPTH_MAX = 64
"""Parent folders that are searched for a repository; one further up is not found."""

_WINDOWS = re.compile(r"[A-Za-z]:[\\/]|\\\\")
_NO_BRANCH = ".invalid"
"""Branch in ``HEAD`` of a repository in git's reftable format, which keeps the real one elsewhere."""
_BRANCH = re.compile(r"ref: refs/heads/([^\x00-\x20\x7f~^:?*\[\\]{1,200})\s*\Z")
_SECTION = re.compile(r"\[\s*([A-Za-z0-9.-]+)\s*(\".*\")?\s*\]")
_PROJECT = re.compile(r"project\s*=\s*\"?([A-Za-z0-9._-]{1,64})\"?\s*(?:[#;].*)?\Z", re.IGNORECASE)


def read_place(cwd: str | None) -> Workspace:
    """Return the project and branch of a folder; blocks while it reads a few small files.

    Args:
        cwd: The working folder as reported by the agent; may be any text.

    Returns:
        Project and branch. Without a repository, the project is the folder's name.
    """
    if not cwd or not os.path.isabs(cwd) or "\0" in cwd:
        return Workspace(_folder_name(cwd or ""), None)
    folder = Path(cwd)
    for here in [folder, *folder.parents][:DEPTH_MAX]:
        private = _git_folder(here / ".git")
        if private is not None:
            shared = _shared_folder(private)
            project = _named(shared) or project_from(_base_name(here, private, shared))
            return Workspace(project, _branch(private), present=folder.is_dir())
    return Workspace(_folder_name(cwd), None)


def work_tree_file(path: str, folder: str | None) -> str | None:
    """Resolve the links in a file's path; None if it is neither in a repository nor below a session's folder. Blocks."""
    if not os.path.isabs(path) or "\0" in f"{path}{folder}":
        return None
    real = Path(os.path.realpath(path))
    below = folder is not None and real.is_relative_to(os.path.realpath(folder))
    return str(real) if below or any(_git_folder(here / ".git") for here in real.parents[:DEPTH_MAX]) else None


def _folder_name(cwd: str) -> str | None:
    """Return the project name for a folder without a repository, also for one of Windows; None for the top folder."""
    name = PureWindowsPath(cwd).name if _WINDOWS.match(cwd) else PurePosixPath(cwd).name
    return project_from(name) if name else None


def _read(path: Path) -> str | None:
    data = read_plain(path, FILE_BYTES_MAX, follow=True)
    return None if data is None else data.decode(errors="replace")


def _git_folder(marker: Path) -> Path | None:
    """Return the git folder: ``.git`` itself, or the folder that the ``.git`` file of a linked work tree or submodule names."""
    try:
        if marker.is_dir():
            return marker
    except (OSError, ValueError):
        return None
    text = _read(marker)
    if text is None or not text.startswith("gitdir: "):
        return None
    return marker.parent / text[len("gitdir: ") :].strip()


def _shared_folder(private: Path) -> Path:
    """Return the common git folder of a linked work tree."""
    text = _read(private / "commondir")
    return Path(os.path.normpath(private / text.strip())) if text and text.strip() else private


def _named(shared: Path) -> str | None:
    """Return ``hivemesh.project`` from the repository's configuration; included files are not read."""
    section = ""
    found = None
    for line in (_read(shared / "config") or "").splitlines():
        header = _SECTION.match(line.strip())
        if header:
            section = "" if header[2] else header[1].lower()
            continue
        value = _PROJECT.match(line.strip()) if section == "hivemesh" else None
        found = value[1] if value else found
    if found is None:
        return None
    try:
        return project_name(found)
    except Usage:
        return project_from(found)


def _base_name(here: Path, private: Path, shared: Path) -> str:
    """Return a repository's name: that of its main work tree, or of the bare repository itself."""
    if shared == private:
        return here.name
    return shared.parent.name if shared.name == ".git" else shared.name.removesuffix(".git")


def _branch(private: Path) -> str | None:
    found = _BRANCH.match(_read(private / "HEAD") or "")
    return found[1] if found and found[1] != _NO_BRANCH else None

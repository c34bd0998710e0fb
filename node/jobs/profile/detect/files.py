"""Reads the CI files and manifests of a work tree, without following its links."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from node.base.messages.tasks import SETUP_PATH
from node.base.storage.checksummed import digest
from node.base.system.files import inner_place, opened_user_folder, read_inner
from node.tasks.environment.tree_files import read_linked

FILE_BYTES_MAX = 256 << 10
"""Bytes that are read of a CI file or a manifest. The rest of a manifest is ignored; a larger CI file is named."""
WORKFLOWS_MAX = 32
"""Workflows of GitHub Actions that are read, those named after tests first; further ones are ignored."""
NAMES_MAX = 2_000
"""Names that are listed of one folder; further ones are ignored."""
MAKEFILES, JUSTFILES = ("GNUmakefile", "makefile", "Makefile"), ("justfile", "Justfile", ".justfile")
MANIFESTS = (
    ".gitlab-ci.yml",
    "pyproject.toml",
    "setup.cfg",
    "pytest.ini",
    "tox.ini",
    "tox.toml",
    "noxfile.py",
    "package.json",
    "Cargo.toml",
    "go.mod",
    *MAKEFILES,
    *JUSTFILES,
    ".hivemesh/setup",
)
WORKFLOWS = ".github/workflows"
INSTRUCTIONS = ("AGENTS.md", "CLAUDE.md", ".claude/CLAUDE.md")
HINTS = (".pre-commit-config.yaml", "mypy.ini", ".mypy.ini", ".flake8", *INSTRUCTIONS)
"""Files that only name linters or a test command; a change in them leaves a profile as it is."""


class Files(NamedTuple):
    """The part of a work tree from which a profile is detected.

    Attributes:
        contents: CI files and manifests, by path.
        names: Paths in the top folder and in the usual folders of tests and scripts; those of folders end in a slash.
        below: The same for the projects below the top folder, by their folders.
    """

    contents: dict[str, bytes]
    names: tuple[str, ...] = ()
    below: tuple[tuple[str, Files], ...] = ()

    def digests(self) -> dict[str, str]:
        """Return a hash of each content."""
        return {path: digest(data) for path, data in self.contents.items() if path not in HINTS}


def is_ci_file(path: str) -> bool:
    """Check for the path of a CI file."""
    return path.startswith(WORKFLOWS) or path == ".gitlab-ci.yml"


def _open(top: int, path: str) -> int:
    with inner_place(top, os.fsencode(path)) as (parent, name):
        return os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC | os.O_DIRECTORY, dir_fd=parent)


def _names(top: int, folder: str) -> list[str]:
    with suppress(OSError):
        handle = _open(top, folder) if folder else os.dup(top)
        try:
            with os.scandir(handle) as found:
                names = [
                    os.path.join(folder, one.name) + "/" * one.is_dir(follow_symlinks=False)
                    for one in islice(found, NAMES_MAX)
                ]
        finally:
            os.close(handle)
        return sorted(name for name in names if name.isprintable())
    return []


def _read(top: int, path: str) -> bytes | None:
    if path in (SETUP_PATH, *INSTRUCTIONS):
        return read_linked(top, path, FILE_BYTES_MAX)
    return read_inner(top, os.fsencode(path), FILE_BYTES_MAX)


def read_files(top: Path, projects: Iterable[str] = ()) -> Files:
    """Read a work tree, and the projects in some of its folders; a file that cannot be read counts as absent."""
    with suppress(OSError), opened_user_folder(top) as at:
        below = []
        for folder in dict.fromkeys(filter(None, projects)):
            with suppress(OSError):
                inner = _open(at, folder)
                try:
                    below.append((folder, _read_project(inner)))
                finally:
                    os.close(inner)
        return _read_project(at)._replace(below=tuple(below))
    return Files({})


def _read_project(at: int) -> Files:
    names = [name for folder in ("", "tests", "test", "scripts", "script") for name in _names(at, folder)]
    workflows = [name for name in _names(at, WORKFLOWS) if name.endswith((".yml", ".yaml"))]
    workflows.sort(
        key=lambda name: (
            not re.search(r"/(tests?|ci|checks?|main|build)\.ya?ml$", name, re.IGNORECASE),
            "test" not in name,
            len(name),
        )
    )
    paths = [
        *workflows[:WORKFLOWS_MAX],
        *(name for name in (*MANIFESTS, *HINTS) if "/" in name or name in names or len(names) >= NAMES_MAX),
    ]
    return Files({path: data for path in paths if (data := _read(at, path)) is not None}, tuple(names))

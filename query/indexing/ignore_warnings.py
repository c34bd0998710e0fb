"""Warnings about ``.queryignore`` files that do not keep out of an index what they seem to name.

The indexer stores its findings in a small file, so that the node can repeat them without git. It imports this module,
which stays light.
"""

from __future__ import annotations

import hashlib
import os
import re
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from mesh.base.printable import one_line
from query.indexing.project_files import ProjectFiles, indexed_projects, read_json

IGNORE_FILE = ".queryignore"
NAMED_MAX = 10
"""Warnings about one index; further ones are counted."""
FILE_BYTES_MAX = 1 << 20
"""Bytes of an ignore file in the work tree; a larger one excludes its whole folder."""
_MISNAMED = re.compile(r"\.?query[._-]?ignore(\.txt)? ?", re.IGNORECASE)


def is_misnamed(name: str) -> bool:
    """Tell whether a file is probably meant as an ignore file, and is not read as one."""
    return name != IGNORE_FILE and _MISNAMED.fullmatch(name) is not None


def lines_digest(text: str | None) -> str:
    """Hash the patterns of an ignore file, whatever its comments and line ends are; empty if it has none."""
    if text is None:
        return "unreadable"
    lines = [line for line in map(str.strip, text.replace("\ufeff", "").splitlines()) if line and line[0] != "#"]
    return hashlib.sha256("\n".join(lines).encode(errors="replace")).hexdigest() if lines else ""


def read_work_tree_file(path: str) -> str | None:
    """Read an ignore file: empty if it does not exist, None if it is unreadable, too large or no plain file."""
    from query.indexing.encoding import decode_untrusted

    try:
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK | os.O_NOFOLLOW)) as file:
            if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                return None
            data = file.read(FILE_BYTES_MAX + 1)
    except (FileNotFoundError, NotADirectoryError):
        return ""
    except (OSError, ValueError):
        return None
    if len(data) > FILE_BYTES_MAX:
        return None
    decoded = decode_untrusted(data)
    return decoded[0] if decoded else data.decode(errors="replace")


def work_tree_files(repository: str, folders: Iterable[str]) -> list[str]:
    """List the ignore files, and those with a similar name, that some folders of a work tree have."""
    found: list[str] = []
    for folder in folders:
        with suppress(OSError, ValueError):
            found += [
                os.path.join(folder, name)
                for name in sorted(os.listdir(os.path.join(repository, folder)))
                if _MISNAMED.fullmatch(name)
            ]
    return found


def _stored(files: ProjectFiles) -> tuple[str, dict[str, str], list[str]]:
    """Read the repository, the digest of each ignore file as it was applied, and the findings."""
    match read_json(files.ignores):
        case {"repository": str(repository), "digests": dict(digests), "findings": list(findings)}:
            return repository, digests, findings
    return "", {}, []


def _changed_files(files: ProjectFiles) -> dict[str, str]:
    """Return the digest of each ignore file, or misnamed one, whose lines are not those that were applied."""
    repository, applied, _ = _stored(files)
    if not repository:
        return {}
    paths = dict.fromkeys([*work_tree_files(repository, [""]), *applied])
    present = {path: lines_digest(read_work_tree_file(os.path.join(repository, path))) for path in paths}
    return {path: digest for path, digest in present.items() if digest and digest != applied.get(path)}


def unapplied_ignores(files: ProjectFiles) -> dict[str, str]:
    """Return the digest of each ignore file of the work tree that has changed since the index was built."""
    return {path: digest for path, digest in _changed_files(files).items() if os.path.basename(path) == IGNORE_FILE}


def index_warnings(index_dir: Path, project: str) -> list[str]:
    """Return the stored findings about an index, and the ignore files that the work tree now has in another form."""
    files = ProjectFiles(index_dir, project)
    found, findings = [], _stored(files)[2]
    for path in _changed_files(files):
        if is_misnamed(os.path.basename(path)):
            found.append(f"{path} excludes nothing: name it {IGNORE_FILE}, and index again")
        else:
            found.append(f"{path} has changes that are not in force yet; index again")
    found = [one_line(str(text), 600) for text in (*found, *findings)]
    return (
        found
        if len(found) <= NAMED_MAX
        else [*found[:NAMED_MAX], f"{len(found) - NAMED_MAX} more lines of ignore files exclude nothing"]
    )


def stored_warnings(index_dir: Path) -> list[str]:
    """Return one warning of ``status`` for each index; it quotes no line, because the names in those are private."""
    projects = [project for project in indexed_projects(index_dir) if index_warnings(index_dir, project)]
    return [
        f"the index of {project} may have files that {IGNORE_FILE} is meant to exclude; see: "
        f"hivemesh share index status {project}"
        for project in projects
    ]

"""Warnings about ``.queryignore`` files that do not keep out of an index what they seem to name.

The indexer stores its findings in a small file, so that the node can repeat them without git. It imports this module,
which stays light.
"""

from __future__ import annotations

import hashlib
import os
import re
import stat
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from mesh.base.printable import one_line
from query.indexing.project_files import ProjectFiles, indexed_projects, read_json, write_json

IGNORE_FILE = ".queryignore"
NAMED_MAX = 10
"""Warnings about one index; further ones are counted."""
FILE_BYTES_MAX = 1 << 20
"""Bytes of an ignore file in the work tree that are compared with the indexed one."""
_MISNAMED = re.compile(r"\.?query[._-]?ignore(\.txt)? ?", re.IGNORECASE)


def is_misnamed(name: str) -> bool:
    """Tell whether a file is probably meant as an ignore file, and is not read as one."""
    return name != IGNORE_FILE and _MISNAMED.fullmatch(name) is not None


def lines_digest(text: str) -> str:
    """Hash the patterns of an ignore file, whatever its comments and line ends are; empty if it has none."""
    lines = [line for line in map(str.strip, text.replace("\ufeff", "").splitlines()) if line and line[0] != "#"]
    return hashlib.sha256("\n".join(lines).encode(errors="replace")).hexdigest() if lines else ""


def store_findings(files: ProjectFiles, repository: str, digests: Mapping[str, str], findings: list[str]) -> None:
    """Store the :func:`lines_digest` of each ignore file by its path, empty for one that was not indexed, and the
    findings about the commit.
    """
    write_json(files.ignores, {"repository": repository, "digests": dict(digests), "findings": findings})


def _work_tree_digest(path: str) -> str | None:
    """Return None for anything but a plain file."""
    from query.indexing.encoding import decode_untrusted

    with (
        suppress(OSError, ValueError),
        open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK | os.O_NOFOLLOW)) as file,
    ):
        if stat.S_ISREG(os.fstat(file.fileno()).st_mode):
            decoded = decode_untrusted(data := file.read(FILE_BYTES_MAX))
            return lines_digest(decoded[0] if decoded else data.decode(errors="replace"))
    return None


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


def index_warnings(index_dir: Path, project: str) -> list[str]:
    """Return the stored findings about an index, and the ignore files that the work tree now has in another form."""
    match read_json(ProjectFiles(index_dir, project).ignores):
        case {"repository": str(repository), "digests": dict(digests), "findings": list(findings)}:
            pass
        case _:
            return []
    found = []
    for path in dict.fromkeys([*work_tree_files(repository, [""]), *digests]):
        if not (digest := _work_tree_digest(os.path.join(repository, path))) or digest == digests.get(path):
            continue
        if is_misnamed(os.path.basename(path)):
            found.append(f"{path} excludes nothing: name it {IGNORE_FILE}, commit it, and index again")
        else:
            state = "has changes that are" if digests.get(path) else "is"
            found.append(f"{path} {state} not in force: only the committed file counts; commit it, and index again")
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

"""Finds the private files among those to be sent: by name or content, and as copies of withheld files."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from mesh.base.printable import escaped_exactly
from mesh.base.text import as_utf8
from node.base.system.files import read_plain
from node.tasks.requester.files.private_files import (
    DATABASE_MARKS,
    Origin,
    Private,
    classify,
    is_private_path,
    is_source,
)
from node.tasks.requester.files.secret_values import find_secret_values
from node.tasks.requester.files.tracked_files import TrackedFiles, read_cached
from node.tasks.requester.files.withheld_copies import (
    COPY,
    FORMAT_BYTES_MAX,
    SEARCHED_BYTES_MAX,
    UNSEARCHED,
    VALUE,
    Finding,
    WithheldFiles,
)
from node.tasks.state.left_output import parents

CLASSIFIED_BYTES_MAX = 8 << 20
"""Bytes at the start of a file that are classified. A database, a dump or an archive is known by its first ones."""
UNRECORDED = "decrypted or hidden from git"


@dataclass(frozen=True, slots=True)
class PrivateFile:
    """A file that needs approval.

    Attributes:
        unit: The path that an answer is about: its own, or that of a database server's folder.
        cause: The reason, unless a reader can tell it from the name.
        is_log: It is withheld without a question.
        kind: Set for files that a build makes under ever new names; one approval covers all of this kind in a folder.
    """

    unit: str
    cause: str = ""
    is_log: bool = False
    kind: str = ""


def classify_file(top: Path | str, path: str, origin: Origin) -> Private | None:
    """Classify a file on the disk. A link and an empty file are never private. It blocks."""
    with suppress(OSError):
        state = os.lstat(place := f"{top}/{path}")
        if stat.S_ISREG(state.st_mode) and state.st_size:
            return read_cached(_read_and_classify, place, state, path, origin)
    return None


def is_private_file(top: Path | str, path: str) -> bool:
    """Classify an untracked file; a deleted one by its name alone. It blocks."""
    return is_private_path(path, Origin.UNTRACKED) or classify_file(top, path, Origin.UNTRACKED) is not None


def is_database_folder(folder: Path) -> bool:
    """Check for the folder of a database server, which gets one answer as a whole."""
    return any(os.path.lexists(folder / mark) for mark in DATABASE_MARKS)


def _read_and_classify(place: str, size_bytes: int, path: str, origin: Origin) -> Private | None:
    return classify(path, read_plain(place, min(size_bytes, CLASSIFIED_BYTES_MAX)) or b"", origin)


def find_private(
    top: Path, origins: Mapping[str, Origin], unrecorded: Collection[str], tracked: Callable[[], TrackedFiles]
) -> dict[str, PrivateFile]:
    """Classify some files one by one. The ``unrecorded`` ones are private whatever they contain. It blocks."""
    found = {path: PrivateFile(path, UNRECORDED) for path in unrecorded}
    databases = {os.path.dirname(path) for path in origins if os.path.basename(path) in DATABASE_MARKS}
    for path, origin in origins.items():
        around = [folder for folder in parents(path) if folder in databases]
        if around:
            found[path] = PrivateFile(around[-1], "a database")
        elif (
            path not in found and (reason := classify_file(top, path, origin)) and not _is_committed(top, path, tracked)
        ):
            kind = "archives" if reason is Private.ARCHIVE else ""
            found[path] = PrivateFile(path, is_log=reason is Private.LOG, kind=kind)
    return found


def _is_committed(top: Path, path: str, tracked: Callable[[], TrackedFiles]) -> bool:
    """Check for a renamed or copied file of the repository."""
    with suppress(OSError):
        state = os.lstat(top / path)
        return state.st_size <= CLASSIFIED_BYTES_MAX and tracked().has_copy(path, state, by_any_name=True)
    return False


def find_copies(top: Path, origins: Mapping[str, Origin], withheld: WithheldFiles) -> dict[str, PrivateFile]:
    """Select the files that have the content or a value of a withheld one. It blocks."""
    files = {}
    for path, origin in origins.items():
        with suppress(OSError):
            state = os.lstat(top / path)
            # Data that is too large to search is the usual reason to name an ignored folder.
            if origin is Origin.UNTRACKED or state.st_size <= SEARCHED_BYTES_MAX:
                files[path] = state
    found: dict[str, PrivateFile] = {}
    for path, findings in withheld.search(files, ()).items():
        leaks = [finding for finding in findings if _is_leak(top, path, origins[path], finding)]
        if leaks:
            cause = leaks[0].why.replace("a withheld file", escaped_exactly(leaks[0].source))
            sources = ", ".join(sorted({finding.source for finding in leaks}))
            found[path] = PrivateFile(path, cause, kind=f"copies of {sources}" if sources else UNSEARCHED)
    return found


def _is_leak(top: Path, path: str, origin: Origin, finding: Finding) -> bool:
    # New code often repeats a plain setting, such as an address.
    if finding.why == VALUE and origin is Origin.UNTRACKED and is_source(path):
        source = as_utf8(read_plain(top / finding.source, FORMAT_BYTES_MAX, follow=True) or b"")
        return finding.secret in find_secret_values(source, is_settings=True)
    return finding.why in (COPY, VALUE, UNSEARCHED)

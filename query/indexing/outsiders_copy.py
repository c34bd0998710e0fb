"""The copy of an index that outsiders read and hosts get, if the index has agents' instruction files, or quotes that
its branch has lost.

A filter on the answers would not do: corrections, unknown words and scores also tell what an index holds.
"""

from __future__ import annotations

import hashlib
import os
from contextlib import closing, suppress
from pathlib import Path

from mesh.base.db import Connection
from mesh.base.errors import MeshError, Usage
from mesh.base.readonly_db import WholeFile, remove_leftovers
from query.indexing.drift import StoredQuote, has_new_quotes, lost_rows
from query.indexing.git_source import git_folder_of
from query.indexing.head import read_head, read_meta
from query.indexing.project_files import ProjectFiles, write_json
from query.indexing.writer import write_without
from query.search.index import select_meta
from query.search.instruction_files import withheld_files
from query.search.stale import Stamp, file_states, is_checked
from query.semantic.vectors import READ_MS_MAX, fingerprint

_QUOTES = "SELECT span.id, path, sha, trail, heading, text FROM span JOIN blob ON blob.id = span.blob"


def renew_copy(files: ProjectFiles) -> None:
    """Make the copy match the index and its branch; the caller holds the project's lock.

    The record of this check is written after the copy, so after an error or a crash the server does not answer.
    """
    if is_checked(files.index_dir, files.project):
        return
    meta = read_meta(files.index_dir, files.project)
    branch = files.followed_branch(meta.repository) or files.indexed_branch(meta.commit)
    git, tip = None, Stamp(meta.repository, meta.commit, {})
    if branch and meta.repository != os.devnull:
        git, tip = _read_tip(Path(meta.repository), branch)
    has_moved = tip.commit != meta.commit
    with closing(WholeFile(files.index)) as index:
        withheld = set(index.read(withheld_files, time_ms_max=READ_MS_MAX))
        quotes = index.read(_select_quotes, time_ms_max=READ_MS_MAX) if withheld or has_moved else []
    removed = {quote.row for quote in quotes if quote.path in withheld or not tip.commit}
    if git and has_moved:
        removed |= lost_rows(git, files, quotes, tip.commit)
    _write_copy(files, removed)
    write_json(files.checked, tip.files | file_states([files.index, files.outside]))
    is_behind = git and has_moved and has_new_quotes(git, files, meta, quotes, tip.commit)
    drift = "behind" if is_behind else ""
    if not tip.commit:
        drift = "gone"
    write_json(files.drift, drift)


def ensure_copy(files: ProjectFiles) -> None:
    """Renew the copy of an index, if there is one and it is unchecked."""
    if files.index_state() and not is_checked(files.index_dir, files.project):
        with files.open_lock():
            renew_copy(files)


def _read_tip(root: Path, branch: str) -> tuple[Path | None, Stamp]:
    """Return the git folder and the stamp of a branch; neither a folder nor a commit if the repository is gone.

    HEAD stands in for a deleted branch, which was mostly merged or renamed.
    """
    watched = file_states([root, root / ".git"])
    with suppress(Usage):
        if git := git_folder_of(root):
            watched = {}
            for name in (branch, "HEAD"):
                _, stamp = read_head(root, git, None if name == "HEAD" else name)
                watched = stamp.files | watched
                if stamp.commit:
                    return git, stamp._replace(files=watched)
    return None, Stamp(str(root), "", watched)


def _write_copy(files: ProjectFiles, removed: set[int]) -> None:
    """Write the copy without some rows. One that is right stays, so that a host does not get it again."""
    remove_leftovers(files.outside)
    if not removed:
        files.outside.unlink(missing_ok=True)
        return
    version = hashlib.sha256(f"{files.index_state()} {sorted(removed)}".encode()).hexdigest()
    with suppress(MeshError), closing(WholeFile(files.outside)) as copy:
        if copy.read(select_meta, time_ms_max=READ_MS_MAX).get("copy_of") == version:
            return
    with closing(WholeFile(files.index)) as index:
        meta = index.read(select_meta, time_ms_max=READ_MS_MAX)
        vectors = index.read(fingerprint, time_ms_max=READ_MS_MAX).hex()
    write_without(files.index, files.outside, removed, meta | {"copy_of": version, "vectors": vectors})


def _select_quotes(connection: Connection) -> list[StoredQuote]:
    return [StoredQuote(*row) for row in connection.execute(_QUOTES)]

"""The ``.queryignore`` files of a work tree that differ from the indexed commit. They exclude, and never include."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping

from query.indexing.ignore_warnings import IGNORE_FILE, lines_digest, read_work_tree_file, work_tree_files
from query.indexing.project_files import ProjectFiles, read_json
from query.indexing.selection import RULE_BYTES_MAX


class UncommittedIgnores:
    """The ignore files of a work tree, compared with a commit.

    Args:
        repository: Top of the work tree.
        paths: The files of the commit.
        committed: Text of each ignore file of the commit; None for one that cannot be read.

    Attributes:
        found: The ignore files of the work tree, and those with a similar name.
        texts: Text of each one that differs from the commit; None for one that cannot be read.
        digests: The :func:`lines_digest` of each one as it was read.
    """

    def __init__(self, repository: str, paths: Iterable[str], committed: Mapping[str, str | None]) -> None:
        self.committed = committed
        self.found = work_tree_files(repository, _folders_above(paths))
        self.texts: dict[str, str | None] = {}
        self.digests = dict.fromkeys(self.found, "")
        room = RULE_BYTES_MAX
        for path in self.found:
            if os.path.basename(path) != IGNORE_FILE:
                continue
            text = read_work_tree_file(os.path.join(repository, path))
            self.digests[path] = lines_digest(text)
            if self.digests[path] != self._committed_digest(path):
                room -= len(text or "")
                self.texts[path] = text if room >= 0 else None

    def _committed_digest(self, path: str) -> str:
        return lines_digest(self.committed.get(path, ""))

    def keep_earlier(self, files: ProjectFiles) -> None:
        """Add those of the last run that have vanished without a commit, as they do in ``git stash``."""
        match read_json(files.ignores):
            case {"uncommitted": dict(earlier)}:
                for path, (committed_digest, text) in earlier.items():
                    if committed_digest == self._committed_digest(path):
                        self.texts.setdefault(path, text)

    def stored(self) -> dict[str, tuple[str, str | None]]:
        """Return the form that :meth:`keep_earlier` reads."""
        return {path: (self._committed_digest(path), text) for path, text in self.texts.items()}


def _folders_above(paths: Iterable[str]) -> list[str]:
    """List the folders that hold some files, the top first; a crafted path that leaves the tree has none."""
    folders = {""}
    for folder in {path.rpartition("/")[0] for path in paths}:
        parts = folder.split("/")
        if parts[0] and ".." not in parts:
            folders.update("/".join(parts[:depth]) for depth in range(1, len(parts) + 1))
    return sorted(folders, key=lambda one: (one.count("/"), one))

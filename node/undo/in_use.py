"""Keeps a plan from harming a running program or a database.

A program whose open file is replaced goes on writing to the deleted one, and all of that is lost.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping
from functools import cache

from node.base.projects.work_tree import is_within
from node.base.system.file_writers import Writer
from node.undo.databases import (
    COMPANION_SUFFIXES,
    FOLDER_MARKERS,
    INDEX_SUFFIX,
    POSTGRES_FOLDERS,
    is_binary,
    main_file_of,
)
from node.undo.history import Entry
from node.undo.replaceable import writers_of
from node.undo.restore import Plan, Source, first_obstacle, is_back
from node.undo.snapshots.scan import TICK_NS

IN_USE, PART_OF_DATABASE, PARTLY_SAVED = "in_use", "part_of_database", "database_partly_saved"


class PlanGuard:
    """Checks one plan, and changes it.

    Args:
        saved: The paths of all files that the entry can restore.
        folders: The permissions of the folders that it has saved.
        before: Returns the saved content that a path had when the call began.
        may_replace: Tells whether what is at a path may give way, as it is no later work.

    Attributes:
        writers: The process behind each path that is left as ``IN_USE``.
        incomplete: The deleted databases that come back although the copy lacks some of their files.
    """

    def __init__(
        self,
        entry: Entry,
        plan: Plan,
        saved: set[str],
        folders: Mapping[str, int],
        before: Callable[[str], Source | None],
        may_replace: Callable[[str], bool],
    ) -> None:
        self._entry = entry
        self._plan = plan
        self._saved = saved - folders.keys()
        self._folders = folders
        self._before = before
        self._may_replace = may_replace
        # The copy of a named deletion may have a folder that did not fit into the snapshot.
        self._left_out = self._paths_of(entry.left_out) - folders.keys()
        self._left_out |= self._paths_of([*entry.about.left_out, *entry.lost])
        self._changed = {f"{record.top}/{name}" for record in entry.records for name in record.changes}
        self._folder_around = cache(self._find_folder_around)
        self.writers: dict[str, Writer] = {}
        self.incomplete: list[str] = []

    def _paths_of(self, names: Iterable[str]) -> set[str]:
        return {os.path.normpath(os.path.join(self._entry.about.path, name)) for name in names}

    def check(self, left: Mapping[str, str]) -> dict[str, str]:
        """Take out the files that are in use, and make each database of the plan complete or take it out.

        Args:
            left: The paths that the plan leaves already, each with its reason.

        Returns:
            The same, with those that were taken out.

        Raises:
            Refused: It cannot be found out in time which files are in use.
            OSError: A file cannot be read.
        """
        left = dict(left)
        changing = [path for path, source in self._plan.files.items() if not is_back(path, *source)]
        changing += [path for path in self._plan.absent if first_obstacle(path) == path]
        units: dict[str, list[str]] = {}
        databases: dict[str, set[str]] = {}
        # The files that are left anyway are checked too, so that nobody is advised to overwrite one that is in use.
        for path in (*changing, *left):
            database = self._database_of(path)
            units.setdefault(database or path, []).append(path)
            if database and database not in databases:
                databases[database] = self._files_of(database)
        present = {unit: databases.get(unit) or _files_at(first_obstacle(unit)) for unit in units}
        for folder in self._plan.folders:
            if first_obstacle(folder) and not os.path.isdir(folder):
                units.setdefault(folder, [folder])
                present.setdefault(folder, {first_obstacle(folder)})
        writers = writers_of(set().union(*present.values()), set().union(*databases.values()))
        for unit, paths in units.items():
            reason = ""
            if open_files := sorted(present[unit] & writers.keys()):
                reason = IN_USE
                writer = max(writers[path] for path in open_files)  # One that has a name comes first.
                self.writers |= dict.fromkeys(paths, writer)
            elif unit in databases and not left.keys() >= set(paths):
                reason = self._complete(unit, databases[unit], left)
            if reason:
                left |= dict.fromkeys(paths, reason)
                self._take_out(paths)
        return left

    def _take_out(self, paths: list[str]) -> None:
        for path in paths:
            self._plan.files.pop(path, None)
            self._plan.folders.pop(path, None)
        self._plan.absent = sorted(set(self._plan.absent).difference(paths))

    def _exists(self, path: str) -> bool:
        """Return whether a file is there now, or is known to have been there before the call."""
        return path in self._saved or path in self._left_out or path in self._changed or os.path.lexists(path)

    def _find_folder_around(self, folder: str) -> str:
        if folder in ("/", self._entry.about.path):
            return ""
        if any(all(self._exists(f"{folder}/{name}") for name in names) for names in FOLDER_MARKERS):
            return folder
        return self._folder_around(os.path.dirname(folder))

    def _database_of(self, path: str) -> str:
        """Return the folder or the main file of the database to which a path belongs; empty if there is none."""
        if folder := self._folder_around(os.path.dirname(path)):
            return folder
        main = main_file_of(path)
        if not self._exists(main) or not any(self._exists(main + suffix) for suffix in COMPANION_SUFFIXES):
            return ""
        saved = self._before(main)
        is_database = is_binary(main) or is_binary(saved[0] if saved else path) or main in self._left_out
        return main if is_database else ""

    def _files_of(self, database: str) -> set[str]:
        if self._folder_around(database) != database:
            return set(filter(self._exists, (database + suffix for suffix in ("", *COMPANION_SUFFIXES))))
        known = {path for path in self._saved | self._left_out if is_within(path, database)}
        return known | _files_at(database)

    def _complete(self, database: str, files: set[str], left: dict[str, str]) -> str:
        """Plan to put all files of a database as they were before the call; else return why that cannot be done."""
        sources: dict[str, Source | None] = {}
        is_folder = self._folder_around(database) == database
        # With no file left, there is nothing to mix the saved ones with.
        if is_folder:
            may_be_partial = not _files_at(database)
        else:
            may_be_partial = not any(map(os.path.lexists, files)) and self._before(database) is not None
        is_partial = is_folder and may_be_partial and any(is_within(database, out) for out in self._left_out)
        for path in sorted(files):
            source = self._before(path)
            is_there = first_obstacle(path) == path
            is_index = path.endswith(INDEX_SUFFIX)
            if source and is_back(path, *source):
                continue
            if not source and is_there and os.lstat(path).st_ctime_ns + TICK_NS < self._entry.about.at_ms * 1_000_000:
                continue  # It has not changed since the call began.
            is_needed = path == database or path in self._saved or any(is_within(path, out) for out in self._left_out)
            if not source and is_needed and not is_index:
                if not may_be_partial:
                    return PARTLY_SAVED
                is_partial = True
                continue
            is_planned = path in self._plan.files or path in self._plan.absent
            if is_there and not (is_planned or is_index or self._may_replace(path)):
                return PART_OF_DATABASE
            sources[path] = source
        for path, source in sources.items():
            left.pop(path, None)
            if source:
                self._plan.files[path] = source
            else:
                self._plan.absent = [*self._plan.absent, path]
        if is_partial:
            self.incomplete.append(database)
        if is_folder:
            self._add_folders(database)
        return ""

    def _add_folders(self, database: str) -> None:
        """Plan the missing folders of a database. PostgreSQL starts only if its own is private."""
        folders = {}
        if self._exists(f"{database}/PG_VERSION"):
            folders = {f"{database}/{name}": 0o700 for name in POSTGRES_FOLDERS.split()}
            folders[database] = 0o700
        folders |= {path: mode for path, mode in self._folders.items() if is_within(path, database)}
        for path, mode in folders.items():
            # A saved link, such as pg_wal, may stand in its place.
            if not first_obstacle(path) and self._saved.isdisjoint((path, os.path.dirname(path))):
                self._plan.folders[path] = mode


def _files_at(path: str) -> set[str]:
    """Return a file, or all files below a folder."""
    if os.path.islink(path) or not os.path.isdir(path):
        return {path} if os.path.lexists(path) else set()
    return {f"{folder}/{name}" for folder, _, names in os.walk(path) for name in names}

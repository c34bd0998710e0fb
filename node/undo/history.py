"""The list of ``undo``: joins a call's snapshots, one for each work tree, with the copy of what it named."""

from __future__ import annotations

import os
import stat
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING

from node.undo.databases import database_folders
from node.undo.destroyed import destroyed_paths
from node.undo.loss import OUTPUT
from node.undo.outcome import read_named, read_outcome
from node.undo.record import Record
from node.undo.renames import Renames, find_renames, followed
from node.undo.snapshots.changes import ID, MODE, PLACE, is_kept
from node.undo.snapshots.selection import summarised
from node.undo.snapshots.tree_store import TreeStore
from node.undo.store import ROUTINE, Copy, list_copies

if TYPE_CHECKING:
    from node.undo.snapshots.changes import Version


@dataclass
class Entry:
    """One row of the list. Its names are relative to ``about.path``, or absolute if they lie outside it.

    Attributes:
        about: Id, time, place and description.
        copy: Its plain copy: that of a named deletion, of one of HiveMesh's own commands, or of version 0.3.0.
        renames: The projects that have moved since. Only the manifest of the copy still has their old paths.
    """

    about: Copy
    copy: Copy | None = None
    records: list[Record] = field(default_factory=list)
    renames: Renames = field(default_factory=dict)

    def follow(self, renames: Renames) -> None:
        """Point the entry at the present place of its project."""

        def moved(copy: Copy) -> Copy:
            return copy._replace(path=followed(copy.path, renames), repository=followed(copy.repository, renames))

        self.renames = renames
        self.about = moved(self.about)
        self.copy = moved(self.copy) if self.copy else None
        for record in self.records:
            record.fields |= {name: followed(record.fields[name], renames) for name in ("top", "repository")}

    def name_of(self, path: str) -> str:
        """Return the name by which a path is shown."""
        return path.removeprefix(self.about.path.rstrip("/") + "/")

    @cached_property
    def outcome(self) -> dict[str, int | None] | None:
        """The mark after the call of each changed file of the plain copy, by path; None if unknown."""
        marks = read_outcome(self.copy.folder) if self.copy else {}
        return marks and {followed(path, self.renames): mark for path, mark in marks.items()}

    @cached_property
    def named(self) -> list[str]:
        """The files and folders that the call said it would delete or overwrite."""
        return [followed(path, self.renames) for path in read_named(self.copy.folder)] if self.copy else []

    @property
    def has_destroyed(self) -> bool:
        """True if the call named a deletion, or was seen to remove uncommitted work."""
        return not self.about.is_routine or any(record.destroyed for record in self.records)

    @cached_property
    def files(self) -> list[str]:
        """The names that the whole entry restores, of which a plain copy keeps only the first."""
        names = dict.fromkeys(self.about.files)
        for record in self.records:
            saved = record.replaced() if self.copy else record.files()
            names |= dict.fromkeys(self.name_of(f"{record.top}/{name}") for name in sorted(saved))
        return list(names)

    @cached_property
    def changed(self) -> list[str] | None:
        """The files and refs that the call changed, the destroyed ones first; None if that is not known."""
        if self.outcome is None or not all(record.has_ended for record in self.records):
            return None
        paths = [f"{record.top}/{name}" for record in self.records for name in record.destroyed]
        paths += ["".join(path.partition("/.git/")[:2]) for path in sorted(self.outcome)]
        paths += [name for name in self.about.files if name.startswith(("refs/", "stash@{", "commit "))]
        for record in self.records:
            paths += [f"{record.top}/{name}" for name in sorted({*record.changes, *record.fields.get("unstaged", ())})]
        return list(dict.fromkeys(map(self.name_of, paths)))

    @cached_property
    def destroyed_paths(self) -> set[str]:
        """The files that the call has deleted, emptied, reset or replaced."""
        return destroyed_paths(self.records, self.outcome or {}, self.named, has_copy=self.copy is not None)

    @cached_property
    def left_alone(self) -> list[str]:
        """The names of the other files that changed during the call, but for new ones."""
        paths = {f"{record.top}/{name}" for record in self.records for name in record.changes}
        return sorted(map(self.name_of, paths - self.destroyed_paths))

    @cached_property
    def destroyed(self) -> list[str] | None:
        """The part of ``changed`` that the call has destroyed."""
        others = {*self.left_alone, *map(self.name_of, set(self.outcome or ()) - self.destroyed_paths)}
        return self.changed and [name for name in self.changed if name not in others]

    @cached_property
    def lost(self) -> dict[str, str]:
        """The names without a copy that the call changed or was about to delete, each with its reason."""
        found = {name: why for name, why in self.about.left_out.items() if why != OUTPUT or not self.records}
        copied = {*self.about.files, *map(self.name_of, self.outcome or ())}
        for record in self.records:
            for name, steps in record.changes.items():
                old, shown = steps[0]["old"], self.name_of(f"{record.top}/{name}")
                if old and not is_kept(old) and shown not in copied:
                    found[shown] = old[PLACE]
        return summarised(found)

    @cached_property
    def left_out(self) -> dict[str, str]:
        """All names without a copy, each with its reason."""
        found = {
            self.name_of(f"{record.top}/{name}"): reason
            for record in self.records
            for name, reason in record.snapshot["left_out"].items()
        }
        return {name: reason for name, reason in found.items() if name not in self.about.files} | self.lost

    def only_in_snapshots(self) -> dict[str, tuple[TreeStore, Version]]:
        """Return the saved files that the call has destroyed, or may have, and that no plain copy has, by name."""
        found = {}
        for record in self.records:
            for name, version in (record.replaced() if record.has_ended else record.files()).items():
                shown = self.name_of(path := f"{record.top}/{name}")
                is_gone = name in record.fields.get("destroyed", ()) if record.has_ended else not os.path.lexists(path)
                if is_gone and (shown not in self.about.files or name in record.fields.get("renewed", ())):
                    found[shown] = record.store, version
        return found

    def export(self, folder: str) -> None:
        """Write those files as a plain tree, with all saved files of their database folders; raises OSError."""
        files = self.only_in_snapshots()
        for record in self.records:
            saved = {self.name_of(f"{record.top}/{name}"): version for name, version in record.files().items()}
            for database in database_folders(saved):
                inside = {name: (record.store, saved[name]) for name in saved if name.startswith(f"{database}/")}
                if inside.keys() & files.keys():
                    files |= inside
        for name, (store, version) in files.items():
            if (data := store.get(version[ID])) is None:
                continue
            os.makedirs(os.path.dirname(path := f"{folder}/{name}"), exist_ok=True)
            if stat.S_ISLNK(version[MODE]):
                os.symlink(os.fsdecode(data), path)
            else:
                with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, version[MODE] & 0o777), "wb") as file:
                    file.write(data)


def list_entries(store: str, id_start: str = "", *, here: str | None = None) -> list[Entry]:
    """List the entries whose id has some start, newest first.

    With the person's folder ``here``, they follow their projects to new places.
    """
    copies = [copy for copy in list_copies(store, with_routine=True) if copy.id.startswith(id_start)]
    entries = {copy.id: Entry(copy, copy) for copy in reversed(copies)}
    for tree in TreeStore.all_in(store):
        for name in tree.calls():
            at_ms, _, id_ = name.partition("-")
            if not id_.startswith(id_start) or not (fields := tree.read_call(name)):
                continue
            place = fields["project"], fields["top"], fields["repository"]
            about = Copy(id_, f"{tree.folder}{ROUTINE}", int(at_ms), fields["what"], *place, by=fields["by"])
            entry = entries.setdefault(id_, Entry(about))
            entry.records.append(Record(tree, fields))
            if not entry.copy and len(about.path) < len(entry.about.path):
                entry.about = about
    if here is not None:
        tops = {entry.about.path for entry in entries.values()}
        tops.update(record.top for entry in entries.values() for record in entry.records)
        if renames := find_renames(store, tops, here):
            for entry in entries.values():
                entry.follow(renames)
    return sorted(entries.values(), key=lambda entry: entry.about.at_ms, reverse=True)

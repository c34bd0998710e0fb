"""This machine's notebooks, and the memory folders that show them.

A text is committed before its file is replaced, and a file is written before the database says that it is shown. So
after a crash a folder is at worst ahead of that record, which :func:`merge.record_edits` recognises.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TypeVar, TypeVarTuple

import trio

from mesh.base.db import Connection, Database
from mesh.base.errors import MeshError, Refused, Usage
from node.base.messages.memory import REPOSITORIES_MAX, Entry, NotedRepository
from node.learning.memory import doubts, folders, index, merge, store
from node.learning.memory.merge import INDEX, Author, Layout, Notes
from node.learning.sync import files

CLONES_MAX = 512
"""Work trees that are followed; for a further one a deleted one is dropped, or else the oldest."""
WAITING_MAX = 128
"""Changes of machines that wait for a yes, and as many of tasks; further ones are not taken."""
OF_TASK = "task "
"""Start of the source of a task's change."""

T = TypeVar("T")
Ts = TypeVarTuple("Ts")


@dataclass(slots=True)
class Folder:
    """A memory folder as of the last look.

    Attributes:
        tops: The work trees whose paths lead to it.
        stamp: Its listing and the notebook's digest; while they stay, there is nothing to do.
        held: Reasons why files do not travel, by name.
        problem: The reason why none does.
        is_new: It got its first index from here, and no session has started since.
        doubted: Its changes that wait for a confirmation.
        cleared: See :class:`folders.Reading`; notes that do not fit are not searched at every look.
    """

    tops: list[str] = field(default_factory=list)
    repository: NotedRepository | None = None
    stamp: object = None
    held: dict[str, str] = field(default_factory=dict)
    problem: str = ""
    has_conflict: bool = False
    is_new: bool = False
    doubted: Waiting | None = None
    cleared: set[bytes] = field(default_factory=set)


@dataclass(frozen=True, slots=True)
class Waiting:
    """A change that waits for a yes.

    Attributes:
        label: Its source, for people.
        after: The repository's notes with it.
        texts: The old and the new text of each file that it changes.
        parts: The parts to remember after a no.
        folder: The memory folder here that it comes from, if any.
        files: The entries for its files in that folder.
    """

    repository: NotedRepository
    source: str
    label: str
    after: Notes
    texts: dict[str, tuple[str | None, str | None]]
    parts: Sequence[bytes] = ()
    folder: Path | None = None
    files: Layout = field(default_factory=dict)


class Notebooks:
    """The notes on all repositories. Its plain methods block, and are called through :meth:`run`.

    Attributes:
        digests: The repositories that have notes, by their digest. It is replaced whole, so any thread may read it.
        revision: Rises whenever the waiting changes may have changed.
    """

    def __init__(self, database: Database, agent_dirs: Sequence[Path], author: Callable[[], Author]) -> None:
        self._database, self.agent_dirs, self.author = database, agent_dirs, author
        self._turn = trio.CapacityLimiter(1)
        self._tops = database.read(store.clones)
        self.digests = database.read(store.digests)
        self.folders: dict[Path, Folder] = {}
        self.revision = 0
        for top in self._tops:
            self._follow(top)

    async def run(self, work: Callable[[*Ts], T], *args: *Ts) -> T:
        """Call a function in a thread, one at a time. A cancellation waits for its end."""
        return await trio.to_thread.run_sync(work, *args, limiter=self._turn)

    async def stop(self) -> None:
        """Wait for the running call and let no further one begin, since hooks and tasks outlive the database."""
        with trio.CancelScope(shield=True):
            await self._turn.acquire_on_behalf_of(self)

    def read(self, query: Callable[[Connection, *Ts], T], *args: *Ts) -> T:
        """Run a query of :mod:`store`."""
        return self._database.read(query, *args)

    def _write(self, statement: Callable[[Connection, *Ts], None], *args: *Ts) -> None:
        self._database.write_now(statement, *args)
        self.revision += 1

    def repositories(self) -> dict[str, NotedRepository]:
        """Return the repositories with notes or a clone here by their key, with the name that they have here."""
        found = {one.key: one for one in self.digests.values()}
        for one in filter(None, (folder.repository for folder in reversed(self.folders.values()))):
            found[one.key] = replace(one, roots=one.roots or found.get(one.key, one).roots)
        return found

    def visit(self, cwd: str) -> tuple[Path, Folder] | None:
        """Follow the clone around a folder from now on, and bring its notes up to date.

        Returns:
            Its first memory folder with its state; None outside of a repository.
        """
        if (top := folders.top_of(cwd)) is None:
            return None
        if top not in self._tops:
            if len(self._tops) >= CLONES_MAX:
                self._drop(min(self._tops, key=os.path.isdir))
            self._write(store.put_clones, [*self._tops, top])
            self._tops.append(top)
        paths = self._follow(top)
        for path in paths:
            if self.folders[path].repository != folders.repository_at(top):
                self.folders[path].stamp = None
        self.refresh(paths)
        return paths[0], self.folders[paths[0]]

    def _follow(self, top: str) -> list[Path]:
        paths = [folders.memory_folder(one, top) for one in self.agent_dirs]
        for path in paths:
            if top not in (folder := self.folders.setdefault(path, Folder())).tops:
                folder.tops.append(top)
        return paths

    def _drop(self, top: str) -> None:
        self._tops.remove(top)
        for path, folder in list(self.folders.items()):
            folder.tops = [one for one in folder.tops if one != top]
            if not folder.tops:
                self._write(store.put_shown, path, "", Layout())
                del self.folders[path]

    def refresh(self, paths: Iterable[Path] = ()) -> None:
        """Record the edits in some folders or all, and write what they lack."""
        for _ in range(2):  # The second round brings an edit to the folders that came before its own.
            before = self.digests
            digests = {one.key: digest for digest, one in before.items()}
            for path in paths or self.folders:
                folder = self.folders[path]
                stamp = folders.listing(path), folder.repository and digests.get(folder.repository.key)
                if stamp != folder.stamp:
                    folder.stamp, folder.problem, folder.held = stamp, "", {}
                    try:
                        self._refresh(path, folder)
                    except MeshError as error:
                        folder.stamp, folder.problem = None, error.message
            if before is self.digests:
                return

    def _refresh(self, path: Path, folder: Folder) -> None:
        found = {one.key: one for one in map(folders.repository_at, folder.tops) if one}
        repository = next(iter(found.values()), None)
        self.revision += repository != folder.repository or folder.doubted is not None
        folder.repository, folder.doubted = repository, None
        if repository is None:
            return
        if len(found) > 1:
            raise files.unusable(" and ".join(folder.tops), "have one memory folder in Claude Code; rename one")
        key = repository.key
        before, stored = self.read(store.notes, key), self.read(store.shown, path, key)
        marker = files.read(path / folders.MARKER)
        if marker is None and not before and not folders.listing(path):
            return
        # A repository that gets its first origin, or another name while it has none, is still the same.
        earlier = [one.key for one in self.digests.values() if one.key[0] == "n" and one.roots == repository.roots]
        is_other = self.read(store.shown_key, path) not in (None, key, *earlier)
        if is_other:
            marker = doubts.OTHER_REPOSITORY.marker
            files.write(path / folders.MARKER, marker)
        if is_other or marker is None:
            stored = {}
            self._write(store.put_shown, path, key, stored)
        if marker is None:
            marker = doubts.marker_of(stored)
            files.write(path / folders.MARKER, marker)
        reading = folders.read_folder(path, stored, folder.cleared)
        folder.cleared = reading.cleared
        if not folders.wait_quiet(path, reading, stored):
            folder.stamp = None
            return
        if files.read(path / folders.MARKER) != marker:
            return  # The folder is being deleted or replaced.
        doubt, names = doubts.doubted_files(
            marker, reading, stored, merge.layout_of(before), partial(self._past, key), self.read(store.indexes, key)
        )
        doubted = {name: reading.texts.pop(name) for name in names}
        reading.held |= dict.fromkeys(doubted, f"waits for your answer: it is in {doubt.label}")
        notes, shown, left_out = merge.record_edits(before, stored, reading.texts, self.author())
        reading.held |= dict.fromkeys(left_out, folders.NO_ROOM)
        if (notes, shown) != (before, stored):
            self._commit(repository, before, notes, lambda connection: store.put_shown(connection, path, key, shown))
        written, failed = folders.write_folder(path, reading, shown, merge.layout_of(notes))
        if written != shown:
            folder.is_new |= INDEX not in stored and written.get(INDEX) != shown.get(INDEX)
            self._write(store.put_shown, path, key, written)
        if doubted:
            after, layout, _ = merge.record_edits(notes, written, doubted, self.author())
            texts, own = merge.changed_files(notes, after), {name: layout.get(name, ()) for name in doubted}
            source = f"folder {index.hash_of(bytes(path)).hex()}"
            folder.doubted = Waiting(repository, source, doubt.label, after, texts, folder=path, files=own)
            self.revision += 1
        if (mark := doubt.marker if doubted else doubts.marker_of(written)) != marker:
            # Checked, since a marker in a folder that was deleted meanwhile would turn the loss into deletions.
            files.write(path / folders.MARKER, mark, checked=files.Change(path / folders.MARKER, marker, mark))
        if lines := ", ".join(str(at + 1) for at in reading.secret_lines):
            folder.held[INDEX] = f"seems to have a secret in line {lines}; its other lines travel"
        folder.held |= reading.held | failed
        folder.has_conflict = any(merge.conflict_with(name, entries[0]) for name, entries in written.items())
        if failed:
            folder.stamp = None

    def _past(self, key: str) -> list[Entry]:
        return [entry for _, entry in self.read(store.history, key)]

    def _combine(self, key: str, ours: Notes, theirs: Notes) -> Notes:
        return merge.combine(ours, theirs, partial(self._past, key), self.author().now_ms)

    def _commit(
        self, repository: NotedRepository, before: Notes, after: Notes, also: Callable[[Connection], None]
    ) -> None:
        if not merge.fits(after.entries.values()):
            raise Refused(f"{repository.project} would have too many memory files; delete some", reason="full")
        if not before and len(self.digests) >= REPOSITORIES_MAX:
            raise Refused(f"{REPOSITORIES_MAX} other projects have memory files already", reason="full")
        known = self.repositories().get(repository.key, repository)

        def put(connection: Connection) -> None:
            also(connection)
            if after != before:
                named = replace(known, roots=known.roots or repository.roots)
                store.put_notes(connection, named, before, after, self.author().now_ms)

        self._write(put)
        self.digests = self.read(store.digests)

    def take(self, repository: NotedRepository, theirs: Notes) -> None:
        """Merge notes that need no yes, or have got it; raises ``Refused`` if there is no room."""
        self.refresh()
        before = self.read(store.notes, repository.key)
        if (after := self._combine(repository.key, before, theirs)) != before:
            self._commit(repository, before, after, partial(self._keep_merged, repository.key, before, theirs, after))
            self.refresh()

    def _keep_merged(self, key: str, ours: Notes, theirs: Notes, after: Notes, connection: Connection) -> None:
        """Keep the versions that were merged on arrival, since their author's next edit has them as its base."""
        new = {id_: one for id_, one in theirs.entries.items() if one.name != INDEX and not ours.has_seen(id_)}
        store.put_history(connection, key, Notes(new), after, self.author().now_ms)

    def _proposal(self, repository: NotedRepository, theirs: Notes, source: str, label: str) -> Waiting | None:
        """Work out what other notes would change here; None if nothing."""
        ours = self.read(store.notes, repository.key)
        theirs = merge.without_declined(ours, theirs, self.read(store.declined, repository.key))
        if not (parts := merge.parts_of(ours, theirs)):
            return None
        merged = self._combine(repository.key, ours, theirs)
        # A yes does not cover the removal of entries that are yet to come.
        gone = (ours.entries.keys() | theirs.entries.keys()) - merged.entries.keys() - ours.removed.keys()
        after = merge.join(ours, Notes(merged.entries, dict.fromkeys(gone, self.author().now_ms)))
        texts = merge.changed_files(ours, after)
        return Waiting(repository, source, label, after, texts, parts) if texts else None

    def offer(self, repository: NotedRepository, theirs: Notes, source: str, label: str) -> None:
        """Keep what is new in some notes until a person decides; raises ``Refused`` if there is no room."""
        change = self._proposal(repository, theirs, source, label)
        alike = {
            one[:2] for one in self.read(store.waiting) if one[1].startswith(OF_TASK) == source.startswith(OF_TASK)
        }
        if change and len(alike - {(repository.key, source)}) >= WAITING_MAX:
            raise Refused("too many memory files wait for an answer in the inbox", reason="full")
        self._write(store.put_waiting, repository, source, label, theirs if change else Notes())

    def waiting(self) -> list[Waiting]:
        """List the changes that wait: of folders here, the stored ones, and those of clones with another origin."""
        found, known = [one.doubted for one in self.folders.values() if one.doubted], self.repositories()
        for key, source, label in self.read(store.waiting):
            repository, theirs = self.read(store.waiting_change, key, source)
            if change := self._proposal(known.get(key, repository), theirs, source, label):
                found.append(change)
            else:
                self._write(store.put_waiting, repository, source, label, Notes())
        for key in sorted({one.repository.key for one in self.folders.values() if one.repository}):
            for other in self.digests.values():
                is_clone = other.project == known[key].project or key[0] == other.key[0] == "o"
                if other.key != key and other.roots and other.roots == known[key].roots and is_clone:
                    label = f"a clone with another origin ({other.project})"
                    if change := self._proposal(known[key], self.read(store.notes, other.key), other.key, label):
                        found.append(change)
        return found

    def settle(self, waiting: Waiting, is_accepted: bool) -> None:
        """Apply a change, or refuse it so that nobody is asked again; raises ``Refused`` if there is no room."""
        if waiting.folder is not None:
            self._settle_folder(waiting.folder, waiting, is_accepted)
        elif is_accepted:
            self.take(waiting.repository, waiting.after)
        else:
            self._write(store.decline, waiting.repository.key, waiting.parts)

    def _settle_folder(self, path: Path, asked: Waiting, is_accepted: bool) -> None:
        """Record that a folder shows its doubted files. After a no they are thus behind, and get replaced."""
        self.refresh()
        folder, key = self.folders.get(path, Folder()), asked.repository.key
        waiting = folder.doubted
        if waiting is None or (waiting.repository.key, waiting.texts) != (key, asked.texts):
            raise Refused(
                "these memory files have changed since they were shown", reason="changed", hint="hivemesh inbox"
            )
        before, shown = self.read(store.notes, key), self.read(store.shown, path, key) | waiting.files
        after = waiting.after if is_accepted else before
        own = Notes(merge.by_id(one for entries in waiting.files.values() for one in entries))

        def put(connection: Connection) -> None:
            store.put_history(connection, key, own, after, self.author().now_ms)
            store.put_shown(connection, path, key, shown)

        self._commit(waiting.repository, before, after, put)
        folder.stamp = None
        self.refresh()

    def restore(self, repository: NotedRepository, name: str) -> str:
        """Bring back the last removed version of a note with its line in the index, or the index's last removed lines.

        Returns:
            The note's name.

        Raises:
            Usage: There is no such version.
        """
        notes, author = self.read(store.notes, repository.key), self.author()
        present = {(one.name, one.text, one.repeat) for one in notes.entries.values()}
        history = self.read(store.history, repository.key)
        gone = [(at_ms, one) for at_ms, one in history if (one.name, one.text, one.repeat) not in present]
        moved = {index.origin_of(one) for one in notes.entries.values()}
        gone = [(at_ms, one) for at_ms, one in gone if index.origin_of(one) not in moved]
        spellings = merge.folded(name), merge.folded(f"{name}.md")
        versions = [pair for pair in gone if merge.folded(merge.path_of(pair[1].name)) in spellings]
        if not versions:
            raise Usage(f"{repository.project} has no earlier version of {name}", hint="hivemesh lesson memory")
        last_ms, last = versions[-1]
        path = merge.path_of(last.name)
        layout, link = merge.layout_of(notes), f"({path})"
        if last.name == INDEX:
            back, replaced = [one for at_ms, one in versions if at_ms == last_ms], {}
        else:
            back, replaced = [last], merge.by_id(layout.get(path, ()))
            if link not in (merge.text_of(layout, INDEX) or ""):
                back += [one for _, one in gone if one.name == INDEX and link in one.text][-1:]
        entries = merge.by_id(replace(one, at_ms=author.now_ms, salt=author.salt) for one in back)
        self.take(repository, merge.join(notes, Notes(entries, dict.fromkeys(replaced, author.now_ms))))
        return path

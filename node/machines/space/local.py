"""Answers the requests of ``self disk`` for this machine."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from trio.to_thread import run_sync

from mesh.base.errors import MeshError
from mesh.base.names import base32
from mesh.base.printable import truncate
from node.base.features import Node
from node.base.messages.space import (
    NAMES_MAX,
    ROWS_MAX,
    TEXT_BYTES_MAX,
    AskDeleted,
    AskSpace,
    DeletedRow,
    DeleteFile,
    FreeSpace,
    SpaceEnd,
    StoredRow,
)
from node.base.projects.clones import read_clones
from node.base.projects.of_task import identity_of_task
from node.base.projects.work_tree import WorkTree
from node.base.storage.disk_budget import (
    CACHES,
    CHOSEN,
    COPIES,
    FIXED,
    OTHER,
    OUTPUT,
    REPLACED,
    RESULTS,
    SNAPSHOTS,
    TASKS,
    Item,
    total_bytes,
)
from node.base.system.cache import measure
from node.machines.space.refs import PersonsRepository, find_clones, find_repositories, move_refs
from node.machines.upkeep.rescue import work_trees
from node.tasks.feature import TASKS as TASKS_FEATURE
from node.tasks.state.ref_store import WAITING, list_stores, read_refs, tidy_stores
from node.tasks.state.store import task_origins
from node.undo.delete_file import FAILED, PACKED, UNIDENTIFIED, Place, WantedFile, delete_file
from node.undo.deleted import Deleted, list_deleted, mark_seen, naming
from node.undo.same_repository import SameRepository

REFS, ALL_CACHES = "refs", "caches"
FREED_KINDS = (ALL_CACHES, *CACHES, TASKS, RESULTS, OUTPUT, COPIES, REPLACED, SNAPSHOTS, REFS)
"""The words of ``--free``."""
ID_CHARS_MIN = 4
IN_USE, RECORDED, COMMITTED, PRESENT = "in_use", "recorded", "committed", "present"
"""Reasons why something stays, beside those of :mod:`node.undo.delete_file`."""

Request = AskSpace | AskDeleted | FreeSpace | DeleteFile


@dataclass(frozen=True, slots=True)
class Report:
    """The answer of one machine."""

    end: SpaceEnd
    rows: list[StoredRow] = field(default_factory=list)
    deleted: list[DeletedRow] = field(default_factory=list)


class LocalSpace:
    """This machine's stored data."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._keeper = node.get(TASKS_FEATURE).space
        self._context = node.get(TASKS_FEATURE).context

    async def answer(self, request: Request, *, path: str = "", cwd: str = "") -> Report:
        """Carry a request out.

        Args:
            request: The request, whose sender may make it.
            path: The file of :class:`DeleteFile` on this machine, if a person here asks.
            cwd: Their folder, whose repository may be known in no other way.
        """
        async with self._keeper.paused():
            now_ms = self._context.now_ms()
            items = await self._keeper.list_all()
            if isinstance(request, AskDeleted):
                return await self._list_deleted(now_ms)
            if isinstance(request, AskSpace):
                rows = _grouped([*items, *await self._keeper.ended_terminals()])
                rows += [await _whole_row(one) for one in await self._repositories(cwd) if one.refs or one.is_store]
            elif isinstance(request, FreeSpace):
                rows = await self._free(request, items, cwd)
                if deletes(request):
                    await tidy_stores(self._context)
            else:
                wanted = WantedFile(path, self._repository_of(request), os.fsdecode(request.name))
                rows = await self._delete_file(wanted, items, cwd, is_confirmed=request.is_confirmed)
            freed_bytes = (
                _freeable_bytes(items) - _freeable_bytes(await self._keeper.list_all()) if deletes(request) else 0
            )
        end = replace(self._end(now_ms), freed_bytes=max(0, freed_bytes), more=len(rows[ROWS_MAX:]))
        return Report(end, rows[:ROWS_MAX])

    def _end(self, now_ms: int) -> SpaceEnd:
        totals = self._keeper.totals
        assert totals is not None, "the items were just listed"
        return SpaceEnd(now_ms, totals.used_bytes, totals.budget_bytes, totals.limit_bytes, totals.free_bytes)

    async def _list_deleted(self, now_ms: int) -> Report:
        store = str(self._context.undo_dir)
        entries = await run_sync(list_deleted, store)
        await run_sync(mark_seen, store, now_ms)
        await self._keeper.read_deleted()
        rows = [
            DeletedRow(*entry._replace(project=_text(entry.project), what=_text(entry.what), files=_names(entry.files)))  # type: ignore[arg-type]
            for entry in entries[-ROWS_MAX:]
        ]
        return Report(replace(self._end(now_ms), more=len(entries) - len(rows)), deleted=rows)

    async def _repositories(self, cwd: str) -> list[PersonsRepository]:
        clones = await find_clones(self._node, may_search=True, cwd=cwd)
        if any(clone.refs for clone in clones):
            await move_refs(self._node, clones)
            clones = await find_clones(self._node, may_search=True, cwd=cwd)
        stores = [str(store.parent) for store in list_stores(self._context.folder.parent)]
        return [*clones, *await find_repositories(self._context.own_git, stores, None)]

    async def _free(self, request: FreeSpace, items: list[Item], cwd: str) -> list[StoredRow]:
        kinds = {*request.chosen, *(CACHES if ALL_CACHES in request.chosen else ())}
        ids = tuple(word for word in request.chosen if word not in FREED_KINDS and len(word) >= ID_CHARS_MIN)
        chosen = [item for item in items if item.kind in kinds or item.id.startswith(ids)]
        chosen = [item for item in chosen if item.kind != OTHER and request.project in ("", item.project)]
        chosen = [item for item in chosen if item.kind in CACHES or item.at_ms <= (request.before_ms or item.at_ms)]
        rows = await self._delete_items(chosen, is_confirmed=deletes(request))
        if REFS not in kinds:
            return rows
        recorded = self._node.databases["tasks.db"].read(task_origins)
        for repository in await self._repositories(cwd):
            if request.project not in ("", repository.project):
                continue
            if refs := repository.of_forgotten_tasks(recorded):
                rows.append(await _ref_row(repository, refs))
            if refs and deletes(request):
                now_ms = self._context.now_ms()
                size_bytes = rows[-1].size_bytes
                entry = Deleted("", now_ms, now_ms, CHOSEN, REFS, repository.project, REFS, refs, len(refs), size_bytes)
                try:
                    with naming(str(self._context.undo_dir), [entry]):
                        await repository.delete(refs)
                except (MeshError, OSError):
                    rows[-1] = replace(rows[-1], stays=FAILED)
            if others := [ref for ref in repository.refs if ref not in refs]:
                rows.append(replace(await _ref_row(repository, others), stays=RECORDED))
        return rows

    async def _delete_items(self, chosen: list[Item], *, is_confirmed: bool) -> list[StoredRow]:
        """Delete some items, or only describe them. The rows say what was seen to be gone."""
        staying = {item for item in chosen if item.worth == FIXED}
        if is_confirmed:
            await self._keeper.delete([item for item in chosen if item not in staying])
            left = {(item.key, item.part) for item in await self._keeper.list_all()}
            staying = {item for item in chosen if (item.key, item.part) in left}
        rows = _grouped(item for item in chosen if item not in staying)
        return rows + [replace(row, stays=IN_USE) for row in _grouped(staying)]

    def _repository_of(self, request: DeleteFile) -> SameRepository:
        specs = [task.spec for task in self._context.store.recent(0) if task.spec.tree]
        of_tasks = [(identity_of_task(spec), spec.project) for spec in specs]
        known = [*read_clones(self._node.home.gate_dir).pairs, *of_tasks]
        return SameRepository(request.project, request.identity, known)

    async def _delete_file(
        self, wanted: WantedFile, items: list[Item], cwd: str, *, is_confirmed: bool
    ) -> list[StoredRow]:
        context = self._context
        same = wanted.repository
        own = f"{context.mirrors.folder / base32(context.directory.me.owner)}/"
        # Nothing can be cut out of a git pack, so the project's caches go as a whole. That saves their output first.
        caches = [item for item in items if item.key.startswith(own)]
        caches = [item for item in caches if not item.project or same.by_name(item.project) is not False]
        rows = await self._delete_items(caches, is_confirmed=is_confirmed)
        store = str(context.undo_dir)
        async with context.discarding:
            places = await run_sync(partial(delete_file, store, wanted, context.now_ms(), is_confirmed=is_confirmed))
        rows += _rows_of(places) + self._task_rows(same, items)
        for repository in await self._repositories(os.path.dirname(wanted.path) or cwd):
            if await run_sync(same.by_folder, str(repository.top), repository.project):
                rows += await _rows_in_git(repository, wanted.name)
        for path in await run_sync(self._present_files, wanted, places):
            rows.append(StoredRow("file", _text(same.project), 1, 0, place=_text(path), stays=PRESENT))
        return rows

    def _task_rows(self, same: SameRepository, items: list[Item]) -> list[StoredRow]:
        """Describe the repository's tasks; by their ids, if ``--free --project`` would also take another's."""
        groups: dict[str, list[Item]] = {RECORDED: [], PACKED: [], UNIDENTIFIED: []}
        for item in items:
            if item.kind not in (TASKS, RESULTS) or not item.id or same.by_name(item.project) is False:
                continue
            if same.by_name(item.project):
                groups[RECORDED].append(item)
                continue
            for task in self._context.store.find(item.id)[:1]:
                is_same = same.by_identity(identity_of_task(task.spec), item.project)
                if is_same is not False:
                    groups[PACKED if is_same else UNIDENTIFIED].append(item)
        return [replace(row, stays=stays) for stays, group in groups.items() for row in _grouped(group)]

    def _present_files(self, wanted: WantedFile, places: list[Place]) -> list[str]:
        """Find the file itself, also in the clones that had copies and in terminals' work trees."""
        tops = {*map(str, work_trees(self._node.home)), *(place.folder for place in places if place.folder)}
        own = [top for top in tops if wanted.repository.by_folder(top, WorkTree(top).project() or "")]
        return sorted(filter(os.path.lexists, {wanted.path, *(f"{top}/{wanted.name}" for top in own)}))


def _rows_of(places: list[Place]) -> list[StoredRow]:
    groups: dict[tuple[str, str, str, str], list[Place]] = {}
    for place in places:
        groups.setdefault((place.kind, place.project, place.folder, place.stays), []).append(place)
    rows = []
    for (kind, project, folder, stays), group in groups.items():
        count = sum(place.versions for place in group)
        size_bytes = sum(place.size_bytes for place in group)
        ids = _names([place.id for place in group if place.id])
        rows.append(StoredRow(kind, _text(project), count, size_bytes, count, ids, _text(folder), stays))
    return rows


def deletes(request: Request) -> bool:
    """Return whether a request deletes something, and does not only list."""
    if isinstance(request, FreeSpace):
        return bool(request.before_ms)
    return isinstance(request, DeleteFile) and request.is_confirmed


def _freeable_bytes(items: Iterable[Item]) -> int:
    """Add up the sizes without the databases, whose logs grow by a deletion."""
    return total_bytes(item for item in items if item.kind != OTHER)


async def _rows_in_git(repository: PersonsRepository, name: str) -> list[StoredRow]:
    place = StoredRow("commits", _text(repository.project), 1, 0, place=_text(str(repository.top)))
    try:
        rows = (
            [replace(place, stays=COMMITTED)]
            if not repository.is_store and await repository.has_committed(name)
            else []
        )
        if refs := await repository.refs_with(name):
            rows.append(replace(await _ref_row(repository, refs), stays=COMMITTED))
    except MeshError:
        return [replace(place, stays=FAILED)]
    return rows


async def _whole_row(repository: PersonsRepository) -> StoredRow:
    """Describe all refs of a repository; a store counts with its copy of the history."""
    row = await _ref_row(repository, list(repository.refs))
    if not repository.is_store:
        return row
    waiting = await read_refs(repository.git, repository.git_dir, WAITING)
    usage = await run_sync(measure, repository.git_dir)
    return replace(row, count=row.count + len(waiting), size_bytes=usage.size_bytes)


async def _ref_row(repository: PersonsRepository, refs: list[str]) -> StoredRow:
    size_bytes, place = await repository.measure(refs), _text(str(repository.top))
    return StoredRow(REFS, _text(repository.project), len(refs), size_bytes, len(refs), _names(refs), place)


def _grouped(items: Iterable[Item]) -> list[StoredRow]:
    """Make a row for each kind and project, the largest first."""
    groups: dict[tuple[str, str], list[Item]] = {}
    for item in items:
        groups.setdefault((item.kind, item.project), []).append(item)
    rows = []
    for (kind, project), group in groups.items():
        group.sort(key=lambda item: -item.size_bytes)
        # The parts of one copy count once.
        count = len({(item.key, item.id) for item in group})
        only_copies = len({(item.key, item.id) for item in group if item.is_only_copy})
        ids = _names(list(dict.fromkeys(item.id[:12] for item in group if item.id)))
        rows.append(StoredRow(kind, _text(project), count, total_bytes(group), only_copies, ids))
    return sorted(rows, key=lambda row: -row.size_bytes)


def _text(text: str) -> str:
    """Make a name valid text of a length that a message takes."""
    valid = text.encode(errors="backslashreplace").decode()
    return valid if len(valid.encode()) <= TEXT_BYTES_MAX else truncate(valid, TEXT_BYTES_MAX - 3) + "..."


def _names(names: Sequence[str]) -> tuple[str, ...]:
    return tuple(map(_text, names[:NAMES_MAX]))

"""Plans how to take back an entry of the list: as a whole, or only what its call changed or destroyed.

Planning changes nothing but a scratch folder. ``node.undo.restore`` carries a plan out.
"""

from __future__ import annotations

import os
import stat
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING, Any

from node.base.projects.work_tree import WorkTree, is_real_folder, is_within
from node.base.storage.checksummed import read_object, store_object
from node.base.system.file_writers import Writer
from node.base.system.files import read_plain
from node.undo.history import Entry
from node.undo.in_use import IN_USE, PART_OF_DATABASE, PARTLY_SAVED, PlanGuard
from node.undo.loss import Deadline, GitError
from node.undo.only_copies import SECONDS_MAX
from node.undo.outcome import present_mark
from node.undo.record import Record
from node.undo.renames import followed
from node.undo.repository import Repository
from node.undo.restore import Plan, Source, first_obstacle, is_back, plan_of, run_git
from node.undo.snapshots.changes import COMMITTED, ID, MODE, PLACE, is_kept, is_wipe
from node.undo.snapshots.scan import git_mode
from node.undo.snapshots.tree_store import blob_id
from node.undo.store import RESTORED

if TYPE_CHECKING:
    from node.undo.snapshots.changes import Step, Version

CHANGED_SINCE, UNKNOWN, SHARED, DAMAGED, STAGED_SINCE = "changed_since", "unknown", "shared", "damaged", "staged_since"
WHY_LEFT = {
    CHANGED_SINCE: "it has changed since, and cannot be merged",
    UNKNOWN: "it may have changed after the call",
    SHARED: "a parallel call may have changed it",
    DAMAGED: "its copy is damaged, or its commit is gone",
    STAGED_SINCE: "another version was staged or committed since",
    IN_USE: "a program has it open for writing",
    PART_OF_DATABASE: "its database has changed since, and can only be restored as a whole",
    PARTLY_SAVED: "the other files of its database are not in this copy",
}
"""The reasons for which a file is left as it is, with their words for a person."""
_HASHED_BYTES_MAX = 1 << 20
"""Size up to which a file is compared with a commit in this process, which is much faster than starting git."""


class Reversal:
    """The plan for one entry.

    Attributes:
        merged: Paths of the plan in which later changes are kept.
        left: Paths that are not restored, each with a key of ``WHY_LEFT``.
        writers: The process that keeps each path that is left as ``IN_USE``.
        incomplete: The databases that come back without some of their files.
    """

    def __init__(self, store: str, entry: Entry, scratch: str) -> None:
        self._entry, self._scratch, self._log = entry, scratch, f"{store}/{RESTORED}/{entry.about.id}"
        self._copied = plan_of(entry.copy, entry.renames) if entry.copy else Plan()
        self._done = {followed(path, entry.renames) for path in (read_object(self._log) or {}).get("paths", ())}
        self._checked_out: dict[tuple[str, str], str] = {}
        self._tops_with_ends: set[str] = set()
        self._committed_ids = cache(_list_commit)
        self._paths: Sequence[str] = ()
        self._overwrites = False
        self._only_destroyed = False
        self._spared: set[str] = set()
        self.writers: dict[str, Writer] = {}
        self.incomplete: list[str] = []
        self.plan = Plan()
        self.merged: list[str] = []
        self.left: dict[str, str] = {}
        self._seen: set[str] = set()

    def plan_whole(self) -> None:
        """Plan to restore every saved file, whatever has happened to it since; raises as ``PlanGuard.check``."""
        self.plan = replace(self._copied, files=dict(self._copied.files), folders=dict(self._copied.folders))
        self._overwrites = True
        for record in self._entry.records:
            for name, version in (record.replaced() if self._entry.copy else record.files()).items():
                if source := self._source(record, name, version):
                    self.plan.files[f"{record.top}/{name}"] = source
                else:
                    self.left[f"{record.top}/{name}"] = DAMAGED
        self._guard()

    def later_work(self) -> list[str]:
        """List the paths at which the plan replaces something that is, or may be, younger than the call."""
        if self._entry.about.by in ("hivemesh", "you"):  # These copies exist to replace what the command wrote.
            return []
        paths = [path for path, source in self.plan.files.items() if not is_back(path, *source)]
        paths = [path for path in (*paths, *self.plan.absent) if not self._is_of_the_call(path)]
        return sorted(path for path in paths if self._entry.changed is not None or not self._is_wiped(path))

    def saved_paths(self) -> set[str]:
        """Return the paths of all files that can be restored."""
        paths = {*self._copied.files, *self._copied.folders}
        for part in self._copied.repositories:
            paths.update(f"{part['top']}/{name}" for name in (*part["staged"], *(one[0] for one in part["committed"])))
        for record in self._entry.records:
            changed = [
                name for name, steps in record.changes.items() if not steps[0]["old"] or is_kept(steps[0]["old"])
            ]
            paths.update(f"{record.top}/{name}" for name in (*record.files(), *record.snapshot["staged"], *changed))
        return paths

    def plan_changed(
        self, paths: Sequence[str] = (), *, overwrites: bool = False, only_destroyed: bool = False
    ) -> None:
        """Plan to take back the call's changes, or to restore the files at and below some paths.

        With ``overwrites``, a file that has changed since is replaced instead of merged or left. With
        ``only_destroyed``, the call's other changes stay. Raises as ``PlanGuard.check``.
        """
        self._only_destroyed = only_destroyed
        if only_destroyed:
            self._spared = {os.path.join(self._entry.about.path, name) for name in self._entry.left_alone}
        self._paths, self._overwrites, outcome = paths, overwrites, self._entry.outcome
        for record in self._entry.records:
            changes = {name: steps for name, steps in record.changes.items() if self._wants(f"{record.top}/{name}")}
            self._check_out(record, {name: old for name, steps in changes.items() if (old := steps[0]["old"])})
            for name, steps in changes.items():
                self._revert(record, name, steps)
            if paths or not record.has_ended:
                for name, version in record.files().items():
                    if self._wants(path := f"{record.top}/{name}") and path not in self._seen:
                        self._restore_if_wiped(path, self._source(record, name, version), is_known=record.has_ended)
        for path, source in self._copied.files.items():
            if path in self._seen or not self._wants(path):
                continue
            if outcome and path in outcome:
                if only_destroyed and path not in self._entry.destroyed_paths:
                    continue
                self._decide(path, source, CHANGED_SINCE if present_mark(path) != outcome[path] else "")
            elif paths or outcome is None:
                self._restore_if_wiped(path, source, is_known=outcome is not None)
        self.plan.folders = {
            path: mode
            for path, mode in self._copied.folders.items()
            if self._wants(path) and not first_obstacle(path) and path not in self._done
        }
        self._guard()
        self._plan_git()

    def chosen_paths(self) -> set[str]:
        """Return the files that the plan was asked to restore, also those that are back already or are left."""
        return {*self.plan.files, *self._seen, *self.left}

    def remember(self) -> None:
        """Note what was restored, since merging the same change a second time could repeat its lines."""
        if paths := {*self.plan.files, *self.plan.absent, *self.plan.folders}:
            store_object(self._log, {"paths": sorted(self._done | paths)})

    def _wants(self, path: str) -> bool:
        return path not in self._spared and (not self._paths or any(is_within(path, one) for one in self._paths))

    def _guard(self) -> None:
        """Complete the databases of the plan, and take out what cannot be replaced safely."""
        guard = PlanGuard(
            self._entry, self.plan, self.saved_paths(), self._copied.folders, self._before, self._may_replace
        )
        self.left = guard.check(self.left)
        self.writers = guard.writers
        self.incomplete = guard.incomplete
        self.merged = [path for path in self.merged if path in self.plan.files]

    def _before(self, path: str) -> Source | None:
        """Return the saved content that a path had when the call began."""
        for record in self._entry.records:
            name = path.removeprefix(f"{record.top}/")
            steps = record.changes.get(name)
            version = steps[0]["old"] if steps else record.files().get(name)
            if version and (source := self._source(record, name, version)):
                return source
        return self._copied.files.get(path)

    def _may_replace(self, path: str) -> bool:
        return self._overwrites or self._is_of_the_call(path)

    def _decide(self, path: str, source: Source | None, objection: str) -> None:
        """Plan to write a file, or with no source to delete it, unless it is back or there is an objection."""
        self._seen.add(path)
        obstacle = first_obstacle(path)
        if is_back(path, *source) if source else obstacle != path:
            return
        if obstacle and (obstacle != path or is_real_folder(path)) and not self._is_of_the_call(obstacle):
            objection = CHANGED_SINCE
        if objection and not self._overwrites:
            if path not in self._done:
                self.left[path] = objection
        elif source:
            self.plan.files[path] = source
        else:
            self.plan.absent.append(path)

    def _revert(self, record: Record, name: str, steps: list[Step]) -> None:
        path = f"{record.top}/{name}"
        own = [step for step in steps if self._paths or self._overwrites or not step["is_shared"] or is_wipe(step)]
        if self._only_destroyed:  # Edits before and after the loss stay.
            own = list(filter(is_wipe, own)) or own
        old = (own or steps)[0]["old"]
        source = self._source(record, name, old) if old else None
        if old and not source:
            if is_kept(old) and path not in self._copied.files:
                self.left[path] = DAMAGED
            return
        if not own:
            self._decide(path, source, SHARED)
        elif self._overwrites or (len(own) == 1 and self._is_now(record, name, own[0]["new"])):
            self._decide(path, source, "")
        elif (path in self._done and first_obstacle(path)) or (source and is_back(path, *source)):
            self._seen.add(path)
        elif merged := self._merge(record, name, own):
            self._decide(path, merged, "")
            self.merged.append(path)
        else:
            self._decide(path, source, "" if self._paths and not first_obstacle(path) else CHANGED_SINCE)

    def _merge(self, record: Record, name: str, steps: list[Step]) -> Source | None:
        """Take steps out of the present file by three-way merges, the last one first; None if one conflicts."""
        path = f"{record.top}/{name}"
        present = (path, os.lstat(path).st_mode) if first_obstacle(path) == path else None
        for step in reversed(steps):
            old, new = (self._source(record, name, one) if one else None for one in (step["old"], step["new"]))
            if old and not present and not step["new"]:
                present = old
                continue
            if not (present and old and new and all(stat.S_ISREG(mode) for _, mode in (present, old, new))):
                return None
            try:
                text = run_git(self._scratch, "merge-file", "--stdout", "--quiet", present[0], new[0], old[0])
            except GitError:  # A conflict, or a binary file.
                return None
            with open(result := self._new_path(), "wb") as file:
                file.write(os.fsencode(text))
            present = result, old[1] if present[1] == new[1] else present[1]
        return present

    def _restore_if_wiped(self, path: str, source: Source | None, *, is_known: bool) -> None:
        """Restore a file that the call is not known to have changed, where that can take no later work."""
        if not source:
            self.left[path] = DAMAGED
        elif is_back(path, *source) or self._is_wiped(path):
            self._decide(path, source, "")
        else:
            self._decide(path, source, CHANGED_SINCE if is_known else UNKNOWN)

    def _is_wiped(self, path: str) -> bool:
        """Return whether a file is missing, empty, or equal to the version that was committed when the call began."""
        if first_obstacle(path) != path or not os.lstat(path).st_size:
            return True
        places = [*(record.fields for record in self._entry.records), *self._copied.repositories]
        if self._entry.about.is_routine and not places:  # Version 0.3.0 noted no commit.
            seconds = self._entry.about.at_ms // 1000
            places = [{"top": self._entry.about.path, "head": f"HEAD@{{{seconds}}}"}]
        for top, head in {place["top"]: place["head"] for place in places if is_within(path, place["top"])}.items():
            if head and _has_content(path, self._committed_ids(top, head).get(path[len(top) + 1 :], "")):
                return True
            with suppress(GitError):
                committed = run_git(top, "rev-parse", f"{head or 'HEAD'}:{path[len(top) + 1 :]}").strip()
                if os.path.islink(path):
                    return blob_id(os.fsencode(os.readlink(path)), len(committed)) == committed
                return bool(head) and os.path.isfile(path) and run_git(top, "hash-object", path).strip() == committed
        return False

    def _is_of_the_call(self, path: str) -> bool:
        """Return whether all that is at a path is as the call has made it."""
        if first_obstacle(path) != path:
            return not first_obstacle(path) or self._is_of_the_call(first_obstacle(path))
        if is_real_folder(path):
            return all(self._is_of_the_call(f"{path}/{name}") for name in os.listdir(path))
        for record in self._entry.records:
            name = path.removeprefix(f"{record.top}/")
            if steps := record.fields.get("changes", {}).get(name):
                return self._is_now(record, name, steps[-1]["new"])
        return (self._entry.outcome or {}).get(path) == present_mark(path)

    def _is_now(self, record: Record, name: str, version: Version | None) -> bool:
        path = f"{record.top}/{name}"
        is_missing = first_obstacle(path) != path or is_real_folder(path)
        if version is None or is_missing:
            return version is None and is_missing
        if not is_kept(version):
            return bool(str(present_mark(path)) == version[ID])
        if version[PLACE] == COMMITTED and (path, version[ID]) not in self._checked_out:
            if _is_unconverted(path, version):
                return True
            self._check_out_ends(record)
        source = self._source(record, name, version)
        return source is not None and is_back(path, *source)

    def _check_out_ends(self, record: Record) -> None:
        """Check out, all at once, the committed versions that a call has left and that their files do not prove."""
        if record.top in self._tops_with_ends:
            return
        self._tops_with_ends.add(record.top)
        ends = {}
        for name, steps in record.changes.items():
            end = steps[-1]["new"]
            if end and end[PLACE] == COMMITTED and not _is_unconverted(f"{record.top}/{name}", end):
                ends[name] = end
        self._check_out(record, ends)

    def _new_path(self) -> str:
        return f"{tempfile.mkdtemp(dir=self._scratch)}/file"

    def _source(self, record: Record, name: str, version: Version) -> Source | None:
        """Return a file or link with the content of a version; None if there is none."""
        if version[PLACE] == COMMITTED:
            self._check_out(record, {name: version})
            path = self._checked_out[f"{record.top}/{name}", version[ID]]
            return (path, version[MODE]) if os.path.lexists(path) else None
        if not is_kept(version) or (data := record.store.get(version[ID])) is None:
            return None
        if not stat.S_ISLNK(version[MODE]):
            return record.store.path_of(version[ID]), version[MODE]
        os.symlink(os.fsdecode(data), link := self._new_path())
        return link, version[MODE]

    def _check_out(self, record: Record, versions: Mapping[str, Version]) -> None:
        """Write the committed ones of some versions into the scratch folder, through the person's filters."""
        wanted = {
            name: version
            for name, version in versions.items()
            if version[PLACE] == COMMITTED and (f"{record.top}/{name}", version[ID]) not in self._checked_out
        }
        if not wanted:
            return
        folder = self._new_path()
        self._checked_out |= {(f"{record.top}/{name}", one[ID]): f"{folder}/{name}" for name, one in wanted.items()}
        top = record.top if os.path.isdir(record.top) else self._scratch
        place, index = (f"--git-dir={record.fields['repository']}", f"--work-tree={top}"), f"{folder}.index"
        feed = "".join(f"{git_mode(one[MODE])} {one[ID]}\t{name}\0" for name, one in wanted.items())
        with suppress(GitError):  # The files that are then missing are reported as damaged.
            run_git(top, *place, "update-index", "-z", "--index-info", feed=feed, index=index)
            run_git(top, *place, "checkout-index", "--all", f"--prefix={folder}/", index=index)

    def _plan_git(self) -> None:
        """Plan the refs, the work trees, and the index entries that nobody has changed since."""
        ended = {record.top: record for record in self._entry.records if record.has_ended}
        for part in self._copied.repositories:
            top = part["top"]
            committed = [one for one in part["committed"] if top not in ended and self._wants(f"{top}/{one[0]}")]
            chosen = {
                "committed": committed,
                "refs": [] if self._paths else part["refs"],
                "is_unlinked": part["is_unlinked"] and self._wants(top),
                "unstaged": {name: one for name, one in part["unstaged"].items() if f"{top}/{name}" in self.plan.files},
            }
            self._plan_index(part | chosen, ended[top].fields.get("unstaged", {}) if top in ended else {})
        for record in self._entry.records:
            after, staged = record.fields.get("unstaged", {}), record.snapshot["staged"]
            planned = {
                name for part in self._copied.repositories if part["top"] == record.top for name in part["staged"]
            }
            names = (staged.keys() & after if record.has_ended else staged.keys()) - planned
            if self._only_destroyed:  # Somebody has staged the file as it was, which destroys nothing.
                files = record.snapshot["files"]
                names -= {name for name in names & files.keys() if after.get(name, "")[6:] == files[name][ID]}
            if names and record.fields["scope"] is None and WorkTree(record.top).git_dir:
                contents = [record.store.path_of(staged[name][6:]) for name in names]
                part = {
                    "top": record.top,
                    "common_dir": record.fields["repository"],
                    "head": record.fields["head"],
                    "staged": {name: [[staged[name][:6], staged[name][6:], 0]] for name in names},
                    "contents": list(filter(os.path.exists, contents)),
                }
                nothing: dict[str, Any] = {"committed": [], "refs": [], "intended": [], "unstaged": {}, "pack": ""}
                self._plan_index(part | nothing | {"is_unlinked": False}, after)

    def _plan_index(self, part: dict[str, Any], after: Mapping[str, str]) -> None:
        """Add a repository's part; ``after`` has index entries after the call, and others count as reset by it."""
        top = part["top"]
        staged = {name: one for name, one in part["staged"].items() if self._wants(f"{top}/{name}")}
        if staged and WorkTree(top).git_dir:
            with suppress(GitError):  # Restoring the index then fails too, and says why.
                repository = Repository(WorkTree(top), Deadline(SECONDS_MAX))
                index = repository.index(list(staged))
                differing = repository.staged(part["head"], list(staged)) if part["head"] else set(index)
                for name, saved in list(staged.items()):
                    entries, path = index.get(name, []), f"{top}/{name}"
                    now = "".join(one.mode + one.object_id for one in entries)
                    is_untouched = now == after[name] if name in after else name not in differing
                    is_untouched |= not entries and path in self.plan.files  # As after ``git rm``.
                    is_intended = any(one.is_intended for one in entries)
                    is_same = is_intended if name in part["intended"] else [[*one[:3]] for one in entries] == saved
                    if is_same or path in self.left:
                        del staged[name]
                    elif not is_untouched and not self._overwrites:
                        del staged[name]
                        if path not in self._done:
                            self.left[path] = STAGED_SINCE
        intended = [name for name in part["intended"] if name in staged]
        self.plan.repositories.append(part | {"staged": staged, "intended": intended})


def _list_commit(top: str, head: str) -> dict[str, str]:
    """Return the id of each file of a commit by its name; empty if git fails."""
    try:
        rows = run_git(top, "ls-tree", "-r", "-z", "--full-tree", head).split("\0")[:-1]
    except GitError:
        return {}
    return {name: entry.rpartition(" ")[2] for entry, _, name in (row.partition("\t") for row in rows)}


def _has_content(path: str, object_id: str) -> bool:
    """Return whether a small plain file has exactly the bytes of a git object."""
    data = read_plain(path, _HASHED_BYTES_MAX + 1) if object_id else None
    return data is not None and len(data) <= _HASHED_BYTES_MAX and blob_id(data, len(object_id)) == object_id


def _is_unconverted(path: str, version: Version) -> bool:
    """Return whether a file has the mode and the bytes of a committed version, which spares a checkout to compare."""
    return _has_content(path, version[ID]) and os.lstat(path).st_mode == version[MODE]

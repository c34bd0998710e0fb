"""Copies of the output of workspaces. Each workspace has one with the newest version of each file, under a stable id.

The versions that a saving replaces stay behind as an older copy, under a new id.

Beside the usual fields, the manifest of such a copy has these:

- ``sizes`` of the files that had no other link. Only they are shared, by hard links, with equal files of other copies:
  a task may have linked any other file to one that still changes.
- ``carried``: the files that come from earlier copies, each with the time of that copy. They keep their own term.
- ``written``: the time since which the workspace had each file's content, which tells whose output it is.
"""

from __future__ import annotations

import filecmp
import os
import shutil
import stat
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from node.base.storage.checksummed import read_object, write_object
from node.base.storage.disk_budget import OUTPUT, SUPERSEDED
from node.base.system.disk import replace_file
from node.base.system.fast_json import dumps, loads
from node.base.system.files import inner_place, opened_folder
from node.undo.deleted import deleted_part, naming
from node.undo.loss import new_id
from node.undo.store import MOVED, NAMES_MAX, RESTORED, Copy, deleted_entry, list_copies

SHARED_BYTES_MIN = 4_096
"""Size from which equal files are stored once."""
_COPIES_COMPARED_MAX = 16
"""The newest copies of the same project in which equal files are looked for."""
_COMPARED_MAX = 8
"""Files of the same size with which a new one is compared, first those of the same name."""


class Adopted(NamedTuple):
    """The ids of a new copy, and of the copy with the versions that it replaces, if any."""

    id: str
    older_id: str


def read_manifest(copy: Copy) -> dict[str, Any]:
    """Read a copy's manifest; empty if it is missing or damaged."""
    try:
        with open(f"{copy.folder}/manifest.json", "rb") as file:
            manifest = loads(file.read())
    except (OSError, ValueError):
        return {}
    return manifest if isinstance(manifest, dict) else {}


def adopt(
    store: str,
    folder: str,
    files: Mapping[str, os.stat_result],
    *,
    path: str,
    what: str,
    project: str | None,
    is_repeat: bool = False,
    series: str = "",
) -> Adopted:
    """Make a folder the copy of a workspace by renaming it, which needs no space however large it is.

    Args:
        store: The home's ``undo_dir``.
        folder: Has the files below ``files``.
        files: Their states, by name.
        path: The folder in which ``undo`` puts them back.
        what: The command or event, for the list.
        project: For the list.
        is_repeat: The files that the same event saved last time exist elsewhere, and are not kept.
        series: That of a run's files. The run's end waits for this, so they are compared with no others.

    Returns:
        The copy. Its id is that of the workspace's earlier copy, so that a hint with that id still works.

    Raises:
        OSError: The disk failed; the folder stays.
    """
    now_ms = time.time_ns() // 1_000_000
    listed = [] if series else [copy for copy in list_copies(store) if not copy.series]
    copies = [copy for copy in listed if copy.kind == OUTPUT and copy.is_budgeted and not copy.is_older]
    similar = [copy for copy in copies if copy.project == project and copy.path != path][:_COPIES_COMPARED_MAX]
    others = [(copy, read_manifest(copy)) for copy in copies if copy.path == path or copy in similar]
    others = [(copy, manifest) for copy, manifest in others if "sizes" in manifest]
    manifest: dict[str, Any] = {"folders": {}, "absent": [], "repositories": [], "carried": {}}
    manifest["written"] = {name: status.st_mtime_ns // 1_000_000 for name, status in files.items()}
    manifest["files"] = {name: status.st_mode for name, status in files.items()}
    manifest["sizes"] = {
        name: status.st_size for name, status in files.items() if stat.S_ISREG(status.st_mode) and status.st_nlink == 1
    }
    if not series:
        _share_equal(folder, manifest, [(copy, theirs) for copy, theirs in others if copy.path != path])
    merged = []
    for copy, theirs in others:
        if copy.path == path:
            kept = theirs["carried"] if is_repeat and copy.what == what else theirs["files"]
            with suppress(OSError):  # On a disk without hard links, the earlier copy stays beside the new one.
                _carry_over(copy, theirs, kept, folder, manifest)
                merged.append((copy, theirs, kept, _find_replaced(copy, theirs, kept, folder, manifest)))
    sizes = manifest["sizes"] | {name: status.st_size for name, status in files.items()}
    names = sorted(manifest["files"], key=lambda name: -sizes.get(name, 0))
    about = {"what": what, "project": project, "path": path, "by": "hivemesh", "is_budgeted": True}
    about |= {"series": series, "is_announced": True, "is_screened": True}
    replace_file(f"{folder}/manifest.json", dumps(manifest).encode(), durable=True)
    write_object(f"{folder}/about.json", about | {"files": names[:NAMES_MAX], "files_count": len(names)}, durable=True)
    id_ = merged[0][0].id if merged else new_id()
    at_ms = max([now_ms, *(copy.at_ms + 1 for copy, *_ in merged)])
    os.makedirs(store, 0o700, exist_ok=True)
    os.chmod(folder, 0o700)
    shutil.move(folder, f"{store}/{at_ms}-{sum(sizes.values())}-{id_}{MOVED}")
    # Only now, so that a crash leaves two copies and never none.
    older_id = ""
    for copy, theirs, kept, replaced in merged:
        repeated = {name: theirs["sizes"].get(name, 0) for name in theirs["files"] if name not in kept}
        entries = [deleted_part(deleted_entry(copy, SUPERSEDED, now_ms), repeated)] if repeated else []
        with suppress(OSError), naming(store, entries):
            if replaced:
                older_id = _keep_older(copy, theirs, replaced)
            else:
                shutil.rmtree(copy.folder, ignore_errors=True)
    with suppress(OSError):
        os.unlink(f"{store}/{RESTORED}/{id_}")
    return Adopted(id_, older_id)


def _find_replaced(
    earlier: Copy, theirs: Mapping[str, Any], names: Collection[str], folder: str, manifest: dict[str, Any]
) -> set[str]:
    """Return those files of an earlier copy whose content a new one lacks, and bring its ``written`` up to date."""
    replaced = set()
    written = manifest["written"]
    for name in names:
        if name not in manifest["files"]:
            replaced.add(name)
        elif _is_equal(f"{earlier.folder}/files/{name}", f"{folder}/files/{name}"):
            written[name] = theirs.get("written", {}).get(name, 0)
        else:
            replaced.add(name)
            # A program may give its files old times.
            written[name] = max(written.get(name, 0), theirs["carried"].get(name, earlier.at_ms) + 1)
    filecmp.clear_cache()
    return replaced


def _is_equal(path: str, other: str) -> bool:
    try:
        if os.path.islink(path) or os.path.islink(other):
            return os.readlink(path) == os.readlink(other)
        return os.path.samefile(path, other) or filecmp.cmp(path, other, shallow=False)
    except OSError:
        return False


def _keep_older(copy: Copy, manifest: dict[str, Any], names: set[str]) -> str:
    """Make a copy the older one of some of its files, and return its new id. It keeps its time, and so its term."""
    id_ = new_id()
    folder = f"{os.path.dirname(copy.folder)}/{copy.at_ms}-{sum(file_sizes(copy, names).values())}-{id_}{MOVED}"
    os.rename(copy.folder, folder)
    _remove_files(copy._replace(folder=folder), manifest, manifest["files"].keys() - names)
    mark_older(copy._replace(folder=folder))
    return id_


def mark_older(copy: Copy) -> None:
    """Note that a later version of each file of a copy was saved; raises OSError."""
    update_about(copy, {"is_older": True, "what": f"{copy.what} (older version)"})


def update_about(copy: Copy, fields: dict[str, Any]) -> None:
    """Change some fields of a copy; raises OSError."""
    path = f"{copy.folder}/about.json"
    write_object(path, (read_object(path) or {}) | fields, durable=False)


def _carry_over(
    earlier: Copy, theirs: Mapping[str, Any], names: Collection[str], folder: str, manifest: dict[str, Any]
) -> None:
    """Link those files of an earlier copy into a new one whose places are free."""
    taken = set(manifest["files"])
    taken_folders = {above for name in taken for above in _folders_above(name)}
    with opened_folder(Path(earlier.folder, "files")) as source, opened_folder(Path(folder, "files")) as target:
        for name in names:
            if name in taken or name in taken_folders or not taken.isdisjoint(_folders_above(name)):
                continue
            with (
                suppress(FileExistsError, FileNotFoundError),  # The disk may ignore the case of names.
                inner_place(source, os.fsencode(name)) as (old_at, last),
                inner_place(target, os.fsencode(name), make=True, mode=0o700) as (new_at, _),
            ):
                os.link(last, last, src_dir_fd=old_at, dst_dir_fd=new_at, follow_symlinks=False)
                manifest["files"][name] = theirs["files"][name]
                manifest["carried"][name] = theirs["carried"].get(name, earlier.at_ms)
                if name in theirs["sizes"]:
                    manifest["sizes"][name] = theirs["sizes"][name]


def _folders_above(name: str) -> list[str]:
    return [name[:at] for at, char in enumerate(name) if char == "/"]


def _share_equal(folder: str, manifest: Mapping[str, Any], others: list[tuple[Copy, dict[str, Any]]]) -> None:
    """Replace each file by a link to an equal one of another copy, or to an earlier one of its own."""
    by_size: dict[tuple[int, int], dict[str, str]] = {}
    for copy, theirs in others:
        for name, size in theirs["sizes"].items():
            by_size.setdefault((size, theirs["files"][name]), {})[f"{copy.folder}/files/{name}"] = name
    for name, size in manifest["sizes"].items():
        if size < SHARED_BYTES_MIN:
            continue
        path, candidates = f"{folder}/files/{name}", by_size.setdefault((size, manifest["files"][name]), {})
        likely = [other for other, other_name in candidates.items() if other_name == name]
        for other in [*dict.fromkeys([*likely, *candidates])][:_COMPARED_MAX]:
            with suppress(OSError):  # Then it is stored twice.
                if filecmp.cmp(path, other, shallow=False):
                    os.link(other, spare := f"{folder}/link", follow_symlinks=False)
                    os.rename(spare, path)
                    os.utime(other.removesuffix(f"/files/{candidates[other]}"))  # So the budget measures it again.
                    break
        if len(candidates) < _COMPARED_MAX:
            candidates[path] = name
    filecmp.clear_cache()


def drop_files(copy: Copy, names: Collection[str], reason: str, now_ms: int) -> None:
    """Take some files out of a copy of any kind, and list them as deleted; an empty copy goes too.

    Raises:
        OSError: The disk failed.
    """
    manifest = read_manifest(copy)
    saved_ms = max(manifest.get("carried", {}).get(name, copy.at_ms) for name in names)
    entry = deleted_part(deleted_entry(copy, reason, now_ms), file_sizes(copy, names))._replace(saved_ms=saved_ms)
    with naming(os.path.dirname(copy.folder), [entry]):
        _remove_files(copy, manifest, set(names))


def file_sizes(copy: Copy, names: Collection[str]) -> dict[str, int]:
    """Measure some files of a copy; raises OSError."""
    sizes = dict.fromkeys(names, 0)
    with opened_folder(Path(copy.folder, "files")) as top:
        for name in names:
            with suppress(FileNotFoundError), inner_place(top, os.fsencode(name)) as (at, last):
                sizes[name] = os.lstat(last, dir_fd=at).st_size
    return sizes


def _remove_files(copy: Copy, manifest: dict[str, Any], names: set[str]) -> None:
    with opened_folder(Path(copy.folder, "files")) as top:
        for name in names:
            with suppress(FileNotFoundError), inner_place(top, os.fsencode(name)) as (at, last):
                os.unlink(last, dir_fd=at)
        for folder in sorted({above for name in names for above in _folders_above(name)}, reverse=True):
            with suppress(OSError), inner_place(top, os.fsencode(folder)) as (at, last):  # It has other files.
                os.rmdir(last, dir_fd=at)
    for name in names:
        for table in ("files", "sizes", "carried", "written", "older"):
            manifest.get(table, {}).pop(name, None)
        manifest.get("marks", {}).pop(os.path.join(copy.path, name), None)
    if not manifest["files"] and not any(name.endswith(".pack") for name in os.listdir(copy.folder)):
        shutil.rmtree(copy.folder)
        return
    replace_file(f"{copy.folder}/manifest.json", dumps(manifest).encode(), durable=False)
    listed = [name for name in copy.files if name not in names] or list(manifest["files"])[:NAMES_MAX]
    count = max(len(listed), copy.files_count - len(names))
    newest_bytes = copy.newest_bytes if manifest.get("older") else 0
    update_about(copy, {"files": listed, "files_count": count, "fingerprint": "", "newest_bytes": newest_bytes})

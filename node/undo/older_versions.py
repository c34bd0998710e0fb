"""Marks the files of a copy of which a later version exists, so that the disk budget takes them first.

They stay in their copy, whose id a person was told. Its manifest lists them under ``older``.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Set
from contextlib import suppress

from node.base.system.disk import replace_file
from node.base.system.fast_json import dumps
from node.undo.output_copies import file_sizes, mark_older, read_manifest, update_about
from node.undo.store import Copy, read_copy

_BLOCK_BYTES = 4_096


def mark_older_files(copy: Copy, names: Set[str]) -> None:
    """Mark those of some files that a copy has. If the disk fails, they keep their rank."""
    manifest = read_manifest(copy)
    newest = manifest.get("files", {}).keys() - manifest.get("older", {}).keys()
    if newest.isdisjoint(names):
        return
    with suppress(OSError):
        if newest <= names:
            mark_older(copy)
            return
        manifest["older"] = manifest.get("older", {}) | dict.fromkeys(newest & names)
        replace_file(f"{copy.folder}/manifest.json", dumps(manifest).encode(), durable=False)
        sizes = file_sizes(copy, newest - names).values()
        update_about(copy, {"newest_bytes": sum(max(size, _BLOCK_BYTES) for size in sizes)})


def rank_runs(newest_first: Iterable[Copy], ranked: Container[str]) -> Iterator[Copy]:
    """Yield copies after marking what a later one of their series has too. The ``ranked`` folders were seen before."""
    later: dict[str, set[str]] = {}
    for copy in newest_first:
        if not copy.series or copy.is_older:
            yield copy
            continue
        names = later.setdefault(copy.series, set())
        if names:
            mark_older_files(copy, names)
        yield read_copy(copy.folder) if names else copy
        if copy.folder not in ranked:
            names.update(read_manifest(copy).get("files", ()))

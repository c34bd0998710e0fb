"""A session's files beside its conversation and tree: which may go along, and which are named. All functions block."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable
from pathlib import Path

from hive.redaction.redact import contains_secret
from node.base.agents.move_files import FILE_BYTES_MAX
from node.base.system.files import read_plain


def may_travel(path: Path) -> bool:
    """Tell whether a plan or to-do is a small regular file without a secret."""
    data = read_plain(path, FILE_BYTES_MAX + 1)
    return data is not None and len(data) <= FILE_BYTES_MAX and not contains_secret(data.decode(errors="replace"))


def written_and_unsent(
    written: Iterable[str], folder: Path, top: Path | None, ignored: Collection[str], own: Iterable[Path]
) -> list[str]:
    """List the existing files that a session wrote outside its tree or in an ignored place, but not in ``own``."""
    found, skipped = set(), [one.resolve() for one in own]
    unsent = {Path(name) for name in ignored}
    for path in ((folder / name).resolve() for name in written if os.path.isfile(folder / name)):
        if top is not None and path.is_relative_to(top):
            inner = path.relative_to(top)
            if not unsent.isdisjoint([inner, *inner.parents]):
                found.add(str(inner))
        elif not any(map(path.is_relative_to, skipped)):
            found.add(str(path))
    return sorted(found)

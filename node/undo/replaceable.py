"""Checks that files can be replaced without harm to a running program or a database."""

from __future__ import annotations

import os
from collections.abc import Collection

from mesh.base.errors import Refused
from node.base.system.file_writers import SEARCH_S, Writer, find_writers
from node.undo.databases import COMPANION_SUFFIXES, INDEX_SUFFIX, is_binary, main_file_of


def writers_of(paths: Collection[str], databases: Collection[str]) -> dict[str, Writer]:
    """Do as ``find_writers`` does; raises Refused if the time is over."""
    try:
        return find_writers(paths, databases)
    except TimeoutError:
        raise Refused(
            f"nothing was changed: {SEARCH_S:g} s were not enough to see which files are in use",
            reason="timeout",
            hint="try again; a network disk that does not answer can cause this",
        ) from None


def check_replaceable(top: str, names: Collection[str]) -> None:
    """Refuse a change of some files in a folder if one is being written, or is only a part of its database."""
    paths = {f"{top}/{name}" for name in names}
    databases = set()
    for main in set(map(main_file_of, paths)):
        companions = [main + suffix for suffix in COMPANION_SUFFIXES if os.path.isfile(main + suffix)]
        if companions and is_binary(main):
            databases.update([main, *companions])
    for path, writer in sorted(writers_of(paths | databases, databases).items()):
        raise Refused(
            f"nothing was changed, because {writer} has {path.removeprefix(f'{top}/')} open for writing",
            reason="in_use",
            hint="stop that program, then repeat this command",
        )
    for path in sorted(databases - paths):
        if os.path.getsize(path) and not path.endswith(INDEX_SUFFIX):
            raise Refused(
                f"nothing was changed, because {path.removeprefix(f'{top}/')} would no longer fit its database",
                reason="in_use",
                hint="open that database once and close it, which makes it one file; then repeat this command",
            )

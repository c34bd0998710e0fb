"""Decides which of the files that are sent beside a tree, such as an ignored lock file, count for its installs."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterable

from node.base.messages.auto_setup import Install
from node.tasks.environment.detect import list_folders, tools_for, upwards
from node.tasks.environment.installers import INSTALLERS

_LANGUAGE_OF_LOCK = {lock: installer.language for installer in INSTALLERS.values() for lock in installer.locks}


def counted_files(in_tree: Collection[str], further: Collection[str], start: str) -> set[str]:
    """Choose the further files that count as if the tree had them.

    A manifest in a folder that is ignored as a whole is build output or data, unless the command starts there. A lock
    file that lacks a manifest, or competes with one of the tree, is likely a leftover of another tool.
    """
    if not further:
        return set()
    tree_folders = list_folders(in_tree)
    own_folders = {posixpath.dirname(path) for path in in_tree} | set(upwards(start))
    near = {path for path in further if posixpath.dirname(path) in own_folders}
    counted = {path for path in near if posixpath.basename(path) not in _LANGUAGE_OF_LOCK}
    without_locks = list_folders([*in_tree, *counted])
    for path in near - counted:
        folder, name = posixpath.split(path)
        language = _LANGUAGE_OF_LOCK[name]
        rivals = [lock for lock, other in _LANGUAGE_OF_LOCK.items() if other == language]
        has_rival = any(lock in tree_folders.get(above, ()) for above in upwards(folder) for lock in rivals)
        if not has_rival and tools_for(without_locks.get(folder, ()), language):
            counted.add(path)
    return counted


def unused_locks(further: Iterable[str], counted: Collection[str], installs: Iterable[Install]) -> list[str]:
    """List the further lock files that no install reads; those of a sibling are for its own installs."""
    used = {posixpath.join(install.folder, lock) for install in installs for lock in INSTALLERS[install.tool].locks}
    locks = [path for path in further if posixpath.basename(path) in _LANGUAGE_OF_LOCK and not path.startswith("../")]
    return sorted(path for path in locks if path not in used or path not in counted)

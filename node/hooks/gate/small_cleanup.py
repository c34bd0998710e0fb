"""Recognises a ``find`` that deletes some files of a small folder. The hook saves those, so nobody has to be asked."""

from __future__ import annotations

import os

from hive.shell.file_arguments import WRITES_TREE
from hive.shell.placeholders import NAME, is_glob
from node.hooks.gate.call import Access, Call

ENTRIES_MAX = 500
BYTES_MAX = 10_000_000
"""Entries and bytes of the folder. They are far below what a copy can hold, because Codex cannot ask if that fails."""
_WIDENING = ("-o", "-or", ",", "!", "-not", "-L", "-follow")


def is_small_cleanup(access: Access, call: Call) -> bool:
    """Check the deletion of a tree for a ``find -type f`` with a filter, in a small folder below the home."""
    find = access.command
    if find is None or find.program != "find" or find.is_guessed or find.arguments.open:
        return False
    # Tests behind the action do not narrow it.
    end = next((at for at, word in enumerate(find.words) if word in ("-delete", "-exec")), 0)
    if " -type f " not in " ".join(find.words[: end + 1]) or any(word in _WIDENING for word in find.words):
        return False
    # Behind ssh or sudo the files are out of the hook's reach, and those that the line moves are not there yet.
    if any(one.wraps and not one.transparent and one.program != "find" for one in call.commands):
        return False
    if any(one.use >= WRITES_TREE and one.command and one.command.program in ("mv", "ln") for one in call.accesses):
        return False
    folder, has_filter, _ = f"{access.real}/".partition(f"/{NAME}/")
    if not has_filter or not folder.startswith(f"{call.home}/") or is_glob(folder) or NAME in folder:
        return False
    return not access.is_unknown and "/.git/" not in f"{folder}/" and _is_small(folder)


def _is_small(top: str) -> bool:
    folders, entries, size = [top], 0, 0
    while folders:
        try:
            with os.scandir(folders.pop()) as listing:
                for entry in listing:
                    entries += 1
                    size += entry.stat(follow_symlinks=False).st_size
                    if entries > ENTRIES_MAX or size > BYTES_MAX or entry.name == ".git":
                        return False
                    if entry.is_dir(follow_symlinks=False):
                        folders.append(entry.path)
        except FileNotFoundError:
            return entries == 0
        except OSError:
            return False
    return True

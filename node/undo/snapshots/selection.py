"""Chooses the uncommitted files that fit into a snapshot, and names the others briefly."""

from __future__ import annotations

from node.undo.build_output import is_named_like_output
from node.undo.loss import IGNORED_BYTES_MAX, IGNORED_FILES_MAX, OUTPUT, TOO_LARGE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Container, Mapping

BYTES_MAX = 50_000_000
"""Size of a snapshot; the rest is left out and named."""
BLOCK_BYTES = 4096
"""Space that even the smallest file takes on a disk, and so in a snapshot."""
_NAMED_MAX = 10
"""Left-out names below one folder; more are named by the folder."""
_OF_THE_CALL, _TRACKED, _WORK, _BULK, _OUTPUT = range(5)


def ignored_root(name: str, ignored: Container[str]) -> str:
    """Return the outermost ignored folder around a name, or the name if it is ignored itself; else nothing."""
    at = 0
    while at := name.find("/", at) + 1:
        if name[:at] in ignored:
            return name[:at]
    return name if name in ignored else ""


def is_output(name: str, ignored: Container[str]) -> bool:
    """Return whether a file or folder is ignored and has a name of build output."""
    root = ignored_root(name, ignored)
    return bool(root) and is_named_like_output(name[root.rstrip("/").rfind("/") + 1 :])


def select(
    files: Mapping[str, tuple[int, int]],
    ignored: Container[str],
    first: Container[str],
    bytes_max: int,
    find_tracked: Callable[[], Container[str]],
) -> dict[str, str]:
    """Return all files in the order of saving, each with the reason to leave it out, or else an empty text.

    Edits of tracked files come first, and then the smallest and newest. A data set or a build must not push out source
    files, however small its files are.

    Args:
        files: Size and time of each.
        ignored: The outermost ignored files and folders.
        first: Files that a call is about to write.
        bytes_max: Size of the snapshot.
        find_tracked: Tells the files that git tracks. It takes time, so it is called only if not all files fit.
    """
    sizes = {name: max(size, BLOCK_BYTES) for name, (size, _) in files.items()}
    all_fit = sum(sizes.values()) <= bytes_max
    tracked = () if all_fit else find_tracked()
    groups: dict[str, list[str]] = {}
    ranks = dict.fromkeys(files, _WORK)
    for name in files:
        if name in first:
            ranks[name] = _OF_THE_CALL
        elif name in tracked:
            ranks[name] = _TRACKED
        elif is_output(name, ignored):
            ranks[name] = _OUTPUT
        elif "/.env" not in name and (root := ignored_root(name, ignored)):
            groups.setdefault(root, []).append(name)
    for names in groups.values():
        if len(names) > IGNORED_FILES_MAX or sum(files[name][0] for name in names) > IGNORED_BYTES_MAX:
            ranks |= dict.fromkeys(names, _BULK)
    found = {}
    for name in sorted(files, key=lambda name: (ranks[name], sizes[name], -files[name][1], name)):
        if sizes[name] <= bytes_max:
            found[name] = ""
            bytes_max -= sizes[name]
        else:
            found[name] = OUTPUT if ranks[name] == _OUTPUT else TOO_LARGE
    return found


def summarised(left_out: Mapping[str, str]) -> dict[str, str]:
    """Replace many names in one folder by the folder, from the deepest up."""
    found = dict(left_out)
    for depth in range(max((name.count("/") for name in found), default=0), 0, -1):
        groups: dict[str, list[str]] = {}
        for name in found:
            if name.count("/") >= depth:
                groups.setdefault("/".join(name.split("/")[:depth]) + "/", []).append(name)
        for folder, names in groups.items():
            if len(names) > _NAMED_MAX:
                found[folder] = min({found.pop(name) for name in names} - {OUTPUT}, default=OUTPUT)
    return found

"""Checks the size and the names of a tree before it is checked out, and refuses trees that would fill the disk or write
to ``.git``.

A pack of one kilobyte can hold a tree of ten thousand million files, because trees may share subtrees. So each distinct
tree is measured once and the totals are added up. Names that git or a file system could take for
``.git`` are refused too, in addition to git's own check.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from mesh.base.errors import PeerFault, Refused

ENTRIES_MAX = 200_000
"""Files and folders that a checked-out tree may have; a larger tree is refused."""
TREE_BYTES_MAX = 4 << 30
"""Total size of the files of a checked-out tree; a larger tree is refused."""
DEPTH_MAX = 64
"""Nested folders of a checked-out tree; a deeper tree is refused."""
PATH_BYTES_MAX = 1_024
"""Longest path in a tree; a tree with a longer one is refused."""
NAME_BYTES_MAX = 255
"""Longest name of a file or folder in a tree; a tree with a longer one is refused."""
CLASHES_SHOWN_MAX = 5
"""Names that differ only by case and are listed when a tree is refused for them."""

_TREE = b"40000"
_LINK = b"120000"
_GITLINK = b"160000"
_FILES = frozenset((b"100644", b"100755", b"100664"))
_INVISIBLE_TO_HFS = dict.fromkeys(
    [*range(0x200C, 0x2010), *range(0x202A, 0x202F), *range(0x206A, 0x2070), 0xFEFF], None
)


class BadTree(PeerFault):
    """A received tree must not be checked out."""

    kind = "bad_tree"


@dataclass(frozen=True, slots=True)
class TreeTotals:
    """Totals of a tree, as it would be checked out.

    Attributes:
        entries: Number of files, links and folders.
        file_bytes: Size of all files together.
        depth: Levels of folders.
        path_bytes: Length of the longest path.
        clashes: Up to five names that differ from another one in the same folder only by case or Unicode composition.
    """

    entries: int
    file_bytes: int
    depth: int
    path_bytes: int
    clashes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class TreeEntry:
    """One entry of a tree object."""

    mode: bytes
    name: bytes
    object_id: bytes

    @property
    def is_tree(self) -> bool:
        """True for a folder."""
        return self.mode == _TREE


def is_commit_id(text: str) -> bool:
    """Check whether a text is a complete object id."""
    return len(text) in (40, 64) and all(c in "0123456789abcdef" for c in text)


def parse_tree_untrusted(data: bytes, *, id_bytes: int) -> list[TreeEntry]:
    """Parse a raw tree object.

    Args:
        data: Any bytes, up to git's own size limit.
        id_bytes: Length of an object id, 20 or 32.

    Returns:
        Its entries, each with a valid name and a known mode.

    Raises:
        BadTree: The data is not a tree, or contains a forbidden name or mode.
    """
    entries = []
    at = 0
    while at < len(data):
        space = data.find(b" ", at, at + 8)
        end = data.find(b"\0", space, space + NAME_BYTES_MAX + 2)
        if space < 0 or end < 0 or end + 1 + id_bytes > len(data):
            raise BadTree("the tree contains an invalid entry, or a name over 255 bytes")
        name = data[space + 1 : end]
        entries.append(TreeEntry(_checked_mode(data[at:space], name), name, data[end + 1 : end + 1 + id_bytes]))
        _check_name(name)
        if len(entries) > ENTRIES_MAX:
            raise BadTree(f"the tree has a folder with over {ENTRIES_MAX} entries")
        at = end + 1 + id_bytes
    return entries


def _checked_mode(mode: bytes, name: bytes) -> bytes:
    if mode == _GITLINK:
        raise BadTree(f"the tree contains a submodule: {name[:80]!r}")
    if mode not in _FILES and mode not in (_TREE, _LINK):
        raise BadTree(f"the tree contains an entry with an unknown mode: {name[:80]!r}")
    return mode


def check_path(path: bytes) -> None:
    """Raise BadTree unless a tree may contain this path."""
    if b"\0" in path or path.count(b"/") > DEPTH_MAX:
        raise BadTree(f"the tree contains a forbidden path: {path[:80]!r}")
    for name in path.split(b"/"):
        _check_name(name)


def _check_name(name: bytes) -> None:
    # A backslash is part of a name here, as in systemd's units, but git treats it as a separator on Windows.
    if name in (b"", b".", b"..") or b"/" in name or any(map(is_git_name, name.split(b"\\"))):
        raise BadTree(f"the tree contains a forbidden name: {name[:80]!r}")


def is_git_name(name: bytes) -> bool:
    """Check whether any file system could take a name for ``.git``, by case, invisible characters, or NTFS's short and
    padded forms.
    """
    if name.isascii() and b"git" not in name.lower():
        return False
    text = name.decode("utf-8", "replace").translate(_INVISIBLE_TO_HFS)
    folded = unicodedata.normalize("NFKC", text).casefold().split(":", 1)[0].rstrip(" .")
    return folded in (".git", "git~1")


def measure(
    root: bytes,
    trees: Mapping[bytes, list[TreeEntry]],
    sizes: Mapping[bytes, int],
    totals: dict[bytes, TreeTotals] | None = None,
) -> TreeTotals:
    """Measure a tree by adding up its distinct parts.

    Args:
        root: Id of the tree.
        trees: All distinct trees below it, and itself.
        sizes: Size in bytes of each distinct file.
        totals: Trees that were measured before, which ``trees`` may leave out; the others are added to it.

    Returns:
        The totals.

    Raises:
        BadTree: A part is missing, or a limit is exceeded.
    """
    totals = {} if totals is None else totals
    path = [] if root in totals else [(root, _subtrees(root, trees))]
    while path:
        tree, rest = path[-1]
        below = next((child for child in rest if child not in totals), None)
        if below is None:
            totals[tree] = _bounded(_sum(trees[tree], totals, sizes))
            path.pop()
        elif len(path) >= DEPTH_MAX:
            raise BadTree(f"the tree is deeper than {DEPTH_MAX} folders")
        else:
            path.append((below, _subtrees(below, trees)))
    return totals[root]


def _subtrees(tree: bytes, trees: Mapping[bytes, list[TreeEntry]]) -> Iterator[bytes]:
    if tree not in trees:
        raise BadTree("the tree is incomplete")
    return iter([entry.object_id for entry in trees[tree] if entry.is_tree])


def _sum(entries: list[TreeEntry], totals: Mapping[bytes, TreeTotals], sizes: Mapping[bytes, int]) -> TreeTotals:
    count = file_bytes = depth = path_bytes = 0
    clashes: list[str] = case_clashes(entry.name for entry in entries)
    for entry in entries:
        count += 1
        name_bytes = len(entry.name)
        if entry.is_tree:
            below = totals[entry.object_id]
            count += below.entries
            file_bytes += below.file_bytes
            depth = max(depth, below.depth)
            name_bytes += 1 + below.path_bytes
            clashes += [f"{entry.name.decode('utf-8', 'replace')}/{clash}" for clash in below.clashes]
        elif entry.object_id not in sizes:
            raise BadTree("the tree is incomplete")
        else:
            file_bytes += sizes[entry.object_id]
        path_bytes = max(path_bytes, name_bytes)
    return TreeTotals(count, file_bytes, depth + 1, path_bytes, tuple(clashes[:CLASHES_SHOWN_MAX]))


def _bounded(totals: TreeTotals) -> TreeTotals:
    if totals.entries > ENTRIES_MAX:
        raise BadTree(f"the tree has {totals.entries} files and folders; the limit is {ENTRIES_MAX}")
    if totals.file_bytes > TREE_BYTES_MAX:
        raise BadTree(f"the files of the tree take {totals.file_bytes} bytes; the limit is {TREE_BYTES_MAX}")
    if totals.depth > DEPTH_MAX:
        raise BadTree(f"the tree is deeper than {DEPTH_MAX} folders")
    if totals.path_bytes > PATH_BYTES_MAX:
        raise BadTree(f"the tree contains a path over {PATH_BYTES_MAX} bytes")
    return totals


def case_clashes(names: Iterable[bytes]) -> list[str]:
    """Find names that would be the same on a case-insensitive disk.

    Args:
        names: Names in one folder, or whole paths.

    Returns:
        The later name of each pair, in order, as text.
    """
    # All names are converted at once, since a large tree has many.
    texts = b"\0".join(names).decode("utf-8", "replace")
    keys = unicodedata.normalize("NFC", texts).casefold().split("\0")
    if len(set(keys)) == len(keys):
        return []
    seen: set[str] = set()
    found = []
    for text, key in zip(texts.split("\0"), keys, strict=True):
        if key in seen:
            found.append(text)
        seen.add(key)
    return found


def refuse_clashes(totals: TreeTotals, *, case_sensitive: bool) -> None:
    """Refuse a tree that this machine's disk cannot store, because names differ only by case.

    Raises:
        Refused: There are such names, and the disk ignores case.
    """
    if totals.clashes and not case_sensitive:
        raise Refused(
            "the disk of the receiving machine ignores case, and the tree has names that differ only by case: "
            f"{', '.join(totals.clashes)}",
            reason="case",
            hint="run the task on a machine with a case-sensitive disk, or rename the files",
        )

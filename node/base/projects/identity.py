"""Identity of a repository: a few short hashes, of which its clones and work trees have at least one in common.

An identity is a text of marks with spaces between them. A mark is a letter and a hash: ``p`` for the place of the git
folder, ``o`` for the address of ``origin``, ``r`` for the root commits. It is empty for a folder without a repository.
One without ``origin`` also has ``t`` for its first files and ``m`` for the machine, which prove nothing; see
:func:`differs`.
"""

from __future__ import annotations

import os
import time

from node.base.projects.work_tree import WorkTree, resolved
from node.base.repository_marks import differs as differs
from node.base.repository_marks import is_same_or_copy as is_same_or_copy
from node.base.storage.checksummed import digest

ROOTS_S = 2.0
"""Seconds for git to find the root commits; after them the repository is known by its place and origin alone."""
KEPT_S = 600.0
"""Seconds until the root commits of a repository with new commits are read again."""
RETRY_S = 60.0
"""The same after git has failed."""
KEPT_MAX = 1_024
"""Repositories whose root commits a process remembers; with more, it forgets all."""
_HASH_CHARS = 12

_roots: dict[str, tuple[str, str, float]] = {}
"""By the mark of a place: the marks of its root commits, the version of HEAD, and the time until which they are kept.
"""


def is_same(one: str, other: str) -> bool:
    """Return whether two identities are known to be of one repository; a permission needs this."""
    return any(mark[0] in "por" for mark in set(one.split()) & set(other.split()))


def joined(*identities: str) -> str:
    """Join the marks of a repository's clones."""
    return " ".join(dict.fromkeys(" ".join(identities).split()))


def valid_marks(text: str) -> str:
    """Select the marks in a text from another machine, or from a person."""
    words = (word for word in text.split() if len(word) == 1 + _HASH_CHARS)
    return " ".join(word for word in words if word[0] in "portm" and not word[1:].strip("0123456789abcdef"))


def portable(identity: str) -> str:
    """Return the marks by which another machine knows a repository: one of the origin, one of the root commits."""
    return " ".join(sorted({mark[0]: mark for mark in identity.split() if mark[0] in "or"}.values()))


def short_id(identity: str) -> str:
    """Return the mark by which a person names a repository that has no folder on this machine."""
    return next((mark for kind in "orp" for mark in identity.split() if mark[0] == kind), "")


def origin_of(identity: str) -> str:
    """Return the mark of the address of ``origin``; empty if there is none."""
    return next((mark for mark in identity.split() if mark[0] == "o"), "")


def identity_of_roots(repository_id: bytes | None) -> str:
    """Convert the hash of the root commits that a task carries."""
    return "r" + repository_id.hex()[:_HASH_CHARS] if repository_id else ""


def quick_identity(tree: WorkTree) -> str:
    """Return the marks that need no git process; that of the place is first."""
    if not tree.git_dir:
        return ""
    url = tree.origin()
    if url.startswith(("/", ".", "file://")):
        source = resolved(os.path.join(os.path.dirname(tree.common_dir), url.removeprefix("file://")))
        cloned = WorkTree(source)
        return f"{_place(tree.common_dir)} {_place(cloned.common_dir if cloned.git_dir else source)}"
    return _place(tree.common_dir) + (f" {_mark('o', _address(url))}" if url else "")


def identify(tree: WorkTree, timeout_s: float = ROOTS_S) -> str:
    """Return all marks of a work tree's repository; blocks while git runs, which it does once in a while for each."""
    quick = quick_identity(tree)
    head = tree.head_version() if quick else ""
    if not head or os.path.lexists(f"{tree.common_dir}/shallow"):
        return quick
    place, now_s = quick.partition(" ")[0], time.monotonic()
    roots, known_head, until_s = _roots.get(place, ("", "", now_s))
    if now_s >= until_s and not (roots and head == known_head):
        from node.base.projects.committed_files import root_commits  # slow to import

        if len(_roots) >= KEPT_MAX:
            _roots.clear()
        try:
            found = root_commits(tree, timeout_s)
            roots = _mark("r", b"\n".join(sorted(found))) + " " + _mark("t", b"\n".join(sorted(found.values())))
            _roots[place] = roots, head, now_s + KEPT_S
        except TimeoutError:
            if timeout_s >= ROOTS_S:
                _roots[place] = roots, head, now_s + RETRY_S
        except OSError:  # There is no commit yet, or no git.
            return quick
    if roots and quick == place:
        return f"{place} {roots} {_mark('m', os.uname().nodename + os.path.expanduser('~'))}"
    return f"{quick} {roots.partition(' ')[0]}".strip()


def _mark(kind: str, content: str | bytes) -> str:
    return kind + digest(content)[:_HASH_CHARS]


def _place(git_dir: str) -> str:
    """Hash a git folder with the age of a file that git writes only once, so that a new repository in its place gets
    another mark.
    """
    try:
        made_ns = os.stat(f"{git_dir}/description").st_mtime_ns
    except (OSError, ValueError):
        made_ns = 0
    return _mark("p", f"{git_dir} {made_ns}")


def _address(url: str) -> str:
    """Reduce the spellings of a remote's address to host and path."""
    _, has_scheme, rest = url.rpartition("://")
    host, _, path = rest.partition("/" if has_scheme else ":")
    return f"{host.rpartition('@')[2].partition(':')[0]}/{path.strip('/').removesuffix('.git')}".lower()

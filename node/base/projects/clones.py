"""The file ``gate/clones.json``: the project names under which the user's machines have each repository.

A restriction holds under all names of a repository. Hooks write the file too, so that they start git only once for a
work tree, also with the node down.
"""

from __future__ import annotations

import os

from hive.shell.placeholders import fits
from node.base.config.project_names import names_of
from node.base.projects.identity import (
    identify,
    is_same,
    is_same_or_copy,
    joined,
    origin_of,
    quick_identity,
    valid_marks,
)
from node.base.storage.checksummed import read_object, write_object
from node.base.system.disk import Descriptor, lock_folder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from node.base.projects.work_tree import WorkTree

FILE_NAME = "clones.json"
CLONES_MAX = 2000
"""Pairs of repository and project name that a machine remembers; the oldest are forgotten."""

_read: dict[str, tuple[object, Clones]] = {}
"""By the gate's folder: the state of its file, and the content."""


class Clones:
    """Pairs of an identity and a project name, the oldest first. Version 0.3.0 stored only the mark of the origin."""

    def __init__(self, pairs: Iterable[Iterable[str]] = ()) -> None:
        self.pairs = [(identity, name) for identity, name in pairs]
        self._identities: dict[str, list[str]] = {}
        self._names: dict[str, list[str]] = {}
        self._usual: dict[str, str] | None = None
        for identity, name in self.pairs:
            for one in names_of(name):
                self._identities.setdefault(one, []).append(identity)
            for mark in identity.split():
                self._names.setdefault(mark, []).append(name)

    def has(self, identity: str, name: str) -> bool:
        """Return whether a pair says nothing new."""
        return any(set(identity.split()) <= set(one.split()) for one in self._identities.get(name, ()))

    def repositories(self, name: str, more: Iterable[str] = ()) -> list[str]:
        """List the different repositories with a name, each with the marks of all its clones."""
        found: list[str] = []
        for identity in filter(None, (*self._identities.get(name, ()), *more)):
            same = [one for one in found if is_same_or_copy(one, identity)]
            found = [*(one for one in found if one not in same), joined(*same, identity)]
        return found

    def restricted_as(self, project: str, identity: str = "") -> tuple[str, ...]:
        """List the names whose restrictions hold for a repository; without one, for any that has the name."""
        own = [one for one in self._identities.get(project, ()) if not identity or is_same(one, identity)]
        marks = [mark for mark in joined(identity, *own).split() if mark[0] in "por"]
        names = (project, *(name for mark in marks for name in self._names.get(mark, ())))
        return tuple(dict.fromkeys(one for name in names for one in names_of(name)))

    def listed_together(self, project: str) -> tuple[str, ...]:
        """List the names of a project's clones, which lists show as one; the name that was known first is first.

        A name that two repositories have stands alone. Where a first commit is found under several origins, as with
        forks and templates, only the clones of one origin belong together.
        """
        if len(self.repositories(project)) != 1:
            return (project,)
        (identity,) = self.repositories(project)
        related = {name: self.repositories(name) for other, name in self.pairs if is_same(other, identity)}
        origins = {name: origin_of(known[0]) for name, known in related.items() if len(known) == 1}
        if len(set(origins.values()) - {""}) > 1:
            origins = {name: origin for name, origin in origins.items() if origin and origin == origin_of(identity)}
        return tuple(origins) if project in origins else (project,)

    def usual_names(self) -> dict[str, str]:
        """Map each project name that lists show under the name of another clone to that name."""
        if self._usual is None:
            related = {name for names in self._names.values() if len(set(names)) > 1 for name in names}
            shown = {name: self.listed_together(name)[0] for name in sorted(related)}
            self._usual = {name: usual for name, usual in shown.items() if name != usual}
        return self._usual

    def names_by_origin(self, project: str, identity: str) -> tuple[str, ...]:
        """List the names of the clones with the same origin, which share their lessons.

        A common first commit is not enough for that, since the clones of a template have one.
        """
        known = (one for one in self._identities.get(project, ()) if is_same(one, identity))
        return tuple(dict.fromkeys(self._names.get(origin_of(joined(identity, *known)), ())))


def read_clones(gate_dir: str) -> Clones:
    """Read the file if it has changed; a missing or damaged one is empty."""
    path = f"{gate_dir}/{FILE_NAME}"
    try:
        found = os.stat(path)
    except OSError:
        return Clones()
    state = (found.st_ino, found.st_mtime_ns, found.st_size)
    if gate_dir not in _read or _read[gate_dir][0] != state:
        _read[gate_dir] = state, Clones((read_object(path) or {}).get("clones", ()))
    return _read[gate_dir][1]


def note_clones(gate_dir: str, pairs: Iterable[tuple[str, str]]) -> bool:
    """Add pairs of identity and name, unless one half is empty; returns False if the file cannot be written."""
    known = read_clones(gate_dir)
    checked = ((valid_marks(identity), name) for identity, name in dict.fromkeys(pairs))
    new = [pair for pair in checked if all(pair) and not known.has(*pair)]
    if not new:
        return True
    try:
        with Descriptor(lock_folder(gate_dir, 0.5)):
            stored = list(dict.fromkeys([*read_clones(gate_dir).pairs, *new]))[-CLONES_MAX:]
            write_object(f"{gate_dir}/{FILE_NAME}", {"clones": [list(pair) for pair in stored]}, durable=False)
    except OSError:
        return False
    return True


def noted_identity(gate_dir: str, tree: WorkTree) -> str:
    """Return the identity of a work tree's repository, and remember it; empty for a plain folder."""
    if not (quick := quick_identity(tree)):
        return ""
    # The search for root commits can take all of its time, so a tree with an origin gets only one.
    start = quick if origin_of(quick) else f"{quick} r"
    pairs = reversed(read_clones(gate_dir).pairs)
    identity = next((one for one, _ in pairs if one.startswith(start)), "") or identify(tree)
    note_clones(gate_dir, [(identity, tree.project() or "")])
    return identity


def restricted_names(gate_dir: str, tree: WorkTree) -> tuple[str, ...]:
    """List the names whose restrictions hold in a work tree, and remember its repository."""
    project = tree.project() or ""
    if identity := noted_identity(gate_dir, tree):
        return read_clones(gate_dir).restricted_as(project, identity)
    return names_of(project) if project else ()


def is_restricted_as(gate_dir: str, pattern: str, tree: WorkTree) -> bool:
    """Return whether a line's project names a work tree's repository; git runs only if it names any."""
    if not any(fits(pattern, one) for _, name in read_clones(gate_dir).pairs for one in names_of(name)):
        return False
    return any(fits(pattern, name) for name in restricted_names(gate_dir, tree))


def restricted_by_name(gate_dir: str, project: str) -> tuple[str, ...]:
    """List the names of all repositories that have a name, for counts and holds that know no more than that."""
    return read_clones(gate_dir).restricted_as(project)

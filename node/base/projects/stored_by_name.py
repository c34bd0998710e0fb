"""Finds the repository of what is stored under a bare project name: carried files, and lessons without an identity.

They go to the only repository of that name that any of the user's machines is known to have, and stay with it. Among
several, a person chooses.
"""

from __future__ import annotations

from node.base.projects.clones import read_clones
from node.base.projects.identity import is_same_or_copy, short_id
from node.base.projects.owners import Name, change_names, read_names

CARRY = "carry"
"""Subject of the files of ``tasks.carry`` under a name."""
LESSONS = "lessons"
"""Subject of the lessons under a name that state no repository."""


def candidates(gate_dir: str, name: str, known: Name, identity: str = "") -> dict[str, str]:
    """Return the identity of each repository with a name, by its folder here or else by its short id."""
    found = {}
    for one in read_clones(gate_dir).repositories(name, (*known.seen.values(), identity)):
        folders = (folder for folder, seen in known.seen.items() if is_same_or_copy(seen, one))
        found[next(folders, short_id(one))] = one
    return found


def owner_of(gate_dir: str, name: str, subject: str, identity: str = "") -> str | None:
    """Return a subject's repository, after giving it to the only candidate; blocks.

    Returns:
        Empty while no repository has the name. None if a person must choose, or the file is damaged.
    """
    names = read_names(gate_dir)
    if names is None:
        return None
    known = names.get(name, Name({}))
    found = candidates(gate_dir, name, known, identity)

    def guess(stored: dict[str, Name]) -> None:
        one = stored.setdefault(name, Name({}))
        if subject not in one.owners:
            one.owners[subject] = found
            one.guessed.add(subject)

    if subject not in known.owners:
        if len(found) != 1:
            return None if found else ""
        try:
            names = change_names(gate_dir, guess)
        except OSError:
            guess(names)
    (owner,) = names[name].owners[subject].values()
    # A repository gains marks with its first commit or remote.
    return next((one for one in found.values() if is_same_or_copy(one, owner)), owner)


def is_stored_for(gate_dir: str, name: str, subject: str, identity: str) -> bool:
    """Return whether a repository gets a subject; a folder without one gets only what no repository has. Blocks."""
    owner = owner_of(gate_dir, name, subject, identity)
    return owner is not None and (not owner or is_same_or_copy(owner, identity))


class LessonsOfRepository:
    """Selects the lessons of one repository, or of a folder without one. Its methods block.

    Attributes:
        names: The project's names in all its clones.
    """

    def __init__(self, gate_dir: str, project: str, identity: str) -> None:
        self._gate_dir, self._identity = gate_dir, identity
        self._by_name: dict[str, bool] = {}
        self.names = (project, *read_clones(gate_dir).names_by_origin(project, identity))

    def includes(self, name: str, stated: list[str]) -> bool:
        """Judge a lesson by the name of its project, if it has one, and the repositories that it states."""
        if not name:
            return True
        if name not in self.names:
            return False
        if stated:
            return any(is_same_or_copy(one, self._identity) for one in stated)
        if name not in self._by_name:
            self._by_name[name] = is_stored_for(self._gate_dir, name, LESSONS, self._identity)
        return self._by_name[name]

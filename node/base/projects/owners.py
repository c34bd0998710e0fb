"""The file ``gate/projects.json``: for each project name, the repositories that have it here, and which of them each
permission is for.

A subject is one permission under a name: an ``allow`` line, a share, the index with its grants. Hooks write the file
too, so that verdicts are the same with the node down.
"""

from __future__ import annotations

import os

from node.base.config.project_names import NAMELESS, names_of
from node.base.projects.identity import differs, identify, is_same, joined, quick_identity
from node.base.projects.work_tree import TreeFinder, WorkTree, resolved
from node.base.storage.checksummed import digest, read_object, write_object
from node.base.system.disk import Descriptor, lock_folder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping
    from typing import Any

FILE_NAME = "projects.json"
INDEX = "index"
"""Subject of a name's index, and so of its grants; it outlasts the index."""
LEARNED = "learned"
"""Subject of the starter lines and accepted lessons under a name."""
SEEN_MAX = 32
"""Folders that are remembered for one name, and repositories for one subject; for a further one the oldest is
forgotten.
"""


class Name:
    """The record of one project name.

    Attributes:
        seen: Identity by the folder of each repository that has the name, or had it in version 0.2.0.
        owners: By subject, the same for the repositories that it is for.
        guessed: Subjects that went to the only repository known at the time, without a person's word.
    """

    def __init__(self, fields: Mapping[str, Any]) -> None:
        self.seen: dict[str, str] = dict(fields.get("seen", {}))
        self.owners: dict[str, dict[str, str]] = dict(fields.get("owners", {}))
        self.guessed: set[str] = set(fields.get("guessed", ()))

    def fields(self) -> dict[str, Any]:
        """Return the stored form."""
        return {"seen": self.seen, "owners": self.owners, "guessed": sorted(self.guessed)}

    def see(self, folder: str, identity: str) -> None:
        """Remember a repository."""
        self.seen = dict(list({**self.seen, folder: identity}.items())[-SEEN_MAX:])

    def repositories(self) -> dict[str, str]:
        """Return the seen ones without their further clones."""
        found: dict[str, str] = {}
        for folder, identity in self.seen.items():
            first = next((one for one in found if is_same(found[one], identity)), folder)
            found[first] = joined(found.get(first, ""), identity)
        return found

    def is_for(self, subject: str, identity: str) -> bool:
        """Return whether a subject belongs to a repository."""
        return any(is_same(owner, identity) for owner in self.owners.get(subject, {}).values())

    def assign(self, subject: str, folder: str, identity: str, *, also: bool = False) -> None:
        """Give a subject to a repository on a person's word; ``also`` leaves it with those that got it in
        the same way.
        """
        kept = self.owners.get(subject, {}) if also and subject not in self.guessed else {}
        self.owners[subject] = dict(list({**kept, folder: identity}.items())[-SEEN_MAX:])
        self.guessed.discard(subject)

    def guess(self, subject: str) -> None:
        """Give a subject that has no repository to the only one that is known."""
        if subject not in self.owners and len(only := self.repositories()) == 1:
            self.owners[subject] = {folder: self.seen[folder] for folder in only}
            self.guessed.add(subject)

    def is_open(self, subject: str) -> bool:
        """Return whether a person must say which repository a subject is for."""
        others = [identity for identity in self.repositories().values() if not self.is_for(subject, identity)]
        is_replaced = any(
            folder in self.seen and not is_same(self.seen[folder], owner)
            for folder, owner in self.owners.get(subject, {}).items()
        )
        return bool(others) and (subject not in self.owners or subject in self.guessed or is_replaced)


def subject_of(rule: Mapping[str, Any]) -> str:
    """Name the subject of a compiled ``allow`` line; neither its place, nor its spelling, nor ``say`` matters."""
    if not rule["id"].startswith("rule "):
        return LEARNED
    return "allow " + digest(ascii(sorted(pair for pair in rule.items() if pair[0] not in ("id", "text", "say"))))[:16]


def folder_of(tree: WorkTree) -> str:
    """Return the folder by which people know a repository: its main work tree."""
    return tree.common_dir.removesuffix("/.git") if tree.linked and tree.common_dir.endswith("/.git") else tree.top


def named_tree(folder: str | None, project: str) -> WorkTree | None:
    """Return the work tree around a command's folder, if it has or had this project name."""
    tree = TreeFinder().nearest(resolved(folder)) if folder else None
    return tree if tree and tree.git_dir and project in names_of(tree.project() or "/") else None


def may_guess(name: str, project: str | None) -> bool:
    """Return whether a repository may get the subjects of a name unasked; too many folders had the former name
    ``project``.
    """
    return name == project or name != NAMELESS


def read_names(gate_dir: str) -> dict[str, Name] | None:
    """Read the file: empty if it does not exist, None if it is damaged."""
    path = f"{gate_dir}/{FILE_NAME}"
    stored = read_object(path)
    if stored is None:
        return None if os.path.lexists(path) else {}
    return {name: Name(fields) for name, fields in stored["names"].items()}


def change_names(gate_dir: str, change: Callable[[dict[str, Name]], object], *, anew: bool = False) -> dict[str, Name]:
    """Change the file under its lock, and return the new content; ``anew`` replaces a damaged one.

    Raises:
        OSError: It is damaged or cannot be written.
    """
    os.makedirs(gate_dir, 0o700, exist_ok=True)
    with Descriptor(lock_folder(gate_dir, 5.0 if anew else 0.5)):
        names = read_names(gate_dir)
        if names is None and not anew:
            raise OSError("it is damaged")
        before = None if names is None else ascii({name: one.fields() for name, one in names.items()})
        change(names := names or {})
        if ascii(after := {name: one.fields() for name, one in names.items()}) != before:
            write_object(f"{gate_dir}/{FILE_NAME}", {"names": after})
        return names


def assign(
    gate_dir: str, name: str, subjects: Iterable[str], folder: str, identity: str, *, also: bool = False
) -> None:
    """Give subjects to a repository on a person's word; raises OSError."""

    def change(names: dict[str, Name]) -> None:
        known = names.setdefault(name, Name({}))
        known.see(folder, identity)
        for subject in subjects:
            known.assign(subject, folder, identity, also=also)

    change_names(gate_dir, change, anew=True)


def is_for_another(names: Mapping[str, Name] | None, rule: Mapping[str, Any], identity: str) -> bool:
    """Return whether a compiled ``allow`` line is not for a task's repository, or may not be; ``names`` is None if the
    file is damaged.
    """
    if rule["action"] not in ("allow", "waive") or "*" in rule.get("project", "*"):
        return False
    if names is None:
        return True
    known = names.get(rule["project"], Name({}))
    owners = known.owners.get(subject_of(rule))
    return all(differs(one, identity) for one in owners.values()) if owners else len(known.repositories()) > 1


def holds_in(gate_dir: str, name: str, subject: str, tree: WorkTree) -> bool:
    """Return whether a permission under a name holds in a work tree that has this name.

    One that has no repository yet goes to this one, unless another is known. A folder without a repository gets only
    those that no repository has.
    """
    names = read_names(gate_dir)
    if names is None:
        return False
    known, folder, quick = names.get(name) or Name({}), folder_of(tree), quick_identity(tree)
    if not quick:
        return name == tree.project() and subject not in known.owners
    if known.is_for(subject, quick):
        return True
    seen = known.seen.get(folder, "")
    identity = seen if seen.startswith(f"{quick} r") else identify(tree)

    def note(names: dict[str, Name]) -> Name:
        known = names.setdefault(name, Name({}))
        known.see(folder, identity)
        if may_guess(name, tree.project()):
            known.guess(subject)
        return known

    if identity != seen or subject not in known.owners:
        try:
            known = change_names(gate_dir, note)[name]
        except OSError:
            known = note(names)
    return known.is_for(subject, identity)

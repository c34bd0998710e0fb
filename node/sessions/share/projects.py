"""Keeps each ``allow`` line and share with one repository, asks in ``status`` where that is not known, and handles
``rule assign``.
"""

from __future__ import annotations

import logging
import os
import shlex
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import trio

from hive.sharing.selection import Coverage
from mesh.base.errors import MeshError, OurFault, Usage
from mesh.base.names import typed_project
from mesh.base.throttle import throttle
from mesh.records.kinds import SESSION
from mesh.replica.replica import Replica
from node.base.config.gate_rules import LINES_MAX, parse_rule_untrusted
from node.base.config.live import LiveSettings
from node.base.config.project_names import names_of
from node.base.home.paths import Home
from node.base.operations.call import Call
from node.base.projects import owners, stored_by_name
from node.base.projects.clones import note_clones, read_clones
from node.base.projects.identity import identify, is_same
from node.base.projects.owners import (
    FILE_NAME,
    INDEX,
    LEARNED,
    Name,
    change_names,
    folder_of,
    may_guess,
    named_tree,
    read_names,
    subject_of,
)
from node.base.projects.work_tree import TreeFinder, WorkTree, resolved
from node.base.wakeup import Wakeup
from node.hooks.gate.repository import remembered_folders
from node.sessions.share.index_source import index_source
from node.sessions.share.levels import LEVELS
from node.sessions.share.stored_questions import TITLES, assign_stored, stored_questions
from node.sessions.share.table import LESSONS, Share, ShareTable
from node.sessions.status.summary import SessionBody
from node.sessions.watcher import Watcher

PAUSE_S = 1.0
"""Least time between two looks at the repositories."""
NOTING_PAUSE_S = 5.0
"""Least time between two looks at the sessions of other machines."""
LOOK_S = 60.0
"""Longest time between two of them."""
CHOICES_MAX = 3
"""Repositories of one name that ``status`` asks about."""

_log = logging.getLogger(__name__)


class Projects:
    """The repositories behind the project names that have permissions on this machine.

    Attributes:
        has_unstated_lessons: Returns whether this machine has lessons of a project that state no repository.
    """

    def __init__(self, home: Home, live: LiveSettings, watcher: Watcher, table: ShareTable) -> None:
        self.home, self._live, self._watcher, self._table = home, live, watcher, table
        self._names = read_names(home.gate_dir) or {}
        self._lines: tuple[Sequence[str], list[tuple[str, str]]] = ((), [])
        self._looking = trio.Lock()
        self._due = Wakeup()
        live.on_reload(self._due.set)
        self.has_unstated_lessons: Callable[[str], bool] = lambda name: False
        self._with_lessons: frozenset[str] = frozenset()

    def set_unstated_lessons(self, names: frozenset[str]) -> None:
        """Take the projects with accepted lessons that state no repository."""
        if names != self._with_lessons:
            self._with_lessons = names
            self._due.set()

    def _stored(self) -> list[tuple[str, str]]:
        """List name and subject of what is stored under a bare name."""
        carry = Path(self.home.config_dir, "carry").glob("*/") if self._live.current.tasks_carry else ()
        return [
            *sorted((folder.name, stored_by_name.CARRY) for folder in carry),
            *((name, stored_by_name.LESSONS) for name in sorted(self._with_lessons)),
        ]

    async def run_noting(self, replica: Replica, sessions: Callable[[], Iterable[SessionBody]]) -> None:
        """Note the repositories of the sessions on all of the user's machines, until cancelled."""
        async with replica.changes({SESSION}) as changes:
            while True:
                clones = read_clones(self.home.gate_dir)
                seen = {(one.repository, one.project) for one in sessions() if one.repository and not one.task}
                if new := sorted(pair for pair in seen if not clones.has(*pair)):
                    await trio.to_thread.run_sync(note_clones, self.home.gate_dir, new)
                    self._due.set()
                await throttle(NOTING_PAUSE_S)
                await changes.receive()

    def _subjects(self) -> dict[str, set[str]]:
        """List the ``allow`` lines and the shares whose repository this machine chooses, by their project names."""
        if (lines := self._live.current.rules) != self._lines[0]:
            rules = [parse_rule_untrusted(line).compiled("rule ") for line in lines if "project=" in line.lower()]
            self._lines = (
                lines,
                [
                    (one["project"], subject_of(one))
                    for one in rules
                    if one["action"] in ("allow", "waive") and "*" not in one.get("project", "*")
                ],
            )
        found: dict[str, set[str]] = {_name_of(share): set() for share in self._shares()}
        found |= {name: set() for name, _ in self._stored()}
        shares = [
            (_name_of(one), _subject_of(one))
            for one in self._shares()
            if not one.repository or self._table.is_made_here(one)
        ]
        for name, subject in (*self._lines[1], *shares):
            found.setdefault(name, set()).add(subject)
        return found

    def _shares(self) -> list[Share]:
        return [share for share in self._table.shares((*LEVELS, LESSONS)) if _name_of(share)]

    async def run(self) -> None:
        """Look again whenever sessions, rules or shares have changed, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._due.follow, self._watcher.changes())
            nursery.start_soon(self._due.follow, self._table.changes())
            known: object = None
            while True:
                repositories = set(self._watcher.repositories().items()), read_clones(self.home.gate_dir).pairs
                if (state := (self._subjects(), self._with_lessons, repositories)) != known:
                    known = state
                    await self.look()
                await throttle(PAUSE_S)
                known = known if await self._due.wait(LOOK_S) else None

    async def look(self) -> None:
        """Note the repositories of each name, give new subjects to the only one, and let other machines know that of
        each share.
        """
        async with self._looking:
            subjects, bound = (
                self._subjects(),
                {_subject_of(one): one.repository for one in self._shares() if one.repository},
            )
            if not subjects:
                return
            try:
                look = partial(_look, self.home, subjects, bound, list(self._watcher.repositories()))
                self._names = await trio.to_thread.run_sync(look, abandon_on_cancel=True)
                for stored in self._stored():  # Before a namesake can appear.
                    await trio.to_thread.run_sync(stored_by_name.owner_of, self.home.gate_dir, *stored)
                await self._table.set_repositories(
                    {share.key: found for share in self._shares() if (found := self._owner_of(share))}
                )
            except (OSError, MeshError) as error:
                _log.warning("the repositories of projects were not stored: %s", error)

    def _owner_of(self, share: Share) -> str:
        """Return the identity of a share's repository as it is now; it gains marks with its first commit or remote."""
        known = self._names.get(_name_of(share), Name({}))
        folder, owner = next(iter(known.owners.get(_subject_of(share), {}).items()), ("", ""))
        return known.seen[folder] if is_same(owner, known.seen.get(folder, "")) else owner

    def covers(self, share: Share, project: str, identity: str) -> bool:
        """Return whether a share is for a repository, or a folder without one, that has this name here."""
        name = _name_of(share)
        if name not in names_of(project):
            return False
        if owner := share.repository or self._owner_of(share):
            return is_same(owner, identity)
        others = self._names.get(name, Name({})).repositories().values()
        return may_guess(name, project) and all(is_same(one, identity) for one in others)

    def shared(self, shares: Sequence[Share], bodies: Iterable[SessionBody]) -> list[SessionBody]:
        """Select the sessions that one person's shares cover, each under the name of its share."""
        found = (
            (body, next((one for one in shares if self.covers(one, body.project, body.repository)), None))
            for body in bodies
        )
        return [replace(body, project=share.project) for body, share in found if share]

    async def shares_index(self, shares: Sequence[Share], project: str) -> bool:
        """Return whether one person's shares cover the index with this name, if there is one; one that a person gave
        the name is covered, and one that this machine hosts is not.
        """
        source = await trio.to_thread.run_sync(index_source, self.home, project, abandon_on_cancel=True)
        if source and source.folder == os.devnull:
            return False
        if source is None or not await trio.to_thread.run_sync(source.is_called, project, abandon_on_cancel=True):
            return True
        return any(self.covers(share, project, source.identity) for share in shares if share.project == project)

    async def repository_at(self, folder: str | None, project: str) -> str:
        """Return the identity of the repository around a command's folder, if it has this name; else empty."""
        return await trio.to_thread.run_sync(lambda: identify(tree) if (tree := named_tree(folder, project)) else "")

    def warnings(self, only: str = "") -> list[str]:
        """Ask for the repository of each name with open subjects, or of one name; name lessons that are withheld."""
        names, subjects = read_names(self.home.gate_dir), self._subjects()
        if names is None:
            return [
                f"{self.home.gate_dir}/{FILE_NAME} is damaged, so allow lines with project= do not hold. "
                "In each of their repositories, run: hivemesh rule assign"
            ]
        found = [
            one
            for name, known in names.items()
            if only in ("", name)
            for one in _questions(name, known, _open(known, subjects.get(name, ())))
        ]
        stored = self._stored()
        for share in self._shares():
            if (share.has_lessons or share.see == LESSONS) and self.has_unstated_lessons(_name_of(share)):
                stored.append((_name_of(share), stored_by_name.LESSONS))
        for name, subject in dict.fromkeys(stored):
            if only in ("", name):
                found += stored_questions(self.home.gate_dir, name, subject, names.get(name, Name({})))
        return found

    async def assign(self, call: Call) -> object:
        """Give the ``allow`` lines and shares of a name whose repository is not certain to the one around a folder."""
        folder, typed = call.text("folder", bytes_max=4096), call.optional_text("project")
        tree = await trio.to_thread.run_sync(TreeFinder().nearest, resolved(folder))
        own = names_of(tree.project() or "")
        name = own[0] if typed is None else typed_project(typed)
        if stored := [subject for subject in TITLES if call.flag(subject)]:
            for subject in stored:
                label = await trio.to_thread.run_sync(assign_stored, self.home.gate_dir, name, subject, folder)
            await self.look()
            return {"project": name, "repository": label, "lines": 0, "shares": 0, **dict.fromkeys(stored, True)}
        await self.look()
        known = (read_names(self.home.gate_dir) or {}).get(name, Name({}))
        place, identity = folder_of(tree), await trio.to_thread.run_sync(identify, tree)
        if folder in known.seen:  # Also one that is bare, or only indexed under this name.
            place, identity = folder, known.seen[folder]
        elif not identity or not os.path.isdir(folder):  # noqa: ASYNC240 - the folder was just read
            raise Usage(
                f"{folder} is not in a git repository", hint="give the repository's folder: hivemesh rule assign FOLDER"
            )
        elif name not in own:
            raise Usage(
                f"the project of {tree.top} is {own[0]}, not {name}",
                hint=f"hivemesh rule assign {shlex.quote(tree.top)}",
            )
        listed = self._subjects().get(name, set())
        moved = sorted(
            {*_open(known, listed), *(one for one in listed if one not in known.owners or one in known.guessed)}
        )
        try:
            await trio.to_thread.run_sync(owners.assign, self.home.gate_dir, name, moved, place, identity)
        except OSError as error:
            raise OurFault(f"cannot write {self.home.gate_dir}/{FILE_NAME}: {error.strerror or error}") from None
        await self.look()
        shares = sum(one.startswith("share ") for one in moved)
        return {"project": name, "repository": place, "lines": len(moved) - shares, "shares": shares}


def lessons_of_share(gate_dir: str, share: Share) -> Coverage | None:
    """Return the repository whose lessons a project's share includes; None for another kind of share.

    Lessons that state no repository leave only if no other has the name, or on a person's word.
    """
    if not (name := _name_of(share)) or share.lesson:
        return None
    if (names := read_names(gate_dir)) is None:
        return Coverage(share.repository, False)
    known = names.get(name, Name({}))
    owner = share.repository or next(iter(known.owners.get(_subject_of(share), {}).values()), "")
    found = list(stored_by_name.candidates(gate_dir, name, known, owner).values())
    if len(found) <= 1:
        return Coverage(owner or "".join(found), True)
    is_chosen = stored_by_name.LESSONS not in known.guessed and known.is_for(stored_by_name.LESSONS, owner)
    return Coverage(owner, is_chosen)


def _name_of(share: Share) -> str:
    """Return the project of a share; empty for the lessons of a language or of all projects."""
    kind, _, name = share.target[0].partition(":")
    return name if kind == "project" else ""


def _subject_of(share: Share) -> str:
    return f"share {share.key.hex()[-16:]}"


def _open(known: Name, subjects: Iterable[str]) -> list[str]:
    return [one for one in (*subjects, *{LEARNED} & known.owners.keys()) if known.is_open(one)]


def _questions(name: str, known: Name, subjects: Sequence[str]) -> list[str]:
    """Write one warning for each repository that open subjects may be for, so that each ends with one command."""
    what = " and ".join(sorted({"shares" if one.startswith("share ") else "allow lines" for one in subjects}))
    found = []
    for folder, identity in list(known.repositories().items())[: CHOICES_MAX if subjects else 0]:
        now = (
            "They hold there for now"
            if all(known.is_for(one, identity) for one in subjects)
            else "They do not hold there yet"
        )
        found.append(
            f"are the {what} of {name} for {folder}? {now}. If so: "
            f"hivemesh rule assign {shlex.quote(folder)} --project {name}"
        )
    return found


def _look(home: Home, subjects: dict[str, set[str]], bound: dict[str, str], folders: list[str]) -> dict[str, Name]:
    """Bring the file up to date; blocks.

    Args:
        home: This machine's folders.
        subjects: The subjects of each name.
        bound: Identity of the repository that a share was made in, by its subject.
        folders: Those of the listed sessions.
    """
    before = read_names(home.gate_dir) or {}
    sources = {name: source for name in subjects if (source := index_source(home, name)) and source.identity}
    earlier = [folder for known in before.values() for folder in known.seen]
    remembered = (
        remembered_folders(home.gate_dir)
        if any(name not in before or not before[name].seen for name in subjects)
        else []
    )
    trees = {folder: WorkTree(folder) for folder in (*earlier, *remembered, *folders)}
    names = {folder: names_of(tree.project() or "") if tree.git_dir else () for folder, tree in trees.items()}
    present = [
        (name, names[folder][0], folder_of(tree), identify(tree))
        for folder, tree in trees.items()
        for name in names[folder]
        if name in subjects
    ]
    # An index that a person gave the name is no rival of the repository that has it.
    indexed = {
        name: one for name, one in sources.items() if one.is_called(name) or all(other[0] != name for other in present)
    }
    present += [
        (name, name if os.path.basename(one.folder).isascii() else "", one.folder, one.identity)
        for name, one in indexed.items()
    ]

    def change(stored: dict[str, Name]) -> None:
        for name, known in stored.items():
            known.seen = {
                folder: identity for folder, identity in known.seen.items() if name in names.get(folder, (name,))
            }
            for subject in known.owners.keys() - {INDEX, LEARNED, *TITLES, *subjects.get(name, ())}:
                # A line may be about to be added, or to come back.
                if subject.startswith("share ") or len(known.owners) > LINES_MAX:
                    del known.owners[subject]
            known.guessed &= known.owners.keys()
        for name, _, folder, identity in present:
            stored.setdefault(name, Name({})).see(folder, identity)
        for name, known in stored.items():
            is_plain = all(may_guess(name, project) for one, project, _, _ in present if one == name)
            for subject in subjects.get(name, ()):
                if subject in bound and subject not in known.owners:
                    folder = next(
                        (folder for folder, identity in known.seen.items() if is_same(identity, bound[subject])), ""
                    )
                    known.assign(subject, folder, bound[subject])
                elif is_plain:
                    known.guess(subject)

    return change_names(home.gate_dir, change)

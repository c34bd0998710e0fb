"""Bindings of roles to this machine's sessions and folders, and the rules by which they hold, move and end. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePath

from node.base.config.project_names import names_of
from node.base.projects.identity import differs
from node.coordination.roles.address import Address, Holder

BINDINGS_MAX = 200
"""Bindings of one machine; for a further one the oldest of an ended session is dropped, and without such a one it is
refused.
"""

Key = tuple[str, str]


@dataclass(frozen=True, slots=True)
class Binding:
    """A role with the session, terminal or folder that has it.

    Attributes:
        since_ms: Time of the binding; of two for one role, the later one wins.
        folder: Set if it is bound to a folder; without links.
        process: Id and start time of the process that showed the session last, by which it is found after ``/clear``.
        terminal: Id of the terminal whose sessions get the role.
        repository: Identity of the repository of its session or folder, or empty.
    """

    role: str
    project: str
    since_ms: int
    agent: str = ""
    session: str = ""
    folder: str = ""
    process: str = ""
    terminal: str = ""
    repository: str = ""

    @property
    def key(self) -> Key:
        """Agent and id of its session."""
        return self.agent, self.session

    @property
    def address(self) -> Address:
        """Its role and project."""
        return Address(self.role, self.project, repository=self.repository)


@dataclass(frozen=True, slots=True)
class LocalSession:
    """A running session of this machine.

    Attributes:
        process: Id and start time of the process that shows this session alone; empty if there is none.
        terminal: Id of the terminal in which it runs.
    """

    key: Key
    project: str
    folder: str = ""
    process: str = ""
    terminal: str = ""
    repository: str = ""


def with_binding(bindings: Iterable[Binding], new: Binding) -> tuple[list[Binding], list[Binding]]:
    """Add a binding; returns all bindings, and those of other sessions that have lost their role to it.

    A session or folder has one role. A folder's binding outlasts that of a session, and counts again when the session
    has ended.
    """
    kept, lost = [], []
    for old in bindings:
        if any(
            getattr(new, name) and getattr(old, name) == getattr(new, name)
            for name in ("folder", "session", "terminal")
        ):
            continue
        if not old.address.is_same_role(new.address) or (old.folder and not new.folder):
            kept.append(old)
        elif not old.folder:
            lost.append(old)
    return [*kept, new], lost


def followed(bindings: Sequence[Binding], sessions: Sequence[LocalSession]) -> list[Binding]:
    """Move each binding whose session has ended to the session that its process or terminal has now."""
    running, bound = {one.key: one for one in sessions}, {one.key for one in bindings}
    found = []
    for binding in bindings:
        heirs = (one for one in sessions if one.key not in bound and _is_heir(one, binding))
        session = None if binding.folder else running.get(binding.key) or next(heirs, None)
        if session is None:
            found.append(binding)
            continue
        bound.add(session.key)
        moved = replace(
            binding,
            agent=session.key[0],
            session=session.key[1],
            project=session.project,
            process=session.process or binding.process,
        )
        found.append(replace(moved, repository=session.repository or binding.repository))
    return found


def _is_heir(session: LocalSession, binding: Binding) -> bool:
    if binding.session and (
        binding.project not in names_of(session.project) or differs(session.repository, binding.repository)
    ):
        return False
    return bool(binding.process and session.process == binding.process) or bool(
        binding.terminal and session.terminal == binding.terminal
    )


def winner_over(binding: Binding, elsewhere: Iterable[Holder], node: str) -> Holder | None:
    """Return a running session of another machine that got a session's role later; at equal times the machines' ids
    decide.
    """
    rivals = (
        one
        for one in elsewhere
        if one.running and one.session != binding.session and one.address.is_same_role(binding.address)
    )
    return (
        None
        if binding.folder
        else next((one for one in rivals if (-one.since_ms, one.node) < (-binding.since_ms, node)), None)
    )


def binding_at(folder: str, bindings: Iterable[Binding]) -> Binding | None:
    """Return the binding of a folder, or of the nearest folder above it."""
    above = (one for one in bindings if one.folder and folder and PurePath(folder).is_relative_to(one.folder))
    return max(above, key=lambda one: len(one.folder), default=None)


def assigned(
    bindings: Sequence[Binding], sessions: Sequence[LocalSession], elsewhere: Iterable[Holder]
) -> Mapping[Key, Binding]:
    """Return the binding of each session that has a role; one of its own beats that of its folder."""
    held = {one.key: one for one in bindings if one.session}
    taken = [(one.address, one.since_ms) for one in elsewhere if one.role and one.running and one.by == "session"]
    taken += [(own.address, own.since_ms) for one in sessions if (own := held.get(one.key))]
    for session in sessions:
        binding = None if session.key in held else binding_at(session.folder, bindings)
        wanted = Address(binding.role if binding else "", session.project, repository=session.repository)
        if binding and not any(address.is_same_role(wanted) and at_ms > binding.since_ms for address, at_ms in taken):
            held[session.key] = binding
    return held

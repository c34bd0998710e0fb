"""The file ``gate/learned.json``: the lines that a person accepted or declined on this machine, and the modes of projects."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import trio

from hive.unit import TIME_MS_MAX
from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.errors import OurFault, Refused, Usage
from mesh.base.names import base32, project_from, unbase32
from mesh.replica.keystore import sync_folder
from node.gate.projects.names import former_name
from node.gate.rules.grammar import InvalidRule, parse_rule_untrusted
from node.gate.storage import read_object, write_object

MODES = OFF, ADVISE, AUTO = ("off", "advise", "auto")
LINES_MAX = 1_000
"""Accepted lines; a further one is refused."""
PROJECTS_MAX = 1_000
"""Projects with a mode of their own; a further one is refused."""
DECLINED_MAX = 5_000
"""Declined lines that are remembered; the oldest can be proposed again."""
DECLINED_MS = 30 * 86_400_000
"""Time in which a declined, removed or corrected line is not proposed again."""


@dataclass(frozen=True)
class Line:
    """A rule that decides prompts once it is accepted.

    Attributes:
        lessons: Keys of the lessons that it rests on, in base32.
        key: Equal for lines that differ only in their conditions; empty for a starter line.
        repositories: Git folders of the repositories in which it holds; without any, the project's name decides.
    """

    text: str
    lessons: tuple[str, ...] = ()
    key: str = ""
    accepted_ms: int = 0
    repositories: tuple[str, ...] = ()

    @cached_property
    def id(self) -> str:
        """Hash of its key, or else of its text."""
        return base32(digest((self.key or self.text).encode(errors="replace"), size=16, person=b"hivemesh-line"))[:10]

    @cached_property
    def lesson_keys(self) -> list[bytes]:
        """The decoded ``lessons``."""
        return list(map(unbase32, self.lessons))

    @cached_property
    def rule(self) -> dict[str, Any]:
        """The form that the gate matches."""
        return parse_rule_untrusted(self.text).compiled(self.id) | ({"has_repositories": True} if self.repositories else {})


@dataclass(frozen=True)
class GateState:
    """Content of the file.

    Attributes:
        declined: Time of the no, by the id of a line; oldest first.
        modes: Mode by project.
        starter: Project for which the starter set is proposed; empty for all, None if it is not proposed.
    """

    lines: tuple[Line, ...] = ()
    declined: Mapping[str, int] = field(default_factory=dict)
    modes: Mapping[str, str] = field(default_factory=dict)
    starter: str | None = None

    def accepting(self, lines: Iterable[Line], now_ms: int) -> GateState:
        """Add lines.

        Raises:
            Refused: There would be too many.
        """
        merged = {line.id: line for line in self.lines} | {line.id: replace(line, accepted_ms=now_ms) for line in lines}
        if len(merged) > LINES_MAX:
            raise Refused(f"at most {LINES_MAX} lines can be accepted", reason="limit", hint="remove some: hivemesh gate lines")
        return replace(self, lines=tuple(merged.values()))

    def declining(self, ids: Collection[str], now_ms: int) -> GateState:
        """Remove lines, and keep them from being proposed."""
        kept = [(one, at_ms) for one, at_ms in self.declined.items() if one not in ids and now_ms - at_ms < DECLINED_MS]
        declined = dict([*kept, *((one, now_ms) for one in ids)][-DECLINED_MAX:])
        return replace(self, lines=tuple(line for line in self.lines if line.id not in ids), declined=declined)

    def is_settled(self, line: Line, now_ms: int) -> bool:
        """Return whether a line was declined lately, or is accepted for all its repositories."""
        same = self._by_id.get(line.id)
        if same is not None and (not same.repositories or set(line.repositories) <= set(same.repositories)):
            return True
        return line.id in self.declined and now_ms - self.declined[line.id] < DECLINED_MS

    @cached_property
    def _by_id(self) -> dict[str, Line]:
        return {line.id: line for line in self.lines}

    def with_mode(self, project: str, mode: str | None) -> GateState:
        """Give a project a mode of its own, or with None that of the machine.

        Raises:
            Refused: Too many projects have one.
        """
        modes = {name: one for name, one in {**self.modes, project: mode}.items() if one}
        if len(modes) > PROJECTS_MAX:
            raise Refused(f"at most {PROJECTS_MAX} projects can have a mode", reason="limit", hint="hivemesh gate reset --project P")
        return replace(self, modes=modes)


def parse_state_untrusted(fields: Any) -> GateState:
    """Check the file's JSON value.

    Raises:
        Malformed: It is not valid.
    """
    try:
        lines = tuple(
            Line(one["text"], tuple(one["lessons"]), one["key"], one["accepted_ms"], tuple(one.get("repositories", ())))
            for one in fields["lines"][:LINES_MAX]
        )
        state = GateState(lines, {**fields["declined"]}, {**fields["modes"]}, fields["starter"])
        times = [*state.declined.values(), *(line.accepted_ms for line in lines)]
        if (
            all(type(at_ms) is int and 0 <= at_ms <= TIME_MS_MAX for at_ms in times)
            and all(isinstance(text, str) for line in lines for text in (line.text, line.key, *line.lessons, *line.repositories))
            and all(line.rule["action"] != "when" and "danger" not in line.rule and all(line.lesson_keys) for line in lines)
            and all(mode in MODES for mode in state.modes.values())
            and (state.starter is None or (isinstance(state.starter, str) and state.starter in ("", project_from(state.starter))))
        ):
            return state
    except (KeyError, TypeError, Usage, InvalidRule):
        pass
    raise Malformed("the file of the accepted lines is not valid")


class Lines:
    """Holds the state in memory and writes each change through; the file is read only once.

    Attributes:
        damaged: The file could not be read, and was not written since.
    """

    def __init__(self, gate_dir: str) -> None:
        self._path = f"{gate_dir}/learned.json"
        self._writing = trio.Lock()
        try:
            self.state, self.damaged = parse_state_untrusted(read_object(self._path)), False
        except Malformed:
            self.state, self.damaged = GateState(), os.path.lexists(self._path)

    def listed(self) -> list[Line]:
        """List the accepted lines, oldest first."""
        return list(self.state.lines)

    def mode(self, project: str, default: str) -> str:
        """Return a project's mode. With a damaged file it is never ``auto``, since the project may have had another one."""
        former = self.state.modes.get(former_name(project), AUTO)  # Under a former name only caution is inherited.
        mode = self.state.modes.get(project, default if former == AUTO else former)
        return ADVISE if self.damaged and mode == AUTO else mode

    def status(self, project: str, default: str) -> dict[str, Any]:
        """Return the fields of ``gate status``; the counts need a node."""
        modes = {"mode": self.mode(project, default), "project": project or None, "projects": dict(sorted(self.state.modes.items()))}
        return modes | {"lines": None, "proposed": None, "model": None, "warnings": list(self.warnings())}

    def warnings(self) -> tuple[str, ...]:
        """Name a damaged file."""
        lost = f"{self._path} is damaged: accepted lines and the modes of projects are lost; to go on: hivemesh gate advise (or auto)"
        return (lost,) if self.damaged else ()

    async def change(self, change: Callable[[GateState], GateState]) -> None:
        """Apply a change; see :meth:`write`."""
        async with self._writing:
            await trio.to_thread.run_sync(self.write, change(self.state))

    def write(self, state: GateState) -> None:
        """Replace the state; blocks until it is on disk.

        Raises:
            OurFault: It cannot be written; the old one holds.
        """
        try:
            write_object(self._path, asdict(state))
            sync_folder(Path(self._path).parent)
        except OSError as error:
            raise OurFault(f"cannot write {self._path}: {error.strerror}") from None
        self.state, self.damaged = state, False

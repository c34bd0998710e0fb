"""The file ``gate/learned.json``: the lines that a person accepted or declined on this machine, and the modes of
projects.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from functools import cached_property
from typing import Any

from hive.unit import TIME_MS_MAX
from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.errors import Refused, Usage
from mesh.base.names import base32, project_from, unbase32
from node.base.config.gate_rules import InvalidRule, parse_rule_untrusted
from node.base.config.project_names import former_name
from node.base.storage.state_file import StateFile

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
    """A proposed rule. Once it is accepted, an ``allow`` line answers prompts, and any other becomes a rule.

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

    @property
    def is_cautious(self) -> bool:
        """True for ``deny`` and ``ask``."""
        return bool(self.rule["action"] != "allow")

    @cached_property
    def rule(self) -> dict[str, Any]:
        """The form that the gate matches."""
        return parse_rule_untrusted(self.text).compiled(self.id) | (
            {"has_repositories": True} if self.repositories else {}
        )


@dataclass(frozen=True)
class GateState:
    """Content of the file.

    Attributes:
        declined: Time of the no, by the id of a line; oldest first.
        modes: Mode by project.
        starter: Project for which the starter set is proposed; empty for all, None if it is not proposed.
        written: Time of each acceptance whose rule was written into the settings, by the id of its line or lesson.
        is_untold: Earlier acceptances have become rules, and the person has not seen that yet.
    """

    lines: tuple[Line, ...] = ()
    declined: Mapping[str, int] = field(default_factory=dict)
    modes: Mapping[str, str] = field(default_factory=dict)
    starter: str | None = None
    written: Mapping[str, int] = field(default_factory=dict)
    is_untold: bool = False

    def accepting(self, lines: Iterable[Line], now_ms: int) -> GateState:
        """Add lines.

        Raises:
            Refused: There would be too many.
        """
        merged = {line.id: line for line in self.lines} | {line.id: replace(line, accepted_ms=now_ms) for line in lines}
        if len(merged) > LINES_MAX:
            raise Refused(
                f"at most {LINES_MAX} lines can be accepted",
                reason="limit",
                hint="remove some: hivemesh rule list --accepted",
            )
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
            raise Refused(
                f"at most {PROJECTS_MAX} projects can have a mode",
                reason="limit",
                hint="hivemesh rule mode reset --project P",
            )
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
        state = replace(state, written={**fields.get("written", {})}, is_untold=fields.get("is_untold") is True)
        times = [*state.declined.values(), *state.written.values(), *(line.accepted_ms for line in lines)]
        if (
            all(type(at_ms) is int and 0 <= at_ms <= TIME_MS_MAX for at_ms in times)
            and all(
                isinstance(text, str)
                for line in lines
                for text in (line.text, line.key, *line.lessons, *line.repositories)
            )
            and all(
                line.rule["action"] != "when" and "danger" not in line.rule and all(line.lesson_keys) for line in lines
            )
            and all(mode in MODES for mode in state.modes.values())
            and (
                state.starter is None
                or (isinstance(state.starter, str) and state.starter in ("", project_from(state.starter)))
            )
        ):
            return state
    except (KeyError, TypeError, Usage, InvalidRule):
        pass
    raise Malformed("the file of the accepted lines is not valid")


class Lines(StateFile[GateState]):
    """The file ``gate/learned.json``: accepted lines, and the modes of projects."""

    def __init__(self, gate_dir: str) -> None:
        super().__init__(f"{gate_dir}/learned.json", GateState(), parse_state_untrusted, asdict)

    def mode(self, project: str, default: str) -> str:
        """Return a project's mode. With a damaged file it is never ``auto``, since the project may have had another
        one.
        """
        former = self.state.modes.get(former_name(project), AUTO)  # Under a former name only caution is inherited.
        mode = self.state.modes.get(project, default if former == AUTO else former)
        return ADVISE if self.damaged and mode == AUTO else mode

    def status(self, project: str, default: str) -> dict[str, Any]:
        """Return the fields of ``rule mode show``; the counts need a node."""
        modes = {
            "mode": self.mode(project, default),
            "project": project or None,
            "projects": dict(sorted(self.state.modes.items())),
        }
        return modes | {"lines": None, "proposed": None, "model": None, "warnings": list(self.warnings())}

    def warnings(self) -> tuple[str, ...]:
        """Name a damaged file."""
        lost = (
            f"{self.path} is damaged: accepted lines and the modes of projects are lost; to continue: "
            "hivemesh rule mode advise (or auto)"
        )
        return (lost,) if self.damaged else ()

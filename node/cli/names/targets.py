"""The things that a name can mean, and the rule that chooses among them. No I/O."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Literal

    from node.base.replies import Peer, Row, Session, Task

    Kind = Literal["session", "terminal", "task", "job", "item", "machine"]

WHOLE_CHARS_MIN = 26
"""Characters of a real id. Another machine can publish a shorter one, which must not catch a name."""
PRINTED_CHARS_MIN = 8
"""Characters of an id that lists print. Such a start counts as much as a name, so that neither can catch the other."""
MACHINE_CHARS_MIN = 4
"""Characters of a fingerprint that name a machine."""
WHOLE_ID, PRINTED, SHORT_ID, SHORT_PREFIX, NO_MATCH = range(5)
"""Ranks of a match, the best first."""


class Target:
    """One thing that a verb acts on. A terminal, its session and its task are one thing.

    Attributes:
        id: Its whole id; of a machine, its name.
        row: Its row of ``fleet``; empty if it has none.
        facts: The JSON of a task, job or inbox item; empty for a task that only other machines know.
        step: The part after the slash of ``JOB/STEP``.
    """

    def __init__(
        self, kind: Kind, id_: str, *, row: Session | None = None, facts: Row | None = None, step: str = ""
    ) -> None:
        self.kind, self.id, self.step = kind, id_, step
        self.row: Session = row or {}
        self.facts: Row = facts or {}

    @property
    def task(self) -> Task:
        """The facts of a task or terminal."""
        return self.facts  # type: ignore[return-value]

    @property
    def session(self) -> str | None:
        """The id of its agent's session."""
        return self.id if self.kind == "session" else self.row.get("session")

    @property
    def machine(self) -> str:
        """The name of its machine."""
        return str((self.row or self.facts).get("name") or "this machine")

    @property
    def whole_name(self) -> str:
        """The name that means only this thing."""
        return f"{self.id}/{self.step}" if self.step else self.id

    @property
    def short_name(self) -> str:
        """The name to show in a command, quoted for a shell, since another machine may have chosen the id."""
        from shlex import quote

        if self.kind == "machine":
            return self.id
        return quote(f"{self.id[: 13 if self.kind == 'session' else 12]}{f'/{self.step}' if self.step else ''}")

    @property
    def label(self) -> str:
        """Its kind and name in a sentence, such as ``terminal api``."""
        kind = "step" if self.step else "inbox item" if self.kind == "item" else self.kind
        return f"{kind} {self.row.get('terminal_name') or self.short_name}"

    def rank(self, text: str) -> int:
        """Return the rank of a typed text; case is ignored, and so are the dashes of an id."""
        typed = text.strip().casefold()
        start = typed.replace("-", "").replace(" ", "")
        ids = [one.casefold().replace("-", "") for one in (self.id, self.session) if one and start]
        is_prefix = any(one.startswith(start) for one in ids)
        if start in ids and len(start) >= WHOLE_CHARS_MIN:
            return WHOLE_ID
        if (is_prefix and len(start) >= PRINTED_CHARS_MIN) or self.has_name(typed):
            return PRINTED
        return SHORT_ID if start in ids else SHORT_PREFIX if is_prefix else NO_MATCH

    def has_name(self, text: str) -> bool:
        """Return whether a typed text is the name of its terminal."""
        return text.strip().casefold() == (self.row.get("terminal_name") or "").casefold() != ""

    def is_on(self, machine: str) -> bool:
        """Return whether a typed text means its machine."""
        return is_machine(self.row or self.facts, machine)


def is_machine(row: Row | Peer, text: str) -> bool:
    """Return whether a typed name, ``NAME~SUFFIX`` or start of a fingerprint is that of a row's machine."""
    name, node = (str(row.get(key) or "").casefold() for key in ("name", "node"))
    typed = text.strip().casefold()
    start = typed.replace("-", "")
    return typed in (name, f"{name}~{node[:4]}") or (len(start) >= MACHINE_CHARS_MIN and node.startswith(start))


def split_machine(text: str) -> tuple[str, str]:
    """Split ``MACHINE:NAME``; the colon of ``JOB/stage:2`` belongs to the name."""
    machine, colon, name = text.partition(":")
    return (machine, name) if colon and "/" not in machine else ("", text)


def last_attempts(tasks: Iterable[Task]) -> dict[str, Task]:
    """Return tasks by id. The operation ``tasks`` lists every attempt of each, the newest first."""
    found: dict[str, Task] = {}
    for task in tasks:
        found.setdefault(task["task"], task)
    return found


def targets_of(rows: Iterable[Session], tasks: Iterable[Task] = ()) -> list[Target]:
    """Join rows of ``fleet`` and tasks; running things come first."""
    unlisted = last_attempts(tasks)
    found = []
    for row in sorted(rows, key=lambda row: (row["status"] == "ended", row["stale"])):
        kind: Literal["terminal", "task", "session"]
        kind = "terminal" if row.get("terminal") else "task" if row.get("task") else "session"
        found.append(Target(kind, row[kind] or "", row=row, facts=unlisted.pop(row[kind] or "", None)))
    return found + [Target("task", id_, facts=task) for id_, task in unlisted.items()]


def best_matches(text: str, targets: Iterable[Target]) -> tuple[int, list[Target]]:
    """Return the best rank of a text, and the things that have it.

    A session that was moved or resumed has several rows. Its id means the first of them, which is the one that runs.
    Likewise a name means no ended terminal while one that runs has it, as after a move.
    """
    ranked = [(target.rank(text), target) for target in targets]
    best = min((rank for rank, _ in ranked), default=NO_MATCH)
    ended = [one for _, one in ranked if one.has_name(text) and one.row["status"] == "ended"]
    if any(one.has_name(text) and one not in ended for _, one in ranked):
        ranked = [pair for pair in ranked if pair[1] not in ended]
    found: dict[str, Target] = {}
    for rank, target in ranked:
        if rank == best != NO_MATCH:
            is_by_session = target.session and Target("session", target.session).rank(text) == best
            found.setdefault(str(target.session) if is_by_session else target.id, target)
    return best, list(found.values())

"""Made-up units, and real views of them; the user is ``me``, on machine 0."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from hive.knowledge.curator import Curator
from hive.knowledge.lessons import Contribution, Lesson
from hive.knowledge.trust import Trust
from hive.knowledge.view import View
from hive.sharing.selection import Policy
from hive.unit import Unit
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import Member

NOW_MS = 1_800_000_000_000
DAY_MS = 86_400_000


def owner(name: str) -> OwnerId:
    return OwnerId(name.encode().ljust(16))


def node(name: str, machine: int) -> NodeId:
    return NodeId(f"{name}/{machine}".encode().ljust(16))


def by(
    name: str, yes: int = 0, no: int = 0, pattern: str = "pytest *", *, machine: int = 0, days: float = 0, **more: Any
) -> Contribution:
    unit = Unit(
        "project:app",
        "permission",
        "Bash",
        pattern,
        "approve" if yes > no else "deny",
        yes,
        no,
        NOW_MS - int(days * DAY_MS),
    )
    return Contribution(node(name, machine), owner(name), b"r" * 32, replace(unit, **more))


def view_of(*parts: Contribution, machine: int = 0, now_ms: int = NOW_MS, **levels: str) -> View:
    me = Member(node("me", machine), b"", "laptop", owner("me"), "me", True, frozenset(), "live", None, True, (), None)
    view = View(lambda: me, lambda: now_ms, lambda person: person.decode().strip())
    view.trust = {
        owner(name): Trust("normal", True) if level == "muted" else Trust(level) for name, level in levels.items()
    }
    for part in parts:
        view.put(part)
    return view


def accepting(view: View, *parts: Contribution) -> View:
    view.accepted = {part.key: {part.unit.content_id} for part in parts}
    return view


class Unshared:
    """The choices of a user who exchanges nothing with other people."""

    def policy(self, *, with_suspended: bool = False) -> Policy:
        return Policy()

    def pair_key(self, author: NodeId, reader: NodeId) -> bytes | None:
        return None


async def forget(curator: Curator, prefix: str) -> Lesson:
    """Forget the lesson whose id starts like this, and return it as it was."""
    lesson = curator.resolve(prefix)
    await curator.forget_all([lesson])
    return lesson

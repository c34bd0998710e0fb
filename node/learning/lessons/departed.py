"""Saves the typed and accepted lessons of the person's other machines, and brings them back when those have gone.

The records of a removed machine are void at once, so the texts are saved while it is a member. They are never used
before a person has read them and said yes, since a thief may have added some.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from shlex import quote

import msgspec
import trio
from msgspec.structs import replace

from hive.unit import APPROVE, LESSON, NOTE, Unit, short_id_of
from mesh.base.clock import rfc3339
from mesh.base.names import NodeId, base32, name_key
from mesh.base.ports import Member
from mesh.base.throttle import throttle
from node.base import replies
from node.base.features import Node
from node.base.operations.call import Call
from node.base.peers.machine_names import title
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.storage.state_file import typed_file
from node.base.supervisor import Supervisor
from node.inbox.feature import INBOX
from node.inbox.sources.questions import Proposal
from node.learning.feature import HIVE

SAVED_MAX = 3_000
"""Saved lessons; beyond it no further one is saved."""
_KEY = "lessons of machines that left"


class Saved(msgspec.Struct, frozen=True):
    """A lesson that depends on other machines.

    Attributes:
        at_ms: When it was typed or accepted.
        machines: Those that wrote or accepted it, with their titles.
        is_orphaned: It is out of use because one of them has gone.
        is_declined: The inbox does not ask about it again.
    """

    unit: Unit
    at_ms: int
    machines: dict[NodeId, str]
    is_orphaned: bool = False
    is_declined: bool = False


class DepartedLessons:
    """Keeps the saved lessons current, and handles the operations on them."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._replica = node.replica
        self._live = node.live
        self._curator = node.get(HIVE)
        self._questions = node.get(INBOX).questions
        self._given_up: Collection[NodeId] = ()
        self._file = typed_file(f"{node.home.gate_dir}/saved-lessons.json", {}, dict[bytes, Saved], "lessons")
        self._curator.on_forget.append(self.erase)
        nursery.keep_running("learning", self.run)

    async def run(self) -> None:
        """Save and ask after each change of lessons or members, until cancelled."""

        async def follow(changes: trio.MemoryReceiveChannel[None]) -> None:
            with changes:
                while True:
                    await self.save()
                    await self._ask()
                    await throttle(0.2 + len(self._file.state) / 200)
                    await changes.receive()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow, self._curator.changes())
            await follow(self._replica.changes({MEMBER_CHANGED}))

    async def save(self) -> None:
        """Bring the file up to date."""
        await self._curator.reconcile()
        await self._file.change(self._updated, if_changed=True)

    async def erase(self, keys: Collection[bytes]) -> None:
        """Delete forgotten lessons."""
        await self._file.change(lambda old: {key: old[key] for key in old if key not in keys}, if_changed=True)

    async def give_up(self, machines: Collection[NodeId]) -> None:
        """Count some machines as gone, so that their texts stay saved if this machine leaves the fleet."""
        self._given_up = machines
        await self.save()

    def only_from(self, machines: Collection[NodeId]) -> list[Saved]:
        """List the lessons that go out of use without some machines."""
        theirs = {key: saved for key, saved in self._file.state.items() if saved.machines.keys() & machines}
        return [saved for key, saved in theirs.items() if not self._outlasts(key, machines)]

    def _member(self, node: NodeId) -> Member | None:
        return self._replica.member(self._replica.members_now.current(node))

    def _stays(self, node: NodeId, going: Collection[NodeId]) -> bool:
        member = self._member(node)
        if member is None:
            return False
        return member.node == self._replica.me.node or (member.is_in and member.node not in going)

    def _outlasts(self, key: bytes, going: Collection[NodeId]) -> bool:
        """Tell whether the remaining machines have both a text of a lesson and an acceptance of that text."""
        written = [part.unit for part in self._curator.view.contributions(key) if self._stays(part.author, going)]
        return any(self._stays(node, going) for unit in written for node in self._curator.accepted_by(unit))

    def _present(self, key: bytes, at_ms: int) -> Saved | None:
        """Describe a lesson as the records have it; None unless it is accepted and another machine has a part in it."""
        lesson = self._curator.view.lesson(key)
        if lesson is None or lesson.state in ("muted", "contested"):
            return None
        parts = [part for part in self._curator.view.contributions(key) if self._curator.peers.is_mine(part)]
        parts = [part for part in parts if part.unit.stance == lesson.stance and self._curator.accepted_by(part.unit)]
        if not parts:
            return None
        unit = max((part.unit for part in parts), key=lambda unit: unit.last_observed_ms)
        members = map(self._member, {*(part.author for part in parts), *self._curator.accepted_by(unit)})
        others = {member.node: title(member) for member in members if member and member.node != self._replica.me.node}
        return Saved(unit, at_ms, others) if others else None

    def _updated(self, old: dict[bytes, Saved]) -> dict[bytes, Saved]:
        times = self._curator.acceptance_times()
        new: dict[bytes, Saved] = {}
        for key in dict.fromkeys((*old, *times)):
            saved = self._present(key, times.get(key, 0))
            if not self._outlasts(key, self._given_up):
                if key in old and self._is_needed(old[key]):
                    saved = old[key]
                if saved is not None:
                    is_orphaned = not all(self._stays(node, self._given_up) for node in saved.machines)
                    saved = replace(saved, is_orphaned=is_orphaned)
            if saved is not None and not self._curator.is_forgotten(key) and len(new) < SAVED_MAX:
                new[key] = saved
        return new

    def _is_needed(self, saved: Saved) -> bool:
        """Tell whether a lesson went with its machine: a live one has withdrawn it, and an unknown one is of a fleet
        that this machine has left.
        """
        members = filter(None, map(self._member, saved.machines))
        return saved.is_orphaned or any(member.state != "live" for member in members)

    def _orphans(self) -> list[Saved]:
        return sorted((saved for saved in self._file.state.values() if saved.is_orphaned), key=lambda s: s.at_ms)

    def starting_with(self, prefix: str) -> list[Unit]:
        """List the saved lessons that are out of use, by the start of their ids."""
        return [saved.unit for saved in self._orphans() if base32(saved.unit.topic.key).startswith(prefix.lower())]

    async def listed(self, call: Call) -> list[replies.SavedLesson]:
        """List the lessons that went with some ``machines``, each given by its name or title, or as ``all``."""
        await self.save()
        wanted = set(map(name_key, call.texts("machines", count_max=1024, bytes_max=1 << 17)))
        speakers = self._live.session_answerers()
        rows: list[replies.SavedLesson] = []
        for saved in self._orphans():
            titles = saved.machines.values()
            if wanted.intersection(map(name_key, ["all", *titles, *(text.rpartition("~")[0] for text in titles)])):
                is_known = saved.unit.stance != APPROVE and any(node in speakers for node in saved.machines)
                rows.append({"content": saved.unit.content_id.hex(), "line": _line(saved), "is_known": is_known})
        return rows

    async def keep(self, call: Call) -> replies.KeptLessons:
        """Make the saved lessons with some ``contents`` this machine's own."""
        return {"imported": await self._keep(set(call.texts("contents", count_max=SAVED_MAX, bytes_max=1 << 20)))}

    async def _keep(self, contents: Collection[str]) -> int:
        await self.save()
        units = [saved.unit for saved in self._orphans() if saved.unit.content_id.hex() in contents]
        return await self._curator.take_over(units)

    async def _ask(self) -> None:
        """Ask about the lessons of machines that have left; ``machine remove`` asks by itself."""
        asked, names = [], set()
        for saved in self._orphans() if "member" in self._replica.me.roles else ():
            left = {title(member) for member in map(self._member, saved.machines) if member and member.left}
            if left and not saved.is_declined:
                asked.append(saved)
                names |= left
        if not asked:
            self._questions.withdraw(_KEY)
            return
        later = f"hivemesh lesson import --from {quote(min(names)) if len(names) == 1 else 'all'}"
        hint = f"To choose, or later: {later}"
        text = "\n".join(["Check that these are yours:", *map(_line, asked), hint])
        settle = partial(self._settle, {saved.unit.content_id.hex() for saved in asked}, later)
        what = f"Keep the lessons of {', '.join(sorted(names))}, which left the fleet?"
        proposal = Proposal(_KEY, what, text, settle, published=False, yes_label="Keep", hints=(hint,))
        await self._questions.ask_person(proposal)

    async def _settle(self, contents: set[str], later: str, is_allowed: bool) -> str:
        def decline(old: dict[bytes, Saved]) -> dict[bytes, Saved]:
            shown = [key for key in old if old[key].unit.content_id.hex() in contents]
            return old | {key: replace(old[key], is_declined=True) for key in shown}

        if is_allowed:
            return f"kept {await self._keep(contents)} of {len(contents)}"
        await self._file.change(decline)
        return f"to bring them back: {later}"


def _line(saved: Saved) -> str:
    """Describe all that keeping a lesson accepts."""
    unit = saved.unit
    words = [short_id_of(unit.topic.key), str(rfc3339(saved.at_ms))[:10], f"({unit.scope})"]
    if unit.category != LESSON:
        words.append(f"{unit.category if unit.stance == NOTE else unit.stance} {unit.tool}({unit.pattern})")
    return " ".join(" ".join([*words, unit.text, *unit.files]).split())

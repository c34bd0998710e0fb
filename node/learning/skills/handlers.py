"""Handlers of ``lesson skills``: lists what this machine lacks, shows one in full, and installs the bytes that were
shown.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

import trio

from mesh.base.codec import Malformed, Struct, encode
from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from mesh.base.ports import Member
from node.base.agents.transcript import Row
from node.base.features import Node
from node.base.messages.record import SKILLS_MAX, AskSkills, LeftOut, SkillEntry
from node.base.messages.sync import CHUNK_BYTES, OFFER_BYTES_MAX, Offer, OfferChunk
from node.base.operations.call import Call
from node.base.peers.asking import ask_all
from node.base.peers.machine_names import find_machine
from node.base.supervisor import Supervisor, contained
from node.inbox.feature import INBOX
from node.learning.skills import library
from node.learning.skills.folders import SkillFolders
from node.learning.skills.repeats import Repeat, find_repeats
from node.learning.skills.suggestions import Suggestions
from node.sessions.record.feature import RECORD
from node.sessions.record.remote import Send, ask
from node.sessions.transcripts import store
from node.sessions.transcripts.reader import last_rows

RECENT_MS = 30 * 86_400_000
SESSIONS_MAX = 100
TAIL_BYTES_MAX = 4 << 20
"""Age and number of the latest sessions whose prompts are counted, and the bytes at the end of each transcript."""
LIST_S = 20.0
"""Time that the other machines have for their lists; one that is later is named as unheard."""
ASKED_MAX = 16
"""Machines that are asked at the same time."""


class Lists(NamedTuple):
    """The answers of other machines.

    Attributes:
        cut: The machines with more than ``SKILLS_MAX``, and the number that each has left out.
    """

    entries: list[tuple[Member, SkillEntry]]
    unheard: list[dict[str, str]]
    cut: list[tuple[Member, int]]


class SkillHandlers:
    """Handlers of ``lesson skills``. No list is stored: each call asks the other machines again."""

    def __init__(self, node: Node, _: Supervisor) -> None:
        self._node = node
        self._disk = trio.CapacityLimiter(1)
        node.get(RECORD).answers[AskSkills] = self.answer  # Skills share the channel of conversations.

    @cached_property
    def _suggestions(self) -> Suggestions:
        return Suggestions(self._node.home.seen_skills_file, self._node.get(INBOX).questions)

    def _folders(self) -> SkillFolders:
        return SkillFolders(self._node.live.current.agent_folders, Path.home())

    async def answer(self, request: AskSkills, send: Send) -> None:
        """Send another machine the list of this one's skills and commands, or one of them."""
        if not request.name:
            entries, left_out = await trio.to_thread.run_sync(self._folders().entries, limiter=self._disk)
            for entry in entries:
                await send(entry)
            if left_out:
                await send(LeftOut(left_out))
            return
        data = encode(await trio.to_thread.run_sync(self._folders().read_offer, request.name, limiter=self._disk))
        for start in range(0, len(data), CHUNK_BYTES):
            await send(OfferChunk(data[start : start + CHUNK_BYTES]))

    async def listed(self, call: Call) -> object:
        """List the skills and commands that this machine lacks, with each machine that has them."""
        lists = await self._lists(self._others(None))
        rows = await self._lacking(lists)
        await self._suggestions.note_listed(_sources(rows))
        cut = [{"name": member.name, "count": count, "reason": _cut(member, count)} for member, count in lists.cut]
        return {"skills": rows, "unheard": lists.unheard, "cut": cut}

    async def suggest(self) -> None:
        """Name in the inbox what the list has gained. No link is made for that."""
        lists = await self._lists([member for member in self._others(None) if member.linked])
        await self._suggestions.offer(_sources(await self._lacking(lists)))

    async def _lacking(self, lists: Lists) -> list[dict[str, Any]]:
        taken = await trio.to_thread.run_sync(self._folders().taken_words)
        rows: list[dict[str, Any]] = [
            {
                "name": entry.name,
                "node": base32(member.node),
                "from": member.name,
                "typed": None,
                "about": entry.about,
                "withheld": entry.withheld or None,
            }
            for member, entry in lists.entries
            if library.slash_word(entry.name) not in taken
        ]
        for one in await self._repeats(taken | {library.slash_word(row["name"]) for row in rows}):
            rows.append(
                {
                    "name": one.offer.name,
                    "node": None,
                    "from": None,
                    "typed": one.times,
                    "about": library.about_of(one.offer),
                    "withheld": None,
                }
            )
        return rows

    async def show(self, call: Call) -> object:
        """Return every file of a skill or command in full, with the digest that installs it."""
        return (await self._find(call))[1]

    async def install(self, call: Call) -> object:
        """Install a skill or command, if it still has the digest that the person was shown."""
        digest = call.text("digest", bytes_max=128)
        offer, shown = await self._find(call)
        if digest != shown["digest"]:
            raise Refused(
                f"{offer.name} is not what was shown with this digest",
                reason="changed",
                hint=f"read it again: hivemesh lesson skills show {offer.name}",
            )
        await trio.to_thread.run_sync(self._folders().install, offer, limiter=self._disk)
        return shown | {"installed": True}

    def _others(self, named: str | None) -> list[Member]:
        replica = self._node.replica
        mine = [one for one in replica.members() if one.is_in_fleet and one.node != replica.me.node]
        return mine if named is None else [find_machine(named, mine)]

    async def _lists(self, members: Sequence[Member]) -> Lists:
        asked = trio.CapacityLimiter(ASKED_MAX)

        async def ask_one(member: Member) -> tuple[list[SkillEntry], int]:
            async with asked:
                messages = await self._ask(member, "", (SkillEntry, LeftOut), SKILLS_MAX + 1)
            entries = [one for one in messages if isinstance(one, SkillEntry)]
            if len(entries) > SKILLS_MAX:
                raise _invalid(member)
            return entries, sum(one.count for one in messages if isinstance(one, LeftOut))

        answers = await ask_all(members, ask_one, wait_s=LIST_S)
        found = [
            (member, entry)
            for member, (entries, _) in answers.got
            for entry in entries
            if entry.withheld or library.is_name(entry.name)
        ]
        unheard = [
            {"name": one.member.name, "reason": one.sentence(one.member.name)}
            for one in sorted(answers.missing, key=lambda one: one.why == "not_asked")
        ]
        cut = [(member, count) for member, (_, count) in answers.got if count]
        return Lists(sorted(found, key=lambda pair: (pair[1].name, pair[0].name)), unheard, cut)

    async def _ask(self, member: Member, name: str, shapes: tuple[type, ...], count_max: int) -> list[Any]:
        found: list[Any] = []

        async def take(message: Struct) -> None:
            if not isinstance(message, shapes) or len(found) == count_max:
                raise _invalid(member)
            found.append(message)

        await ask(self._node.channels, member, AskSkills(name), take)
        return found

    async def _repeats(self, taken: set[str]) -> list[Repeat]:
        reader, since_ms = self._node.get(RECORD).conversations.database.reader, round(1000 * time.time()) - RECENT_MS
        positions = (
            store.main_position(reader, one.agent, one.session)
            for one in store.sessions_since(reader, since_ms, SESSIONS_MAX)
        )
        paths = [(one.agent, one.path) for one in positions if one and not one.helper]
        return await trio.to_thread.run_sync(find_repeats, _rows(paths), taken, limiter=self._disk)

    async def _fetch(self, member: Member, name: str) -> Offer:
        chunks = await self._ask(member, name, (OfferChunk,), OFFER_BYTES_MAX // CHUNK_BYTES + 1)
        offer = await trio.to_thread.run_sync(library.decode_skill_untrusted, b"".join(chunk.data for chunk in chunks))
        if offer.name != name:
            raise Malformed(f"{member.label} sent something else than {name}")
        return offer

    async def _offer(self, text: str, source: str | None) -> tuple[Offer, Member | None]:
        """Fetch what a name means, with its machine; it may lack its ``skills/`` or ``commands/``."""
        names = text, f"skills/{text}", f"commands/{text}"
        lists = await self._lists(self._others(source))
        if holders := [(member, entry) for member, entry in lists.entries if entry.name in names]:
            member, entry = min(holders, key=lambda pair: bool(pair[1].withheld))
            if entry.withheld:
                raise Refused(f"{member.label} does not hand out {entry.name}: {entry.withheld}", reason="withheld")
            return await self._fetch(member, entry.name), member
        if source is None and (typed := [one.offer for one in await self._repeats(set()) if one.offer.name in names]):
            return typed[0], None
        for member, _ in lists.cut:
            for name in filter(library.is_name, names):
                with suppress(Refused):
                    return await self._fetch(member, name), member
        raise Usage(
            "; ".join([f"nothing named {text[:60]!r} is offered", *(one["reason"] for one in lists.unheard[:3])]),
            hint="list them: hivemesh lesson skills",
        )

    async def _find(self, call: Call) -> tuple[Offer, dict[str, object]]:
        text, source = call.text("name", bytes_max=200).strip("/"), call.optional_text("from", bytes_max=256)
        offer, holder = await self._offer(text, source)
        copies = await trio.to_thread.run_sync(self._folders().copies, offer)
        return offer, {
            "name": offer.name,
            "from": holder.name if holder else None,
            "files": await trio.to_thread.run_sync(library.describe, copies),
            "digest": library.digest_of(offer),
            "installed": False,
        }


def _invalid(member: Member) -> Malformed:
    return Malformed(f"{member.label} sent an invalid answer about its skills")


def _cut(member: Member, count: int) -> str:
    return f"{member.name} lists only {SKILLS_MAX} skills and commands; its {count} others can be installed by name"


def _sources(rows: Sequence[dict[str, Any]]) -> dict[str, str]:
    """Say where each name that can be installed comes from."""
    return {
        row["name"]: "a prompt that you keep typing" if row["typed"] else f"on {row['from']}"
        for row in rows
        if not row["withheld"]
    }


def _rows(paths: Sequence[tuple[str, str]]) -> Iterator[Row]:
    for agent, path in paths:
        with contained("reading a transcript"):
            rows = last_rows(agent, path, TAIL_BYTES_MAX)
            if all(row.person is not False for row in rows):
                yield from rows

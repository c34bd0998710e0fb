"""Handlers of ``skills``: lists what this machine lacks, shows one in full, and installs the bytes that were shown."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import trio

from mesh.base.codec import Malformed, Struct, encode
from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from mesh.base.ports import Member
from node.base.agents.extras import LIBRARY_AGENT
from node.base.agents.transcript import Row
from node.base.features import Node
from node.base.messages.record import SKILLS_MAX, AskSkills, SkillEntry
from node.base.messages.sync import CHUNK_BYTES, OFFER_BYTES_MAX, Offer, OfferChunk
from node.base.operations.call import Call
from node.base.peers.asking import ask_all
from node.base.peers.machine_names import find_machine
from node.base.supervisor import Supervisor, contained
from node.learning.skills import library
from node.learning.skills.repeats import Repeat, find_repeats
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


class SkillHandlers:
    """Handlers of ``skills``. Nothing is stored: each call asks the other machines again."""

    def __init__(self, node: Node, _: Supervisor) -> None:
        self._node = node
        self._disk = trio.CapacityLimiter(1)
        node.get(RECORD).answers[AskSkills] = self.answer  # Skills share the channel of conversations.

    def agent_dir(self) -> Path:
        """Return the user's Claude Code folder."""
        return self._node.live.current.agent_folders[LIBRARY_AGENT][0]

    async def answer(self, request: AskSkills, send: Send) -> None:
        """Send another machine the list of this one's skills and commands, or one of them."""
        if not request.name:
            for entry in await trio.to_thread.run_sync(library.list_entries, self.agent_dir(), limiter=self._disk):
                await send(entry)
            return
        data = encode(
            await trio.to_thread.run_sync(library.read_offer, self.agent_dir(), request.name, limiter=self._disk)
        )
        for start in range(0, len(data), CHUNK_BYTES):
            await send(OfferChunk(data[start : start + CHUNK_BYTES]))

    async def listed(self, call: Call) -> object:
        """List the skills and commands that this machine lacks, with each machine that has them."""
        taken = await trio.to_thread.run_sync(library.taken_words, self.agent_dir())
        lists, unheard = await self._lists(self._others(None))
        rows: list[dict[str, Any]] = [
            {
                "name": entry.name,
                "node": base32(member.node),
                "from": member.name,
                "typed": None,
                "about": entry.about,
                "withheld": entry.withheld or None,
            }
            for member, entry in lists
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
        return {"skills": rows, "unheard": unheard}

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
        await trio.to_thread.run_sync(library.install, self.agent_dir(), offer, limiter=self._disk)
        return shown | {"installed": True}

    def _others(self, named: str | None) -> list[Member]:
        replica = self._node.replica
        mine = [one for one in replica.members() if one.is_in_fleet and one.node != replica.me.node]
        return mine if named is None else [find_machine(named, mine)]

    async def _lists(self, members: Sequence[Member]) -> tuple[list[tuple[Member, SkillEntry]], list[dict[str, str]]]:
        asked = trio.CapacityLimiter(ASKED_MAX)

        async def ask_one(member: Member) -> list[SkillEntry]:
            async with asked:
                return await self._ask(member, "", SkillEntry, SKILLS_MAX)

        answers = await ask_all(members, ask_one, wait_s=LIST_S)
        found = [
            (member, entry)
            for member, entries in answers.got
            for entry in entries
            if entry.withheld or library.is_name(entry.name)
        ]
        unheard = [
            {"name": one.member.name, "reason": one.sentence(one.member.name)}
            for one in sorted(answers.missing, key=lambda one: one.why == "not_asked")
        ]
        return sorted(found, key=lambda pair: (pair[1].name, pair[0].name)), unheard

    async def _ask(self, member: Member, name: str, shape: type, count_max: int) -> list[Any]:
        found: list[Any] = []

        async def take(message: Struct) -> None:
            if not isinstance(message, shape) or len(found) == count_max:
                raise Malformed(f"{member.label} sent an invalid answer about its skills")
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

    async def _find(self, call: Call) -> tuple[Offer, dict[str, object]]:
        """Fetch what a name means; it may lack its ``skills/`` or ``commands/``."""
        text, source = call.text("name", bytes_max=200).strip("/"), call.optional_text("from", bytes_max=256)
        names = text, f"skills/{text}", f"commands/{text}"
        lists, unheard = await self._lists(self._others(source))
        holders = sorted(
            ((member, entry) for member, entry in lists if entry.name in names), key=lambda pair: bool(pair[1].withheld)
        )
        if holders:
            member, entry = holders[0]
            if entry.withheld:
                raise Refused(f"{member.label} does not hand out {entry.name}: {entry.withheld}", reason="withheld")
            chunks = await self._ask(member, entry.name, OfferChunk, OFFER_BYTES_MAX // CHUNK_BYTES + 1)
            offer = await trio.to_thread.run_sync(
                library.decode_skill_untrusted, b"".join(chunk.data for chunk in chunks)
            )
            if offer.name != entry.name:
                raise Malformed(f"{member.label} sent something else than {entry.name}")
        elif source is None and (typed := [one.offer for one in await self._repeats(set()) if one.offer.name in names]):
            offer = typed[0]
        else:
            raise Usage(
                "; ".join([f"nothing named {text[:60]!r} is offered", *(one["reason"] for one in unheard[:3])]),
                hint="list them: hivemesh lesson skills",
            )
        described = await trio.to_thread.run_sync(library.describe, self.agent_dir(), offer)
        return offer, {
            "name": offer.name,
            "from": holders[0][0].name if holders else None,
            "files": described,
            "digest": library.digest_of(offer),
            "installed": False,
        }


def _rows(paths: Sequence[tuple[str, str]]) -> Iterator[Row]:
    for agent, path in paths:
        with contained("reading a transcript"):
            rows = last_rows(agent, path, TAIL_BYTES_MAX)
            if all(row.person is not False for row in rows):
                yield from rows

"""Both ends of the exchange of notebooks.

A machine only fetches. Its request names its own digests, which makes the other one fetch in turn. Nothing is
acknowledged, so whatever a crash or an absence has interrupted is fetched again.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, field

from mesh.base.errors import Refused
from mesh.base.names import NodeId, TaskId
from mesh.base.ports import Incoming, Member
from mesh.base.throttle import throttle
from node.base.features import Node
from node.base.messages.memory import (
    CHUNK_BYTES,
    MEMORY_MESSAGES,
    REPOSITORIES_MAX,
    AskNotes,
    NotebookChunk,
    NotebookStart,
    NotedRepository,
    NotesReply,
)
from node.base.peers.asking import ask_all, open_conversation
from node.base.peers.channels import Conversation, expected
from node.base.peers.purposes import PURPOSE_MEMORY
from node.base.peers.rights import READ, SPEAK, may
from node.base.peers.serving import request_of
from node.base.wakeup import Wakeup
from node.learning.memory import store
from node.learning.memory.feature import Switch
from node.learning.memory.merge import unpack_untrusted
from node.learning.memory.notebooks import Notebooks
from node.tasks.feature import TASKS
from node.tasks.state.task import REQUESTED, Key

FETCH_S = 30.0
"""Seconds for one machine's answer; the next request goes on behind the notebooks that have come."""
RETRY_S = 30.0
"""Seconds until the machines are asked again after one that is there gave no answer."""
AGAIN_S = 600.0
"""The same if all answered."""
PAUSE_S = 0.5
"""Least pause between two rounds, however often other machines ask."""


@dataclass(slots=True)
class Exchange:
    """Fetches notebooks from the owner's machines, and serves them.

    Attributes:
        on_fetched: Called after notes have arrived.
        due: Starts a round.
        states: ``on``, ``off``, ``full`` or the reason for no answer, for each machine that was asked.
    """

    node: Node
    switch: Switch
    books: Notebooks
    on_fetched: Callable[[], None]
    due: Wakeup = field(default_factory=Wakeup)
    states: dict[NodeId, str] = field(default_factory=dict)
    _seen: dict[tuple[NodeId, bool], set[bytes]] = field(default_factory=dict)

    @property
    def is_on(self) -> bool:
        """True while the person's consent stands."""
        return self.switch.is_on

    def machines(self) -> list[Member]:
        """List the machines that may take part."""
        replica = self.node.replica
        return [one for one in replica.members() if "member" in one.roles and may(READ, replica.me, one)]

    def may_speak(self, member: Member | None) -> bool:
        """Tell whether a machine's notes need no yes."""
        return bool(may(SPEAK, self.node.replica.me, member, self.node.live.rights()))

    async def run(self) -> None:
        """Ask all machines whenever something may be new, until cancelled."""
        while True:
            await self.fetch_all(FETCH_S)
            await throttle(PAUSE_S)
            is_open = any(
                one.state == "live" and self.states.get(one.node) not in ("on", "off", "refused", None)
                for one in self.machines()
            )
            await self.due.wait(RETRY_S if is_open else AGAIN_S)

    async def fetch_all(self, wait_s: float) -> None:
        """Ask all machines once."""
        first = [node for node, state in self.states.items() if state in ("on", "not_asked")]
        answers = await ask_all(self.machines() if self.is_on else (), self.fetch, wait_s=wait_s, first=first)
        self.states |= {one.member.node: one.why for one in answers.missing}

    async def fetch(self, member: Member, task: bytes | None = None) -> NotesReply:
        """Fetch and store a machine's new notebooks. The caller limits the time."""
        # By the right too, so that what had to wait is fetched again when the machine gets it.
        seen = self._seen.setdefault((member.node, self.may_speak(member)), set())
        known = () if self.states.get(member.node) == "full" else tuple(seen)
        request = AskNotes(tuple(self.books.digests), known[:REPOSITORIES_MAX], task)
        async with open_conversation(self.node.channels, member.node, PURPOSE_MEMORY, MEMORY_MESSAGES, request) as talk:
            first = await anext(talk, None)
            state, reply = ("off", NotesReply()) if first is None else ("on", expected(NotesReply, first))
            seen.intersection_update(reply.digests)
            for digest in reply.digests:
                if digest not in (*request.own, *request.seen):
                    size = (await talk.expect(NotebookStart)).size
                    data = await talk.receive_bytes(NotebookChunk, size, CHUNK_BYTES)
                    if not self.is_on:
                        break
                    try:
                        await self.books.run(self._store, member, self.may_speak(member), data)
                    except Refused:
                        state = "full"
                    self.on_fetched()
                seen.add(digest)
        self.states[member.node] = state
        return reply

    def _store(self, member: Member, may_speak: bool, data: bytes) -> None:
        if may_speak:
            self.books.take(*unpack_untrusted(data))
        else:
            self.books.offer(*unpack_untrusted(data), member.node.hex(), member.name)

    async def serve(self, incoming: Incoming) -> None:
        """Send the notebooks that another machine lacks."""
        request, books = request_of(incoming, MEMORY_MESSAGES, AskNotes), self.books
        peer, talk = incoming.channel.peer, Conversation(incoming.channel, MEMORY_MESSAGES)
        of_task = await self.repository_of(TaskId(request.task)) if request.task else None
        await books.run(books.refresh)
        digests, seen = books.digests, self._seen.get((peer, self.may_speak(self.node.replica.member(peer))), ())
        if set(request.own).difference(digests, seen):
            self.due.set()
        await talk.send(NotesReply(tuple(digests), of_task))
        for digest, repository in digests.items():
            if digest not in (*request.own, *request.seen):
                data = await books.run(books.read, store.packed, repository.key)
                await talk.send(NotebookStart(len(data)))
                await talk.send_bytes(NotebookChunk, data, CHUNK_BYTES)

    async def repository_of(self, task: TaskId) -> NotedRepository | None:
        """Return the repository from which this machine sent a task."""
        context = self.node.get(TASKS).context
        found = context.store.get(Key(REQUESTED, context.me, task, 1))
        if found is None or not found.origin:
            return None
        visited = await self.books.run(self.books.visit, os.fsdecode(found.origin))
        return visited[1].repository if visited and not visited[1].problem else None

"""One inbox item in place of the introductions of a new machine that this machine may answer for several others.

It only passes the answer on, so each machine checks the right to give it as for its own item.
"""

from __future__ import annotations

from collections import defaultdict
from functools import partial

import trio

from mesh.base.errors import MeshError
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from mesh.records.kinds import WAITING
from mesh.replica.replica import Replica
from node.base.peers.machine_names import title
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.peers.rights import speak_question
from node.inbox.inbox import InboxItem
from node.inbox.service import InboxService
from node.inbox.sources.questions import Proposal
from node.machines.introductions import describe

ANSWER_S = 10.0
"""Time in which each machine must take the answer; else its own item is listed again."""

_Part = tuple[Member, InboxItem]


class JointIntroductions:
    """Opens and settles those items."""

    def __init__(self, replica: Replica, inbox: InboxService) -> None:
        self._replica = replica
        self._inbox = inbox
        self._keys: set[str] = set()
        self._answered: set[tuple[NodeId, bytes]] = set()
        self._busy = trio.Lock()

    async def run(self) -> None:
        """Keep the items current until cancelled."""
        with self._replica.changes({WAITING, MEMBER_CHANGED}) as changes:
            while True:
                async with self._busy:
                    await self._ask()
                await changes.receive()

    async def _ask(self) -> None:
        me = self._replica.me
        items = {(item.node, item.body.request): item for item in self._inbox.core.items()}
        self._answered &= items.keys()  # Their records stay for a moment after the answer.
        groups: dict[bytes, list[_Part]] = defaultdict(list)
        grouped = set(self._answered)
        for key, item in items.items():
            request = item.body.of_session
            if request is None or not request.introduces or key in self._answered:
                continue
            host = me if item.node == me.node else self._replica.member(item.node)
            may_answer = host is me or (request.takes_lasting and me.node[:4] in request.answerers)
            if request.introduces == me.node:
                grouped.add(key)  # It cannot answer about itself.
            elif host is not None and may_answer:
                groups[request.introduces].append((host, item))
        keys = set()
        for node, parts in groups.items():
            new = self._replica.member(NodeId(node))
            # For a moment, a machine has two items while it replaces one. They are no two decisions.
            is_replacing = len({host.node for host, _ in parts}) < len(parts)
            if new is not None and len(parts) > 1 and not is_replacing:
                proposal = self._proposal(new, sorted(parts, key=lambda part: (part[0].name, part[0].node)))
                await self._inbox.questions.ask_person(proposal)
                keys.add(proposal.key)
                if self._inbox.questions.id_of(proposal.key):
                    grouped |= {(item.node, item.body.request) for _, item in parts}
        for ended in self._keys - keys:
            self._inbox.questions.withdraw(ended)
        if (keys, grouped) != (self._keys, self._inbox.handlers.grouped):
            self._keys = keys
            self._inbox.handlers.grouped = grouped
            self._replica.wake({WAITING})

    def _proposal(self, new: Member, parts: list[_Part]) -> Proposal:
        by_rights = defaultdict(list)
        for host, item in parts:
            assert item.body.of_session is not None
            by_rights[item.body.of_session.inherited].append(host.name)
        ids = ", ".join(f"{item.text_id[:8]} ({host.name})" for host, item in parts)
        hint = f"To choose, allow or deny each: {ids}"
        return Proposal(
            f"introductions {base32(new.node)}",
            speak_question(title(new), ", ".join(host.name for host, _ in parts)),
            f"{describe(new, by_rights)}\n{hint}",
            partial(self._pass_on, parts),
            published=False,
            hints=(hint,),
            settle_limited=partial(self._pass_on, parts, False, is_limited=True),
        )

    async def _pass_on(self, parts: list[_Part], is_allowed: bool, *, is_limited: bool = False) -> str:
        notes = {}

        async def answer(host: Member, item: InboxItem) -> None:
            notes[host.node] = f"{host.label} still asks: it did not answer in time"
            with trio.move_on_after(ANSWER_S):
                try:
                    taken = await self._inbox.core.answer(item, allow=is_allowed, is_limited=is_limited)
                except MeshError as error:
                    notes[host.node] = f"{host.label} did not take it: {error.message}"
                else:
                    notes[host.node] = taken.note
                    self._answered.add((item.node, item.body.request))

        async with self._busy, trio.open_nursery() as nursery:
            for host, item in parts:
                nursery.start_soon(answer, host, item)
        self._replica.wake({WAITING})
        return "; ".join(sorted(set(notes.values())))

"""The inbox item that offers a new machine the right ``sessions``.

The new machine publishes one record for each machine that was there before it, so one that was off learns of it too.
A record gives nothing: it only makes that machine ask its person, once.

The key of an ``introduction`` record is one of these:

- the id of a machine that is to ask whether the author gets ``sessions``; it is renewed daily until then;
- ``i`` and the id of an invite; the body names the machines on which its users get ``sessions``, and those on which
  they must ask;
- ``t`` and the id of an invite or a machine, which the person trusts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Refused, Unreachable
from mesh.base.names import NodeId, base32, suffix
from mesh.base.ports import Member
from mesh.records.kinds import DAY_MS, INTRODUCTION
from node.base.features import Node
from node.base.operations.call import Call
from node.base.peers.machine_names import title
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.peers.rights import (
    SPEAK_WARNING,
    in_words,
    inherited_text,
    must_ask_command,
    must_ask_text,
    speak_question,
)
from node.inbox.sources.questions import NodeQuestions, Proposal
from node.machines.trust import TrustHandlers

LOOK_S = 3_600.0
"""Longest time between two looks at the age of the records."""
SYNC_S = 20.0
"""Longest wait of a new machine for the records of its fleet."""


class Introductions:
    """Introduces this machine to the others, and asks about those that have introduced themselves."""

    def __init__(self, node: Node, trust: TrustHandlers, questions: NodeQuestions) -> None:
        self._replica = node.replica
        self._overlay = node.overlay
        self._sealer = node.sealer
        self._trust = trust
        self._questions = questions
        self._asked: dict[NodeId, str] = {}

    async def introduce(self, call: Call) -> object:
        """Have the owner's machines ask about this one, the inviter only if told so: it may ask at its terminal.

        Returns:
            Those for which the inviter has not answered so far, without the absent ones that were replaced.
        """
        await self._wait_for_members()
        inviter = self._replica.members_now.certificates[self._replica.me.node].issuer
        others = [member for member in self._trust.own_members() if member.node != inviter or call.flag("inviter")]
        for member in others:
            await self._publish(member.node)
        me = self._replica.me
        present = [member for member in others if not self._trust.is_replaced(member)]
        return [base32(member.node) for member in present if not list(self._trust.answers.on(member.node, me))]

    async def run(self) -> None:
        """Keep the items and the records current until cancelled."""
        with self._replica.changes({INTRODUCTION, MEMBER_CHANGED}) as changes:
            while True:
                await self._ask()
                await self._renew()
                with trio.move_on_after(LOOK_S):
                    await changes.receive()

    async def _wait_for_members(self) -> None:
        """A join brings only the admins; the other machines and their states arrive over the first link."""
        links = self._overlay.links
        with trio.move_on_after(SYNC_S), self._replica.changes({MEMBER_CHANGED}) as changes:
            while not any(link.exchange.level.is_set() for link in links.values()):
                with trio.move_on_after(0.1):  # A link can be replaced, so the event of one would not do.
                    await changes.receive()
        if not any(link.exchange.settled.is_set() for link in links.values()):
            raise Unreachable("the list of your other machines has not arrived yet")

    async def _publish(self, reader: bytes) -> None:
        await self._replica.publish(INTRODUCTION, reader, self._sealer.seal(b""))

    async def _renew(self) -> None:
        for entry in self._replica.entries(INTRODUCTION, self._replica.me.node):
            is_due = read_clock().wall_ms - entry.received_ms > DAY_MS
            if is_due and any(member.node == entry.key for member in self._trust.withholding()):
                await self._publish(entry.key)

    async def _ask(self) -> None:
        me, entries = self._replica.me, self._replica.entries(INTRODUCTION)
        if entries:
            await self._trust.follow_answers()
        introduced = {entry.author for entry in entries if entry.key == me.node}
        if not introduced and not self._asked:
            return
        # A right that `config` gave and later takes away must not bring the item back.
        for node in introduced.intersection(self._trust.live.session_answerers()):
            await self._trust.mark_decided(node)
        waiting = {
            member.node: self._proposal(member) for member in self._trust.undecided() if member.node in introduced
        }
        for node in self._asked.keys() - waiting.keys():
            self._questions.withdraw(_key(node))
        for node, proposal in waiting.items():
            if (
                self._asked.get(node) != proposal.what + proposal.text
            ):  # To ask again during its answer would open a second item.
                await self._questions.ask_person(proposal)
        self._asked = {node: proposal.what + proposal.text for node, proposal in waiting.items()}

    def _proposal(self, machine: Member) -> Proposal:
        # No label, which would change with a namesake's state, and the item's id with it.
        here = self._replica.me.name
        inherited = tuple(self._trust.inherited(machine))
        return Proposal(
            _key(machine.node),
            speak_question(title(machine), here),
            describe(machine, {inherited: [here]}),
            partial(self._settle, machine),
            introduces=machine.node,
            inherited=inherited,
            settle_limited=partial(self._dismiss, machine),
        )

    async def _settle(self, machine: Member, is_allowed: bool) -> str:
        if all(member.node != machine.node for member in self._trust.undecided()):
            raise Refused(f"this was decided meanwhile, or {title(machine)} is no longer a member", reason="changed")
        await self._trust.decide(machine, is_allowed=is_allowed)
        outcome = "" if is_allowed else f"{title(machine)} must ask from now on; "
        return f"{outcome}to see or change rights: hivemesh machine trust"

    async def _dismiss(self, machine: Member) -> str:
        await self._trust.mark_decided(machine.node)
        if not self._trust.live.trusted(machine.node):
            return must_ask_text(machine)
        rights = in_words(self._trust.inherited(machine))
        return rights and f"it may still {rights}; to end that, there: {must_ask_command(machine, 'yes')}"


def describe(machine: Member, hosts: Mapping[tuple[str, ...], Sequence[str]]) -> str:
    """Say what an answer decides; ``hosts`` has the names of the machines by the rights that the new one inherits."""
    lines = [f"{machine.name} has joined your fleet. Its key begins with {suffix(machine.node)}.", SPEAK_WARNING]
    lines += [inherited_text(rights, ", ".join(names)) for rights, names in hosts.items() if rights]
    return "\n".join(lines)


def _key(node: NodeId) -> str:
    return f"introduction {base32(node)}"

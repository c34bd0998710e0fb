"""The one inbox item about the person's machines that must ask here, because nobody was asked about them."""

from __future__ import annotations

import math
from dataclasses import dataclass
from functools import partial

import trio

from mesh.base.ports import Member
from mesh.join.invite_issuer import InviteIssuer
from mesh.records.kinds import INTRODUCTION
from mesh.replica.replica import Replica
from node.base.peers.machine_names import title
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.peers.rights import BY_TRUST, in_words
from node.inbox.sources.questions import NodeQuestions, Proposal
from node.machines.trust import TrustHandlers

QUIET_S = 15.0
"""Time without a further join before the item names a machine, so that thirty joins are one notice."""
RENEW_S = 3_600.0
"""Longest time between two looks at the age of the answers about open invites."""
_KEY = "undecided machines"


@dataclass(frozen=True, slots=True)
class ScriptedJoins:
    """Opens and settles that item."""

    replica: Replica
    issuer: InviteIssuer
    trust: TrustHandlers
    questions: NodeQuestions

    async def run(self) -> None:
        """Keep the item current until cancelled."""
        seen = {machine.node for machine in self._waiting()}
        due_s = -math.inf
        with self.replica.changes({INTRODUCTION, MEMBER_CHANGED}) as changes:
            while True:
                await self.trust.answers.renew(invite.body.invite for invite in self.issuer.open())
                waiting = self._waiting()
                if any(machine.node not in seen for machine in waiting):
                    due_s = trio.current_time() + QUIET_S
                seen = {machine.node for machine in waiting}
                wait_s = due_s - trio.current_time()
                if not waiting:
                    self.questions.withdraw(_KEY)
                elif wait_s <= 0:
                    await self.questions.ask_person(self._proposal(waiting))
                with trio.move_on_after(wait_s if wait_s > 0 else RENEW_S):
                    await changes.receive()

    def _waiting(self) -> list[Member]:
        """List the undecided machines, without those that have an item of their own."""
        me = self.replica.me.node
        introduced = {entry.author for entry in self.replica.entries(INTRODUCTION) if entry.key == me}
        return [machine for machine in self.trust.unanswered() if machine.node not in introduced]

    def _proposal(self, machines: list[Member]) -> Proposal:
        me = self.replica.me
        rights = {right for machine in machines for right in self.trust.inherited(machine)}
        lines = [
            "You have not trusted them yet, so each of their tasks, terminals and updates needs your approval.",
            f"After a yes they may, on {me.name}: {in_words([*rights, BY_TRUST[0]])}.",
        ]
        if "admin" in me.roles:
            lines.append("They also get what your other machines allow to all. A no revokes their invite.")
        lines.append("To trust only one: hivemesh machine trust MACHINE --must-ask no")
        return Proposal(
            _KEY,
            f"Trust {', '.join(map(title, machines))} like your other machines?",
            "\n".join(lines),
            partial(self._settle, machines),
            published=False,  # Those machines could deny it, or learn that it was seen.
        )

    async def _settle(self, machines: list[Member], is_allowed: bool) -> str:
        unanswered = {machine.node for machine in self.trust.unanswered()}
        for machine in machines:
            if machine.node not in unanswered:
                continue
            if is_allowed:
                await self.trust.set_trusted(machine.node, BY_TRUST)
                await self.trust.answers.trust(machine.node)
                continue
            await self.trust.decide(machine, is_allowed=False)
            if invite := self.trust.answers.invite_of(machine):
                await self.issuer.close(invite)
        return "to see or change rights: hivemesh machine trust"

"""The inbox item about an invite with which machines have become members, and nobody was asked about their rights."""

from __future__ import annotations

import json
from collections import defaultdict
from dataclasses import dataclass
from functools import partial

import trio

from mesh.base.db import Connection, Database
from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.join.invite_issuer import InviteIssuer
from mesh.records.invite import InviteBody
from mesh.records.kinds import INTRODUCTION, Role
from mesh.replica import store
from mesh.replica.replica import Replica
from node.base.peers.machine_names import title
from node.base.peers.member_changes import MEMBER_CHANGED
from node.inbox.sources.questions import NodeQuestions, Proposal
from node.machines.trust import TrustHandlers

ONE_MACHINE_AFTER_S = 3_600
"""Time in which a person who adds one lasting machine can settle its rights, before the item comes."""
LOOK_S = 600.0
"""Longest time between two looks at that age."""
_FACT = "watched invites"
"""Entry in ``mesh.db``: for each invite whose item is unanswered, the seconds between a join and the item."""


@dataclass(frozen=True, slots=True)
class ScriptedJoins:
    """Opens and settles those items, on the machine that made the invite."""

    database: Database
    replica: Replica
    issuer: InviteIssuer
    trust: TrustHandlers
    questions: NodeQuestions

    async def watch(self, invite: InviteBody) -> None:
        """Note an invite, if it is for members of this owner."""
        if invite.mine and invite.roles & Role.MEMBER:
            is_for_one = invite.uses == 1 and invite.life_s is None
            await self._store(invite.invite, ONE_MACHINE_AFTER_S if is_for_one else 0)

    async def run(self) -> None:
        """Keep the items current until cancelled."""
        if store.fact(self.database.reader, _FACT) is None:
            for invite in self.issuer.open():  # An older version has made these.
                await self.watch(invite.body)
        with self.replica.changes({INTRODUCTION, MEMBER_CHANGED}) as changes:
            while True:
                await self._ask()
                with trio.move_on_after(LOOK_S):
                    await changes.receive()

    def _watched(self) -> dict[bytes, int]:
        stored = json.loads(store.fact(self.database.reader, _FACT) or b"{}")
        return {bytes.fromhex(invite): after_s for invite, after_s in stored.items()}

    async def _store(self, invite: bytes, after_s: int | None) -> None:
        """Begin to watch an invite, or with None end that."""

        def change(connection: Connection) -> None:
            stored = json.loads(store.fact(connection, _FACT) or b"{}") | {invite.hex(): after_s}
            kept = {key: value for key, value in stored.items() if value is not None}
            store.put_fact(connection, _FACT, json.dumps(kept).encode())

        await self.database.write(change)

    async def _ask(self) -> None:
        if not (watched := self._watched()):
            return
        # Before the members are read, since a join closes its invite first.
        unexpired = {invite.body.invite: invite for invite in self.issuer.unexpired()}
        unasked = self._unasked()
        now_s, certificates = self.replica.now_ms() // 1000, self.replica.members_now.certificates
        for invite, after_s in watched.items():
            is_open = invite in unexpired and unexpired[invite].uses_left > 0
            # A CI job is soon over, but its link admits the next one.
            machines = [machine for machine in unasked[invite] if is_open or machine.state != "expired"]
            first = min(machines, key=lambda machine: certificates[machine.node].not_before_s, default=None)
            if first is not None and now_s >= certificates[first.node].not_before_s + after_s:
                await self.questions.ask_person(self._proposal(invite, first))
                continue
            self.questions.withdraw(_key(invite))
            if first is None and invite not in unexpired:
                await self._store(invite, None)

    def _unasked(self) -> dict[bytes | None, list[Member]]:
        """List the undecided machines by their invite, without those that had this one ask about them."""
        me = self.replica.me.node
        introduced = {entry.author for entry in self.replica.entries(INTRODUCTION) if entry.key == me}
        undecided = {member.node for member in self.trust.undecided()}
        by_invite = defaultdict(list)
        for node, certified in self.replica.members_now.certificates.items():
            member = self.replica.member(node)
            if member is None or node in introduced:
                continue
            if node in undecided or (member.is_ephemeral and member.state == "expired"):
                by_invite[certified.invite].append(member)
        return by_invite

    def _proposal(self, invite: bytes, first: Member) -> Proposal:
        # Only the first machine is named, so that thirty joins are one item and one notice.
        hosts = ", ".join(host.unique_name for host in (self.replica.me, *self.trust.answers_for()))
        lines = [
            f"{title(first)} has joined with it, and nobody was asked. So may any machine that has the link.",
            self.trust.describe_new(is_ephemeral=first.is_ephemeral),
            f"A yes leaves that so. A no revokes the invite, and its machines must ask on {hosts}.",
        ]
        what = f"May the machines of invite {base32(invite)[:12]} keep their rights?"
        return Proposal(
            _key(invite),
            what,
            "\n".join(lines),
            partial(self._settle, invite),
            published=False,  # Those machines could deny it, or learn that it was seen.
        )

    async def _settle(self, invite: bytes, is_allowed: bool) -> str:
        note = "to see or change rights: hivemesh machine trust"
        if not is_allowed:
            await self.issuer.close(invite)
            hosts = [self.replica.me, *self.trust.answers_for()]
            await self.trust.answers.publish(invite, (), [host.node for host in hosts])
            await self.trust.follow_answers()
            note = (
                f"the invite is revoked, and its machines must ask on {', '.join(host.label for host in hosts)}; "
                "for any other machine, type there: hivemesh machine trust MACHINE --must-ask yes"
            )
        await self._store(invite, None)
        return note


def _key(invite: bytes) -> str:
    return f"invite {base32(invite)}"

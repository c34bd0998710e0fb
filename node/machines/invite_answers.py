"""A person's answer about the machines of one invite, for several of their machines at once.

The inviter publishes it, so that it reaches machines that are off, and can precede the join. A record gives nothing:
each machine follows it only if its author has there all that the answer passes on.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

from mesh.base.clock import read_clock
from mesh.base.codec import Count, Malformed, Size, decode_untrusted, encode
from mesh.base.names import NodeId
from mesh.base.ports import Entry, Member, Sealer
from mesh.records.kinds import DAY_MS, INTRODUCTION, rule_of
from mesh.replica.replica import Replica

HOSTS_MAX = 32
"""Machines for which one answer is given; further ones ask in the inbox."""
_KEY = b"i"
"""Precedes the id of the invite; an introduction, which has the same kind of record, has a machine's id."""
_TRUST_KEY = b"t"
"""Precedes the id of an invite or machine that got a yes. The key says all, since workers cannot read a body."""
_Hosts = Annotated[tuple[Annotated[bytes, Size(4, 4)], ...], Count(HOSTS_MAX)]


@dataclass(frozen=True, slots=True)
class InviteAnswer:
    """The machines, by the start of their ids, on which the new ones get ``sessions``, and on which they must ask."""

    yes_on: _Hosts
    no_on: _Hosts


@dataclass(frozen=True, slots=True)
class InviteAnswers:
    """Publishes and reads the answers."""

    replica: Replica
    sealer: Sealer

    async def publish(self, invite: bytes, yes_on: Iterable[NodeId], no_on: Iterable[NodeId]) -> None:
        """Publish the answer about an invite of this machine."""
        answer = InviteAnswer(tuple(node[:4] for node in yes_on), tuple(node[:4] for node in no_on))
        await self.replica.publish(INTRODUCTION, _KEY + invite, self.sealer.seal(encode(answer)))

    async def trust(self, invite_or_node: bytes) -> None:
        """Publish that the person trusts a machine, or all of an invite, like their others; only admins are heard."""
        if "admin" in self.replica.me.roles:
            await self.replica.publish(INTRODUCTION, _TRUST_KEY + invite_or_node, self.sealer.seal(b""))

    async def renew(self, invites: Iterable[bytes]) -> None:
        """Publish the answers about some invites again, which can be open for longer than a record lives."""
        wanted = set(invites)
        for entry in self.replica.entries(INTRODUCTION, self.replica.me.node):
            if entry.key[1:] in wanted and read_clock().wall_ms - entry.received_ms > DAY_MS:
                await self.replica.publish(INTRODUCTION, entry.key, entry.body)

    def trusting(self, machine: Member) -> Iterator[Member]:
        """Yield the admins on which the person has said yes to a machine; for its invite, only the issuer counts."""
        certified = self.replica.members_now.certificates[machine.node]
        for entry in self.replica.entries(INTRODUCTION):
            is_of_invite = entry.key == _TRUST_KEY + (certified.invite or b"") and entry.author == certified.issuer
            if is_of_invite or entry.key == _TRUST_KEY + machine.node:
                author = self.replica.member(entry.author)
                if author is not None and author.is_in_fleet and "admin" in author.roles:
                    yield author

    def invite_of(self, machine: Member) -> bytes | None:
        """Return the id of the invite with which a machine has joined."""
        return self.replica.members_now.certificates[machine.node].invite

    def on(self, host: NodeId, machine: Member) -> Iterator[tuple[Member, bool]]:
        """Yield the answers about a machine for one host, each with its author.

        Only the issuer of the machine's certificate can say yes, since another admin could copy the id of its invite. A
        no outlasts a renewal by another admin.
        """
        certified = self.replica.members_now.certificates[machine.node]
        for entry in self.replica.entries(INTRODUCTION) if certified.invite else ():
            author = self.replica.member(entry.author) if entry.key == _KEY + (certified.invite or b"") else None
            if author is None or "admin" not in author.roles or (answer := self._read(entry)) is None:
                continue
            if host[:4] in answer.no_on:
                yield author, False
            elif host[:4] in answer.yes_on and author.node == certified.issuer:
                yield author, True

    def _read(self, entry: Entry) -> InviteAnswer | None:
        if (plain := self.sealer.unseal(entry.body, entry.author)) is not None:
            with suppress(Malformed):
                return decode_untrusted(InviteAnswer, plain, bytes_max=rule_of(INTRODUCTION).body_bytes_max)
        return None

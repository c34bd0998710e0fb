"""Soft claims between the owner's machines: in the records of the sessions, and on request what does not fit there."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress

import trio

from mesh.base.errors import MeshError, PeerFault
from mesh.base.names import NodeId, base32
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Channels, Member, Sealer
from mesh.base.printable import one_line
from mesh.records.kinds import SESSION
from mesh.replica.replica import Replica
from node.base.agents.transcript import fit
from node.base.messages.claims import CLAIM_MESSAGES, ClaimRow, ClaimsEnd, ClaimsRequest
from node.base.peers.asking import ask_all, closed_with, open_channel
from node.base.peers.machine_names import machine_by_id
from node.base.peers.on_demand import link_s
from node.base.peers.purposes import NO_CLAIMS, PURPOSE_CLAIMS
from node.base.supervisor import Supervisor, contained
from node.coordination.claims.claim import LIFE_S_MAX, Claim
from node.coordination.claims.paths import is_valid_path
from node.coordination.roles.proven_caller import Party
from node.sessions.publishing.session_records import remote_bodies_untrusted
from node.sessions.status.summary import CLAIMED_MAX, CLAIMED_PATHS_MAX, ClaimedBody, SessionBody

RECORD_BYTES_MAX = 512
"""Bytes of paths in a session's record, the latest first; other machines ask for the rest."""
ROWS_MAX = 10_000
"""Claims that one machine sends; further ones are left out."""
ASK_S = PURPOSE_CLAIMS.serve_s
"""Seconds that a machine has to send its claims, besides the time to connect to it; then those of its records stand in.
"""
KEPT_S = 10.0
"""Seconds for which the gate uses a machine's answer, unless records change."""
GATE_S = 0.3
"""Seconds that a write waits for such an answer; it then goes on without the warning."""


def claimed_bodies(claims: Sequence[Claim]) -> tuple[ClaimedBody, ...]:
    """Describe the held claims of a session for its record."""
    grouped: dict[tuple[str, str], list[str]] = {}
    for claim in sorted(claims, key=lambda claim: -claim.since_ms):
        if claim.repository and claim.state == "held":
            grouped.setdefault((claim.repository, claim.branch), []).extend(claim.paths)
    bodies, left = [], RECORD_BYTES_MAX
    for (repository, branch), paths in list(grouped.items())[:CLAIMED_MAX]:
        kept = []
        for path in paths[:CLAIMED_PATHS_MAX]:
            if (size := len(path.encode()) + 2) <= left:
                kept.append(path)
                left -= size
        bodies.append(ClaimedBody(bytes.fromhex(repository), fit(branch, 64), tuple(kept), len(kept) < len(paths)))
    return tuple(bodies)


def claim_row(claim: Claim, now_ms: int) -> ClaimRow:
    """Describe a claim for another machine."""
    holder = claim.holder
    return ClaimRow(
        claim.id,
        claim.repository,
        claim.project,
        fit(claim.branch, 128),
        claim.paths,
        holder.kind,
        holder.agent,
        fit(holder.session, 128),
        holder.task,
        holder.role,
        claim.why,
        max(0, now_ms - claim.since_ms),
        max(0, claim.expires_ms - now_ms),
        claim.state == "queued",
        claim.automatic,
    )


def claim_of_untrusted(data: bytes, node: str, name: str, now_ms: int) -> Claim | None:
    """Decode one message of another machine's reply; None at its end.

    Raises:
        PeerFault, Malformed: It is no valid claim.
    """
    row = CLAIM_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    if isinstance(row, ClaimsEnd):
        return None
    if not isinstance(row, ClaimRow) or not row.paths or not all(map(is_valid_path, row.paths)) or not row.id.isalnum():
        raise PeerFault("it sent an invalid claim")
    agent, session, task, role, project = (
        one_line(text, 128) for text in (row.agent, row.session, row.task, row.role, row.project)
    )
    holder = Party(
        "person" if row.kind == "person" else "task" if row.kind == "task" else "session",
        node,
        name,
        agent,
        session,
        task,
        role,
        project,
    )
    return Claim(
        row.id,
        "soft",
        row.repository,
        project,
        row.paths,
        holder,
        max(0, now_ms - row.age_ms),
        now_ms + min(row.left_ms, 1000 * LIFE_S_MAX),
        row.why,
        "queued" if row.queued else "held",
        branch=row.branch,
        automatic=row.automatic,
    )


async def send_claims(channel: Channel, claims: Iterable[Claim], now_ms: int) -> None:
    """Answer the request of another machine."""
    for claim in list(claims)[:ROWS_MAX]:
        await channel.send(CLAIM_MESSAGES.encode(claim_row(claim, now_ms)))
    await channel.send(CLAIM_MESSAGES.encode(ClaimsEnd()))


class Elsewhere:
    """The soft claims of the owner's other machines."""

    def __init__(self, replica: Replica, sealer: Sealer, channels: Channels, nursery: Supervisor) -> None:
        self._replica, self._sealer, self._channels, self._nursery = replica, sealer, channels, nursery
        self._changed = replica.changes({SESSION})
        self._bodies: list[tuple[NodeId, SessionBody]] | None = None
        self._answers: dict[NodeId, list[Claim]] = {}
        self._asked: dict[NodeId, tuple[float, object, trio.Event]] = {}

    def _members(self) -> dict[NodeId, Member]:
        return {
            one.node: one
            for one in self._replica.members()
            if one.is_in_fleet and one.state == "live" and one.node != self._replica.me.node
        }

    def _records(self) -> list[tuple[Member, SessionBody]]:
        with suppress(trio.WouldBlock):
            self._changed.receive_nowait()
            self._bodies = None
        if self._bodies is None:
            found = remote_bodies_untrusted(self._replica.entries(SESSION), self._replica.me.node, self._sealer)
            self._bodies = [(node, body) for node, body, _ in found if body.claimed]
        members = self._members() if self._bodies else {}
        return [(members[node], body) for node, body in self._bodies if node in members]

    def has_any(self) -> bool:
        """Return whether a session of another machine has a claim."""
        return bool(self._records())

    async def held(self, repository: str) -> list[Claim]:
        """List the claims of the sessions in a repository; those from records have neither id nor times."""
        found: list[Claim] = []
        partly: dict[NodeId, tuple[Member, list[object]]] = {}
        for member, body in self._records():
            holder = Party("session", base32(member.node), member.name, body.agent, one_line(body.session, 64))
            for one in (one for one in body.claimed if one.repository.hex() == repository):
                found.append(
                    Claim(
                        "",
                        "soft",
                        repository,
                        "",
                        tuple(filter(is_valid_path, one.paths)),
                        holder,
                        0,
                        0,
                        branch=one.branch,
                    )
                )
                if one.more:
                    partly.setdefault(member.node, (member, []))[1].append(one)
        with trio.move_on_after(GATE_S):
            for done in [self._refresh(member, version) for member, version in partly.values()]:
                await done.wait()
        return found + [
            claim
            for node in partly
            for claim in self._answers.get(node, ())
            if (claim.repository, claim.state) == (repository, "held")
        ]

    def _refresh(self, member: Member, version: object) -> trio.Event:
        async def ask(done: trio.Event) -> None:
            with contained("claims"):
                self._answers[member.node] = await self.ask(member) or []
            done.set()

        at_s, known, done = self._asked.get(member.node, (0.0, None, trio.Event()))
        if known is None or (done.is_set() and (known != version or trio.current_time() > at_s + KEPT_S)):
            self._asked[member.node] = trio.current_time(), version, (done := trio.Event())
            self._nursery.start_soon(ask, done)
        return done

    async def ask(self, member: Member, free: str = "") -> list[Claim] | None:
        """Ask a machine for its claims, or to end one; None if it does not answer."""
        found: list[Claim] = []
        try:
            with trio.move_on_after(ASK_S + link_s(member)):
                request = CLAIM_MESSAGES.encode(ClaimsRequest(free))
                async with open_channel(self._channels, member.node, PURPOSE_CLAIMS, request) as channel:
                    origin = base32(member.node), member.name, self._replica.now_ms()
                    while len(found) < ROWS_MAX and (
                        claim := claim_of_untrusted(await channel.receive() or b"", *origin)
                    ):
                        found.append(claim)
                return found
        except MeshError as error:
            if closed_with(error, NO_CLAIMS):
                return []
        return None

    async def listed(self) -> tuple[list[Claim], list[str]]:
        """Ask the machines that are live; returns their claims, and the names of those that are down or did
        not answer.
        """
        with_claims = {member.node for member, _ in self._records()}
        may_claim = {
            one.node: one
            for one in self._replica.members()
            if one.is_in_fleet and "member" in one.roles & self._replica.me.roles
        }
        answers = await ask_all(self._members().values(), self.ask, first=with_claims)
        unheard = [one.member for one in answers.missing if one.member.node in with_claims]
        unheard += [one for one in may_claim.values() if one.state != "live"]
        unheard += [one for one, claims in answers.got if claims is None and one.node in with_claims | may_claim.keys()]
        return [claim for _, claims in answers.got for claim in claims or ()], sorted(one.name for one in unheard)

    async def free(self, claim: Claim) -> bool:
        """End a claim on its machine; returns whether that answered."""
        member = machine_by_id(claim.holder.node, self._members().values())
        return member is not None and await self.ask(member, claim.id) is not None

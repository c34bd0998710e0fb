"""The issuing side of invites: creates invite links and lets machines join that use them.

One use of an invite is spent in the transaction that stores the new machine's certificate. So an acknowledged join
survives any crash, and an invite with one use admits at most one machine.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

import trio

from mesh.base.clock import Now
from mesh.base.codec import decode_untrusted
from mesh.base.crypto import Entropy
from mesh.base.db import Database
from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId, base32, clean_name, fingerprint_text, node_id, suffix
from mesh.join.code_store import CodeStore
from mesh.join.confirm import JoinApprovals, JoinQuestion
from mesh.join.pair_session import PairSessions
from mesh.join.pake import is_code_hello
from mesh.join.pipe import JoinPipe, next_message
from mesh.join.protocol import (
    ENDED_RULES_MAX,
    JOIN_MESSAGE_BYTES_MAX,
    NETWORK_KEYS_MAX,
    REFUSALS,
    SNAPSHOT_MAX,
    TRUSTED_MAX,
    WAIT,
    Issuer,
    JoinGrant,
    JoinRequest,
    invite_of_untrusted,
    refusal_of,
)
from mesh.join.sas import Introduction, is_pair_hello
from mesh.records.certificates import Certified, Genesis
from mesh.records.invite import ADDRESSES_MAX, BadInvite, InviteBody, OpenInvite, write_link
from mesh.records.kinds import CERTIFICATE, EPOCH, EXPULSION, Category, Role
from mesh.replica import store
from mesh.replica.group_keys import KEYLESS, GroupKeys, may_read
from mesh.replica.keystore import Identity
from mesh.replica.replica import Replica

JOINING_MAX = 4
"""Maximum number of machines that join at a time with a valid invite; the next ones wait, as long as the listener lets
them.
"""

log = logging.getLogger(__name__)


class InviteIssuer:
    """Creates invites on this node, and serves the machines that join.

    Args:
        database: The open ``mesh.db``.
        identity: This machine's keys and mesh.
        replica: This machine's copy of the records.
        read_clock: Reads both clocks.
        entropy: Source of randomness.
        keyring: The network and group keys.
        suspended: Returns whether no machine may join now, because this node was restored from a backup in
            which used invites seem unused.

    Attributes:
        ended_rules: Lists the ids of the rules that a new machine of this owner is not to take from others.
        trusted: Lists the machines that it is to trust.
    """

    def __init__(
        self,
        database: Database,
        identity: Identity,
        replica: Replica,
        read_clock: Callable[[], Now],
        entropy: Entropy,
        keyring: GroupKeys,
        suspended: Callable[[], bool] = lambda: False,
    ) -> None:
        self._suspended = suspended
        self.ended_rules: Callable[[], tuple[bytes, ...]] = tuple
        self.trusted: Callable[[], tuple[bytes, ...]] = tuple
        self.codes = CodeStore(database, read_clock, entropy)
        self.meeting = PairSessions(database, read_clock, entropy)
        self.assent = JoinApprovals()
        self._joining = trio.CapacityLimiter(JOINING_MAX)
        self._tried_again: set[bytes] = set()
        self._database = database
        self._identity = identity
        self._replica = replica
        self._read_clock = read_clock
        self._entropy = entropy
        self._keyring = keyring

    def is_open(self) -> bool:
        """Return whether ``/join`` exists now: an invite has not expired, or this machine waits for one to pair with.

        Used invites count too, so that a later machine gets the reason, and the user of this one a warning.
        """
        return self.meeting.waits or (
            not self._suspended() and store.has_unexpired_invite(self._database.reader, self._now_s())
        )

    def warnings(self) -> tuple[str, ...]:
        """List warnings for the user: codes that wrong attempts burned, and invites that further machines tried after
        their last use.
        """
        burned = self.codes.burned()
        burned_codes = "an invite code was" if burned == 1 else f"{burned} invite codes were"
        found = [f"{burned_codes} burned after three wrong attempts; make a new one, or use the link"] if burned else []
        for invite in self._tried_again:
            joined = [
                c
                for c in self._replica.members_now.certificates.values()
                if c.invite == invite and not self._replica.members_now.is_out(c)
            ]
            if joined and store.invite(self._database.reader, invite) is not None:
                names = ", ".join(f"{c.name} ({fingerprint_text(c.public_key)})" for c in joined)
                found.append(
                    f"another machine tried to join with invite {base32(invite)[:8]} after {names} had used it; "
                    f"if you do not know {joined[0].name}: hivemesh machine remove {joined[0].name}"
                )
        return tuple(found)

    def find(self, text: str) -> OpenInvite | None:
        """Find an invite created on this machine by its id in base32."""
        return next((i for i in store.invites(self._database.reader) if base32(i.body.invite) == text), None)

    def open(self) -> list[OpenInvite]:
        """List the invites that can still be used."""
        return [invite for invite in self.unexpired() if invite.uses_left > 0]

    def unexpired(self) -> list[OpenInvite]:
        """List the invites that have not expired, used ones included."""
        return [invite for invite in store.invites(self._database.reader) if invite.body.expires_s >= self._now_s()]

    async def mint(
        self,
        *,
        for_person: str | None,
        roles: Role,
        uses: int,
        ttl_s: int,
        addresses: Sequence[str],
        life_s: int | None = None,
        asks: bool = False,
    ) -> tuple[str, InviteBody]:
        """Create an invite link. Creating it is the approval of whoever uses it.

        Args:
            for_person: Another person's name, or None for a further machine of this owner.
            roles: Roles of the new machine; never admin.
            uses: 1 to 100.
            ttl_s: For how many seconds it can be used.
            addresses: Where this machine listens; if empty, the new machine searches the local network.
            life_s: Time for which an ephemeral machine stays a member; None for a permanent one.
            asks: True if a user on this machine must approve each machine that uses it.

        Returns:
            The link and its content.

        Raises:
            Refused: This machine may not invite, or too many invites are open.
        """
        self.check_may_mint(mine=for_person is None)
        body = InviteBody(
            version=1,
            mesh=self._identity.mesh,
            issuer_key=self._identity.node.public,
            invite=self._entropy(16)
            if for_person is not None or may_read(roles)
            else self._entropy(16 - len(KEYLESS)) + KEYLESS,
            seed=self._entropy(16),
            roles=int(roles),
            uses=uses,
            expires_s=self._read_clock().wall_s + ttl_s,
            mine=for_person is None,
            owner_name=for_person or self._replica.me.owner_name,
            addresses=tuple(addresses[:ADDRESSES_MAX]),
            life_s=life_s,
        )
        link = write_link(self._identity.node, body)
        if not await self._database.write(store.add_invite, body, asks=asks):
            raise Refused("too many invites are open", reason="limit", hint="wait until some expire")
        return link, body

    async def close(self, invite: bytes) -> Certified | None:
        """Close an invite, so that it cannot be used any more.

        Returns:
            The certificate of the machine that joined with it, if there is one.
        """
        await self._database.write(store.close_invite, invite)
        return next((c for c in self._replica.members_now.certificates.values() if c.invite == invite), None)

    def standing(self, *, alone: bool) -> Introduction:
        """Make the introduction that this machine sends to another one during pairing.

        Args:
            alone: True if it may leave its mesh: it has no other machine and no unfinished task there.
        """
        able = True
        try:
            self.check_may_mint(mine=True)
        except Refused:
            able = False
        own = self._replica.me
        founded = decode_untrusted(Genesis, self._identity.genesis, bytes_max=200)
        return Introduction(
            own.name, self._identity.mesh, self._identity.node.public, own.owner_name, founded.created_s, alone, able
        )

    def check_may_mint(self, *, mine: bool) -> None:
        """Check that this machine may invite another one.

        Args:
            mine: True if the new machine is to belong to this owner.

        Raises:
            Refused: It may not invite.
        """
        own = self._replica.me
        if own.state == "expelled":
            raise Refused(
                "this machine was expelled from its mesh, so it cannot invite",
                reason="expelled",
                hint="run `invite` on an admin machine",
            )
        if self._suspended():
            raise Refused(
                "this machine was restored from a backup, or its file hivemesh.mark was deleted; "
                "new machines cannot join until it has synced with another one",
                reason="restored",
                hint=(
                    "connect it to another machine of the mesh, or accept the restored state: "
                    "hivemesh doctor --accept-restore"
                ),
            )
        if not self._replica.may(Role.ADMIN):
            raise Refused(
                "only an admin machine can invite",
                reason="role",
                hint=(
                    f"run `invite` on {self._replica.describe_admins()}; "
                    "or, if one has the root key, promote this one, there: "
                    f"hivemesh machine key promote {own.name}{self._replica.advise_without_admin()}"
                ),
            )
        if mine and self._identity.owner is None:
            raise Refused(
                f"{own.owner_name}'s owner key is not on this machine",
                reason="owner_key",
                hint=(
                    "run `invite` on a machine that has the key; or send the key from it, there: "
                    f"hivemesh machine key promote {own.name}"
                ),
            )
        if mine and not self._keyring.has_group_key():
            raise Refused(
                "this machine has not got its owner's group key yet",
                reason="owner_key",
                hint="connect it to another member of yours, then try again",
            )

    async def serve(self, pipe: JoinPipe, admitted: Callable[[], None] = lambda: None) -> None:
        """Serve one machine that joins, until it is a member or was refused.

        Args:
            pipe: A connection to ``/join``; the caller limits its time and closes it.
            admitted: Called once the first message fits an open invite or code, or a machine to pair with.

        Raises:
            PeerFault, Refused: The machine could not join; no use of the invite was spent before its confirmation.
            Unreachable: The connection ended.

        If cancelled: a use of the invite is spent only if the certificate is stored too.
        """
        await self.answer(await next_message(pipe), pipe, admitted)

    async def serve_forwarded(self, hello: bytes, pipe: JoinPipe, forwarder: NodeId) -> None:
        """Serve a machine that joins through a member. Only a J1 is accepted, so that no member can guess at a code."""
        invite_of_untrusted(hello)
        await self.answer(hello, pipe, lambda: None, forwarder)

    async def answer(
        self, hello: bytes, pipe: JoinPipe, admitted: Callable[[], None], forwarder: NodeId | None = None
    ) -> None:
        """Do what :meth:`serve` does after the first message."""
        if is_pair_hello(hello):
            await self.meeting.serve(hello, pipe, admitted)
            return
        if self._suspended():
            raise Refused(
                "this node was restored from a backup; new machines cannot join until it has synced with another "
                "member",
                reason="restored",
            )
        if is_code_hello(hello):
            await self.codes.serve(hello, pipe, admitted)
            return
        invite = store.invite(self._database.reader, invite_of_untrusted(hello))
        if invite is None:
            raise BadInvite("that invite is not known on this machine", reason="unknown")
        me = self._identity.node_id
        issuer = Issuer(
            invite,
            self._identity.node,
            self._identity.owner if invite.body.mine else None,
            self._identity.genesis,
            self._replica.members_now.chain_of(me),
            entropy=self._entropy,
            owners=self._replica.members_now.owners,
        )
        try:
            reply = issuer.accept_untrusted(hello, now_s=self._now_s())
        except BadInvite as refused:
            await self._refuse(pipe, invite.body.invite, refused)
            raise
        async with self._joining:
            admitted()
            await pipe.send(reply)
            await self._admit(pipe, invite, issuer, forwarder)

    async def _admit(self, pipe: JoinPipe, invite: OpenInvite, issuer: Issuer, forwarder: NodeId | None) -> None:
        """Make a machine a member that has proved that it has the invite."""
        offer, request = issuer.offer_untrusted(await next_message(pipe))
        await pipe.send(offer)
        confirmation = await next_message(pipe)
        if invite.asks:
            await self._wait_for_approval(pipe, invite.body.invite, request)
        wire = issuer.certificate_untrusted(confirmation, now_s=self._now_s())
        record = self._replica.sign(CERTIFICATE, node_id(request.public_key), wire)
        now_ms = self._read_clock().wall_ms

        with trio.CancelScope(shield=True):
            # A certificate on the disk must also be applied here, even if the connection ends at this moment.
            spent = await self._database.write(store.spend_invite, invite.body.invite, record, now_ms)
            if spent:
                await self._replica.publish_signed([record])
        if not spent:
            used = refusal_of(b"HJ-used")
            await self._refuse(pipe, invite.body.invite, used)
            raise used
        log.info("%s joined by invite %s", suffix(node_id(request.public_key)), base32(invite.body.invite)[:8])
        fleet_key = self._keyring.first_key_for(Role(invite.body.roles)) if invite.body.mine else None
        ended = self.ended_rules()[:ENDED_RULES_MAX] if invite.body.mine else ()
        trusted = self.trusted()[:TRUSTED_MAX] if invite.body.mine else ()
        grant = JoinGrant(record.wire, self._gates(), fleet_key, self._snapshot(forwarder), forwarder, ended, trusted)
        await pipe.send(issuer.grant(grant))

    async def _wait_for_approval(self, pipe: JoinPipe, invite: bytes, request: JoinRequest) -> None:
        """Wait until the user approves this machine; a refusal or no answer closes the invite."""
        question = JoinQuestion(clean_name(request.name), pipe.remote, fingerprint_text(request.public_key))
        await pipe.send(WAIT)
        log.info("%s waits for approval to join by invite %s", suffix(node_id(request.public_key)), base32(invite)[:8])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_until_gone, pipe, nursery.cancel_scope)
            await self.assent.ask(invite, question)
            nursery.cancel_scope.cancel()
        if not question.allowed:
            await self.close(invite)
            denied = refusal_of(b"HJ-denied")
            await self._refuse(pipe, invite, denied)
            raise denied

    async def _refuse(self, pipe: JoinPipe, invite: bytes, refused: BadInvite) -> None:
        """Send a refusal to a machine that has the invite."""
        if refused.reason == "used":
            self._tried_again.add(invite)
            log.warning("%s tried to join by invite %s, which is used up or revoked", pipe.remote, base32(invite)[:8])
        for word, (reason, _) in REFUSALS.items():
            if reason == refused.reason:
                await pipe.send(word)

    def _now_s(self) -> int:
        return self._read_clock().wall_s

    def _gates(self) -> tuple[bytes, ...]:
        return tuple(gate.key for gate in self._keyring.ring())[:NETWORK_KEYS_MAX]

    def _snapshot(self, forwarder: NodeId | None) -> tuple[bytes, ...]:
        """Select the control records that a new machine needs for its first link: admins, the forwarder, network key
        commitments, expulsions.
        """
        first = (CERTIFICATE, EPOCH, EXPULSION)
        members = self._replica.members_now
        chosen: list[bytes] = []
        size = 0
        records = sorted(
            store.category_records(self._database.reader, Category.CONTROL),
            key=lambda r: (first.index(r.kind) if r.kind in first else 9, r.order),
        )
        for record in records:
            certified = members.certificates.get(NodeId(record.key)) if record.kind == CERTIFICATE else None
            wanted = record.kind in first[1:] or (
                certified is not None and (bool(certified.roles & Role.ADMIN) or certified.node == forwarder)
            )
            if wanted and len(chosen) < SNAPSHOT_MAX and size + len(record.wire) < JOIN_MESSAGE_BYTES_MAX - 8192:
                chosen.append(record.wire)
                size += len(record.wire)
        return tuple(chosen)


async def _until_gone(pipe: JoinPipe, scope: trio.CancelScope) -> None:
    """Wait until the waiting machine disconnects, or sends something, which it must not do now; then cancel the
    question.
    """
    try:
        await pipe.receive()
    except MeshError:
        log.debug("a machine disconnected while it waited for approval to join")
    scope.cancel()

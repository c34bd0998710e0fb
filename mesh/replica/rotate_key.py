"""Key rotation of this machine, step by step, and an admin's approval of another machine's new key.

Each step is durable before the next begins. Until :meth:`KeyRotation.take_over` has written, the old key is the
machine's; afterwards the new one is. So after a crash at any point exactly one of them is valid. The rules are in
``mesh.records.rotation`` and ``mesh.records.members``.

If the root key certified the new key, the machine sends the succession and the certificate to another machine
(``Successor``). It publishes the rotation only after ``Acknowledged``, unless it is the mesh's only machine.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import trio

from mesh.base.clock import Now, next_version, rfc3339, version_ms
from mesh.base.codec import Id16, Malformed, Registry, Size, encode
from mesh.base.crypto import Entropy, SigningKey
from mesh.base.db import Connection, Database
from mesh.base.errors import MeshError, Refused, Unreachable
from mesh.base.names import NodeId, fingerprint_text, node_id
from mesh.base.ports import Channels, Incoming
from mesh.records import kinds
from mesh.records.certificates import KEEP_MAX, LIFE_S, Certified, sign_owner
from mesh.records.kinds import CERTIFICATE, SUCCESSION, Role
from mesh.records.members import PendingRotation
from mesh.records.record import RECORD_BYTES_MAX, Record, make, parse_untrusted
from mesh.records.rotation import ASKED_MS_MAX, ask, end, owner_signature_of, possible_ms, successor
from mesh.replica import store
from mesh.replica.keystore import Identity, make_next_key
from mesh.replica.replica import Replica

PURPOSE = 32
"""Purpose number of the channels on which peers acknowledge a new key."""
ACKNOWLEDGED_S = 5.0
"""Time to wait for one machine's acknowledgement before the next one is asked."""
REQUEST_BYTES_MAX = 2 * RECORD_BYTES_MAX + 64
"""The largest request to acknowledge a new key, in bytes."""
MOVED = (kinds.SESSION, kinds.WAITING, kinds.LESSON, kinds.ACCEPTANCE, kinds.GRANT)
"""Record kinds that the new key publishes again; the old key's records of them are withdrawn."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Successor:
    """Request to store the records that make the sender's new key valid, and to acknowledge it."""

    succession: Annotated[bytes, Size(1, RECORD_BYTES_MAX)]
    certificate: Annotated[bytes, Size(1, RECORD_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Acknowledged:
    """Acknowledgement: the new key's certificate is stored on this machine, which accepts links with that key."""

    node: Id16


ROTATION_MESSAGES = Registry({32: Successor, 33: Acknowledged})
"""Messages on channels with purpose 32 only."""


class KeyRotation:
    """Key rotation: the steps of the machine that gets a new key, and of the admin that approves it.

    Args:
        data_dir: The home's data directory.
        database: The open ``mesh.db``.
        identity: This machine's keys and mesh.
        replica: This machine's copy of the records.
        read_clock: Reads both clocks.
        entropy: Source of randomness.
    """

    def __init__(
        self,
        data_dir: Path,
        database: Database,
        identity: Identity,
        replica: Replica,
        read_clock: Callable[[], Now],
        entropy: Entropy,
    ) -> None:
        self._data_dir = data_dir
        self._database = database
        self._identity = identity
        self._replica = replica
        self._read_clock = read_clock
        self._entropy = entropy

    # The machine that gets a new key.

    def possible_ms(self, node: NodeId) -> int | None:
        """Return when a machine may rotate its key again, as far as known here; None for now."""
        rotation, now_ms = self._replica.members_now.rotation_to(node), self._read_clock().wall_ms
        received = {r.record_id: at_ms for r, at_ms in store.records_of(self._database.reader, kinds.ROTATION, now_ms)}
        if rotation is None:
            return None
        return possible_ms(min(version_ms(rotation.version), received.get(rotation.record_id, now_ms)), now_ms)

    async def ask(self) -> SigningKey:
        """Make the new key, or read the one made before, and publish the request to use it. Nothing else changes.

        Raises:
            Damaged, StorageFull, OurFault: The disk cannot be written, or contains a key that cannot be read.
        """
        new = await trio.to_thread.run_sync(make_next_key, self._data_dir, self._entropy)
        identity, mine = self._identity, self._replica.members_now.certificates[self._identity.node_id]
        signature = (
            None if identity.owner is None else sign_owner(identity.owner, identity.mesh, mine.lineage, new.public)
        )
        message = ask(identity.node, new, identity.mesh, signature)
        held = store.register(self._database.reader, identity.node_id, SUCCESSION, node_id(new.public))
        if held is None or self._age_ms(held) > ASKED_MS_MAX // 2:
            await self._replica.publish(SUCCESSION, node_id(new.public), encode(message))
        return new

    def certificate_of(self, new: SigningKey) -> Certified | None:
        """Return the certificate that an admin issued for the new key, if it is valid now; else None."""
        found = self._replica.members_now.certificates.get(node_id(new.public))
        mine = self._replica.members_now.certificates[self._identity.node_id]
        if found is None or found.lineage != mine.lineage or self._replica.members_now.is_out(found):
            return None
        over = found.not_after_s is not None and found.not_after_s < self._read_clock().wall_s
        return None if over else found

    async def acknowledged_by(self, new: SigningKey, channels: Channels, node: NodeId) -> bool:
        """Ask one linked machine to store the new key's certificate; returns whether it acknowledged that."""
        request = ROTATION_MESSAGES.encode(self._stands_on(node_id(new.public)))
        try:
            with trio.fail_after(ACKNOWLEDGED_S):
                channel = await channels.open_channel(node, PURPOSE, request)
                answer = await channel.receive()
                await channel.aclose()
            message = None if answer is None else ROTATION_MESSAGES.decode_untrusted(answer, bytes_max=64)
        except (Unreachable, Malformed, Refused, trio.TooSlowError) as fault:
            log.info("a linked machine did not acknowledge this machine's new key: %s", fault)
            return False
        return isinstance(message, Acknowledged) and message.node == node_id(new.public)

    def _stands_on(self, new: NodeId) -> Successor:
        certified = self._replica.members_now.certificates[new]
        held = store.records_of(self._database.reader, CERTIFICATE, self._read_clock().wall_ms)
        certificate = next(record for record, _ in held if record.body == certified.wire)
        asked = store.register(self._database.reader, self._identity.node_id, SUCCESSION, new)
        assert asked is not None, "a new key is requested before it is approved"
        return Successor(asked.wire, certificate.wire)

    def kept(self) -> tuple[bytes, ...]:
        """List the valid certificates that this machine's current key has issued.

        Raises:
            Refused: There are more than a rotation can keep valid.
        """
        members, me = self._replica.members_now, self._identity.node_id
        kept = sorted(c.fingerprint for c in members.certificates.values() if c.issuer == me and not members.is_out(c))
        if len(kept) > KEEP_MAX:
            raise Refused(
                f"this machine's key has issued {len(kept)} certificates; "
                f"a rotation can keep at most {KEEP_MAX} of them valid",
                reason="limit",
                hint="let another admin machine renew some of them first: hivemesh machine key renew MACHINE",
            )
        return tuple(kept)

    async def take_over(self, new: SigningKey) -> None:
        """Switch this home to the new key and end the old one, in one transaction; then send the change to linked
        machines.

        The caller must restart the node's parts afterwards. The old key's records of sessions, lessons and grants are
        withdrawn, since the new key publishes them again. Open invites are closed, since they name the old key.

        Raises:
            Refused: There are too many certificates to keep valid.
            StorageFull, OurFault: The disk cannot be written; the old key stays valid.

        Must not be cancelled once it has begun to write: the caller shields it together with the restart.
        """
        identity, replica = self._identity, self._replica
        old, mesh, kept = identity.node, identity.mesh, self.kept()
        standing = [record for kind in MOVED for record in replica.own_records(kind)]
        taken_back = [make(old, mesh, r.kind, r.key, r.version + 1, b"") for r in standing]
        until = max((replica.newest, *(record.version for record in taken_back))) + 1
        replica.raise_newest(until)
        rotation = replica.sign(
            kinds.ROTATION, node_id(new.public), encode(end(old, new, mesh, until=until, keep=kept))
        )
        records, now_ms = [*taken_back, rotation], self._read_clock().wall_ms

        def keep(connection: Connection) -> None:
            store.put_records(connection, records, now_ms)
            store.put_fact(connection, "node key", new.public)
            store.close_invites(connection)

        await self._database.write(keep)
        await replica.publish_signed(records)

    # The admin that approves a new key.

    def asking(self, node: NodeId) -> list[PendingRotation]:
        """List the requested new keys of a machine that were not approved yet, or whose certificate has expired."""
        members, now_s = self._replica.members_now, self._read_clock().wall_s
        found: list[PendingRotation] = []
        for asked in members.asking(node):
            certified = members.certificates.get(asked.new) if asked.new in members.let_in(node) else None
            over = certified is not None and certified.not_after_s is not None and certified.not_after_s < now_s
            if (certified is None or over) and self._age_ms(asked.record) <= ASKED_MS_MAX:
                found.append(asked)
        return found

    def _age_ms(self, record: Record) -> int:
        """Return how long ago a key rotation request arrived here."""
        now_ms = self._read_clock().wall_ms
        received = {r.record_id: at_ms for r, at_ms in store.records_of(self._database.reader, SUCCESSION, now_ms)}
        return now_ms - received.get(record.record_id, now_ms)

    def may_let_in(self, asked: PendingRotation) -> Certified:
        """Check whether a new key can be approved. The user's approval is a separate step.

        Returns:
            The certificate of the key that is replaced.

        Raises:
            Refused: The machine is out, in dispute, or an ephemeral one that has expired; or it got a key within a day.
        """
        members, now = self._replica.members_now, self._read_clock()
        old = members.certificates[asked.old]
        if members.is_out(old) or asked.old in members.left:
            raise Refused(
                f"{old.name} is no longer a member", reason="expelled", hint="invite it again: hivemesh invite"
            )
        if asked.old in members.frozen or members.let_in(asked.old) - {asked.new}:
            raise Refused(
                f"another new key was already approved for {old.name}: one of the two may belong to an attacker",
                reason="contested",
                hint=f"expel the machine, and invite the right one again: hivemesh machine remove {old.name}",
            )
        when_ms = self.possible_ms(asked.old)
        if when_ms is not None:
            raise too_soon(old.name, when_ms)
        end_s = old.not_after_s
        if end_s is not None and end_s < now.wall_s and end_s - old.not_before_s < LIFE_S:
            raise Refused(
                f"the time for which {old.name} was invited is over",
                reason="expired",
                hint="invite it again: hivemesh invite",
            )
        return old

    async def let_in(self, asked: PendingRotation, root: SigningKey | None) -> Certified:
        """Issue the certificate of a new key, after the user approved it.

        Args:
            asked: A request from :meth:`asking`.
            root: The root key, needed if the machine is an admin.

        Raises:
            Refused: The request cannot be approved, or not here: the root key or the owner's key is on another machine.
            StorageFull, OurFault: The disk cannot be written; nothing was issued.
        """
        old = self.may_let_in(asked)
        record = self.certify(asked, old, root)
        now_ms = self._read_clock().wall_ms
        with trio.CancelScope(shield=True):
            await self._database.write(store.put_records, [record], now_ms)
            await self._replica.publish_signed([record])
        found = self._replica.members_now.certificates.get(asked.new)
        if found is None:
            raise Refused(
                "this machine issued a certificate that its own database refused",
                reason="unsound",
                hint="see the log; `hivemesh doctor` names it",
            )
        return found

    def certify(self, asked: PendingRotation, old: Certified, root: SigningKey | None) -> Record:
        """Sign the certificate of a new key.

        Raises:
            Refused: This machine lacks the root key, the owner's key, or the admin role.
        """
        mesh, now_ms = self._identity.mesh, self._replica.now_ms()
        is_root = bool(old.roles & Role.ADMIN) or old.issuer == self._replica.members_now.root
        if is_root and root is None:
            raise Refused(
                f"{old.name} is an admin machine: only the root key can approve its new key",
                reason="root",
                hint=(
                    f"hivemesh machine key root sign rotation {old.name} --out FILE, with the words of the root key; "
                    "then hivemesh machine key root apply FILE"
                ),
            )
        if not is_root and not self._replica.may(Role.ADMIN):
            raise Refused(
                "only an admin machine can approve a new key", reason="role", hint="run it on an admin machine"
            )
        issuer = root if is_root and root is not None else self._identity.node
        signature = self._owner_signature(asked, old)
        wire = successor(
            old, asked.said.new_key, signature, issuer, mesh, serial=self._entropy(8), now_s=now_ms // 1000
        )
        if issuer is self._identity.node:
            return self._replica.sign(CERTIFICATE, asked.new, wire)
        version = next_version(now_ms, store.newest_version(self._database.reader, node_id(issuer.public)))
        return make(issuer, mesh, CERTIFICATE, asked.new, version, wire)

    def _owner_signature(self, asked: PendingRotation, old: Certified) -> bytes | None:
        """Return the owner's signature of the new key: from the request, or made here if the owner's key is on this
        machine.
        """
        mesh, owner = self._identity.mesh, self._identity.owner
        brought = owner_signature_of(asked.said, old, mesh)
        if brought is not None or not old.owner_proven:
            return brought
        if owner is None or self._replica.me.owner != old.owner:
            raise Refused(
                f"{old.name} belongs to {old.owner_name}, whose owner key is not on this machine",
                reason="no_owner_key",
                hint="run it on the admin machine that invited it",
            )
        return sign_owner(owner, mesh, old.lineage, asked.said.new_key)

    # A machine that is asked to acknowledge.

    async def run_acknowledging(self, incoming: trio.MemoryReceiveChannel[Incoming]) -> None:
        """Store the certificates of linked machines' new keys and acknowledge them, until cancelled."""
        async for one in incoming:
            try:
                with trio.move_on_after(ACKNOWLEDGED_S):
                    known = await self.acknowledge_untrusted(one.request, one.channel.peer)
                    if known is not None:
                        await one.channel.send(ROTATION_MESSAGES.encode(known))
                    await one.channel.aclose()
            except MeshError as fault:
                log.info("the new key of a linked machine was not acknowledged: %s", fault.message)
                one.channel.close_nowait("not acknowledged")

    async def acknowledge_untrusted(self, request: bytes, peer: NodeId) -> Acknowledged | None:
        """Store the records that make a linked machine's new key valid.

        Args:
            request: Untrusted bytes.
            peer: The machine, authenticated by its link.

        Returns:
            The acknowledgement that the new key is stored here and may open links; None if it may not.

        Raises:
            Malformed: It is not such a request.
            StorageFull, OurFault: The disk cannot be written.
        """
        message = ROTATION_MESSAGES.decode_untrusted(request, bytes_max=REQUEST_BYTES_MAX)
        if not isinstance(message, Successor):
            raise Malformed("not a request to acknowledge a new key")
        new = NodeId(parse_untrusted(message.certificate).key)
        await self._replica.take_untrusted([message.certificate, message.succession], peer)
        members = self._replica.members_now
        known = (
            new in members.let_in(peer) and new not in members.frozen and not members.is_out(members.certificates[new])
        )
        return Acknowledged(new) if known else None


def only_one(asking: Sequence[PendingRotation], name: str, fingerprint: str) -> PendingRotation:
    """Choose, among the new keys that a machine requested, the one that the user means.

    Args:
        asking: The requested keys.
        name: The machine's name.
        fingerprint: Start of the new key's fingerprint; may be empty if there is only one.

    Raises:
        Refused: No key was requested, none matches the fingerprint, or several do.
    """
    wanted = fingerprint.replace("-", "").strip().lower()
    found = [asked for asked in asking if fingerprint_text(asked.said.new_key).replace("-", "").startswith(wanted)]
    if len(found) == 1:
        return found[0]
    if not found:
        raise Refused(
            f"no new key of {name} is waiting for approval",
            reason="nothing_asked",
            hint="start it there: hivemesh machine key rotate",
        )
    listed = ", ".join(fingerprint_text(asked.said.new_key) for asked in found)
    raise Refused(
        f"{len(found)} new keys of {name} are waiting for approval: {listed}",
        reason="contested",
        hint="compare with the fingerprint that machine shows, then choose it: --key FINGERPRINT",
    )


def too_soon(name: str, when_ms: int) -> Refused:
    """Make the error for a machine that has rotated its key within the last day."""
    return Refused(
        f"{name} got a new key within the last day",
        reason="too_soon",
        hint=f"the next rotation is possible at {rfc3339(when_ms)}",
    )

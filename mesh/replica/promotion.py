"""Promotion: sends the owner's key to a second machine of the same owner, so that the mesh outlives the machine that
founded it.

The root key certifies the machine as an admin. The owner's key, which signs that a machine is this owner's, is sent to
it encrypted, over a direct channel, and only after the root or an admin machine of the owner has certified it as the
owner's own. The root key itself is never sent.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import trio

from mesh.base.codec import Malformed, Registry, Size
from mesh.base.crypto import KEY_BYTES, SigningKey
from mesh.base.db import Connection, Database
from mesh.base.errors import MeshError, PeerFault, Unreachable
from mesh.base.names import NodeId, owner_id
from mesh.base.ports import AddressedSealer, Channels, Incoming, Member
from mesh.records.certificates import LIFE_S, Certified
from mesh.records.kinds import CERTIFICATE, Role
from mesh.replica import store
from mesh.replica.keystore import Identity, write_owner_key
from mesh.replica.replica import Replica

PURPOSE = 34
"""Purpose number of the channels over which an owner's key is sent."""
STORED_S = 10.0
"""Time limit for a promoted machine to store the owner's key and confirm it; after that the promotion fails."""

PROMOTED = "promoted"
"""Name of the entry in ``mesh.db`` with the time at which this machine was promoted."""
CERTIFY_MS = 7 * 86_400_000
"""Time after its promotion in which a machine issues new certificates to those who were members at the promotion. It
does so as soon as it is an admin."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class OwnerKey:
    """Message that carries the owner's key to another machine of the same owner.

    Attributes:
        sealed: Encrypted for that machine, as the body of an addressed record is.
    """

    sealed: Annotated[bytes, Size(1, 256)]


@dataclass(frozen=True, slots=True)
class OwnerKeyStored:
    """Answer to :class:`OwnerKey`: the promoted machine has stored the owner's key on its disk."""


PROMOTION_MESSAGES = Registry({34: OwnerKey, 35: OwnerKeyStored})
"""Messages on channels with purpose 34 only."""


async def send_owner_key(key: SigningKey, member: Member, sealer: AddressedSealer, channels: Channels) -> None:
    """Send the owner's key to a machine, and wait until it is stored there.

    Args:
        key: The owner's key.
        member: A linked machine that is proven to be of the same owner.
        sealer: Encrypts for one machine.
        channels: Opens the channel.

    Raises:
        Unreachable: There is no link, or the machine did not answer in time; it may have stored the key.
    """
    assert member.mine
    request = PROMOTION_MESSAGES.encode(OwnerKey(sealer.seal(key.seed, member.node)))
    with trio.move_on_after(STORED_S):
        channel = await channels.open_channel(member.node, PURPOSE, request)
        answer = await channel.receive()
        await channel.aclose()
        if answer is not None and isinstance(PROMOTION_MESSAGES.decode_untrusted(answer, bytes_max=64), OwnerKeyStored):
            return
        raise PeerFault(f"{member.name} did not confirm that it stored the owner's key")
    raise Unreachable(
        f"{member.name} did not confirm in time that it stored the owner's key",
        hint="try again; a repetition does no harm",
    )


class OwnerKeyReceiver:
    """Stores the owner's key on a machine that is promoted.

    Args:
        data_dir: The home's data directory.
        database: Its ``mesh.db``.
        identity: This machine; it has the owner's key from then on.
        replica: Tells who sent it.
        sealer: Decrypts it.
    """

    def __init__(
        self, data_dir: Path, database: Database, identity: Identity, replica: Replica, sealer: AddressedSealer
    ) -> None:
        self._data_dir = data_dir
        self._database = database
        self._identity = identity
        self._replica = replica
        self._sealer = sealer

    async def run(self, incoming: trio.MemoryReceiveChannel[Incoming]) -> None:
        """Store the owner's keys that other machines send and confirm them, until cancelled."""
        async for one in incoming:
            try:
                with trio.move_on_after(STORED_S):
                    await self.store_untrusted(one.request, one.channel.peer)
                    await one.channel.send(PROMOTION_MESSAGES.encode(OwnerKeyStored()))
                    await one.channel.aclose()
            except MeshError as fault:
                log.warning("an owner's key that another machine sent was refused: %s", fault.message)
                one.channel.close_nowait("refused")

    async def store_untrusted(self, request: bytes, peer: NodeId) -> None:
        """Store the owner's key that another machine sent.

        Args:
            request: Untrusted bytes.
            peer: The machine, authenticated by its link.

        Raises:
            Malformed: It is not such a request.
            PeerFault: The sender is no admin machine of this owner, or the key is not this owner's.
            OurFault: The disk cannot be written.
        """
        message = PROMOTION_MESSAGES.decode_untrusted(request, bytes_max=512)
        if not isinstance(message, OwnerKey):
            raise Malformed("not a request to store an owner's key")
        sender, me = self._replica.member(peer), self._replica.me
        if sender is None or not sender.mine or not sender.is_in or "admin" not in sender.roles:
            raise PeerFault("only an admin machine of the same owner may send the owner's key")
        seed = self._sealer.unseal(message.sealed, peer)
        if seed is None or len(seed) != KEY_BYTES or owner_id(SigningKey(seed).public) != me.owner:
            raise PeerFault("the key that the other machine sent is not that of this machine's owner")
        key = SigningKey(seed)
        if store.fact(self._database.reader, "owner key") is None:
            await trio.to_thread.run_sync(write_owner_key, self._data_dir, key)
            await self._database.write(self._record, key)
        self._identity.owner = key
        log.warning(
            "%s sent the owner's key: this machine can sign for further machines of %s", sender.name, me.owner_name
        )

    def _record(self, connection: Connection, key: SigningKey) -> None:
        """Store the owner's public key and the time of the promotion, by which :func:`members_to_certify` finds the
        members of that moment.
        """
        store.put_fact(connection, "owner key", key.public)
        store.put_fact(connection, PROMOTED, b"%d" % self._replica.now_ms())


def members_to_certify(database: Database, replica: Replica) -> list[Certified]:
    """List the members that a promoted machine should certify itself, once it is an admin.

    So they stay members when the machine that let them in is expelled. Only those of the moment of the promotion are
    listed, when a person was at that machine: a later thief of it could let in machines of their own.
    """
    promoted = store.fact(database.reader, PROMOTED)
    if not promoted or replica.now_ms() - int(promoted) > CERTIFY_MS or not replica.may(Role.ADMIN):
        return []
    members = replica.members_now
    known = {
        record.body
        for record, received_ms in store.records_of(database.reader, CERTIFICATE, replica.now_ms())
        if received_ms <= int(promoted)
    }
    return [
        c
        for c in members.certificates.values()
        if c.wire in known
        and c.issuer != replica.me.node
        and members.may_renew(c)
        and c.not_after_s is not None
        and c.not_after_s - c.not_before_s >= LIFE_S
    ]

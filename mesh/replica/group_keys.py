"""The symmetric keys of this machine: network keys, shared by all members, and the group keys of its owner's machines.

Members pass both on only over authenticated links. A machine accepts only keys that a signed commitment names: by an
admin for a network key, by one of the owner's machines for a group key.

The owner's first group key has the number 0. Any other has the number 1 + (the first four bytes of its commitment
modulo 65535). Consecutive numbers would collide when two machines create a key at the same time.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import trio

from mesh.base.clock import Now
from mesh.base.codec import encode
from mesh.base.crypto import KEY_BYTES, Entropy, digest
from mesh.base.db import Connection, Database
from mesh.base.names import NodeId
from mesh.base.ports import READING_ROLES
from mesh.link.messages import KEYS_MAX
from mesh.records.certificates import EpochBody
from mesh.records.kinds import EPOCH, FLEET_EPOCH, Role, role_names
from mesh.records.network_keys import RING_MAX, NetworkKey, lacking, network_key_commitment, ring
from mesh.records.record import Record
from mesh.records.sealing import is_stand_in, stand_in_key
from mesh.replica import store
from mesh.replica.keystore import FLEET, GATE
from mesh.replica.replica import Replica

GROUP_KEY_NUMBER_MAX = 65_535
"""The largest number of a group key (16 bits)."""
GROUP_KEYS_MAX = 64
"""Maximum number of group keys that are kept; beyond that the oldest is forgotten, and records encrypted with
it cannot be read any more."""
KEYLESS = b"\0key"
"""End of the id of an invite that hands out no group key. The id stands in the certificate, so every machine can tell.
"""


def may_read(roles: Role) -> bool:
    """Tell whether roles entitle a machine to its owner's group key."""
    return any(name in READING_ROLES for name in role_names(roles))


def group_key_commitment(key: bytes) -> bytes:
    """Hash a group key, so that records can name the key without revealing it."""
    return digest(key, person=b"hivemesh-fleet")


def group_key_number(commitment: bytes) -> int:
    """Derive the number by which an encrypted body names its group key; 0 is an owner's first key, which has no
    commitment.
    """
    return 1 + int.from_bytes(commitment[:4], "big") % GROUP_KEY_NUMBER_MAX


def _stand_ins(first: bytes) -> list[bytes]:
    return [stand_in_key(first, is_worker=is_worker) for is_worker in (True, False)]


class GroupKeys:
    """The network keys and group keys stored on this machine.

    Args:
        database: The open ``mesh.db``.
        replica: This machine's copy of the records.
        read_clock: Reads both clocks.
        entropy: Source of randomness.

    Attributes:
        fleet: Group keys by number; the last one encrypts. Updated in place.
        gained: Set, then replaced by a new event, whenever a key was received or made.
        recent: Commitments of the latest such keys, newest first; at most KEYS_MAX.
    """

    def __init__(self, database: Database, replica: Replica, read_clock: Callable[[], Now], entropy: Entropy) -> None:
        self.database = database
        self._replica = replica
        self._read_clock = read_clock
        self._entropy = entropy
        self.fleet: dict[int, bytes] = {}
        self.gained = trio.Event()
        self.recent: tuple[bytes, ...] = ()
        self.reload_group_keys()

    # Network keys.

    def ring(self) -> list[NetworkKey]:
        """List the network keys for connecting and answering, newest first; never empty."""
        held = store.secrets(self.database.reader, GATE)
        found = ring(held.values(), self._replica.members_now.gate_epochs(), self._read_clock().wall_ms)
        # An old backup may lack the commitments, but it still has the key it was founded or joined with.
        return found or [NetworkKey(key, network_key_commitment(key), True) for key in held.values()][:1]

    def is_whole(self, commitment: bytes) -> bool:
        """Return whether the network key that a link began with is new enough for all records and channels, not only
        control records; an unknown one is not.
        """
        return any(gate.whole for gate in self.ring() if gate.commitment == commitment)

    # Group keys.

    def reload_group_keys(self) -> None:
        """Read the group keys again, in the order of their commitments."""
        held = store.secrets(self.database.reader, FLEET)
        numbers = [0, *(group_key_number(commitment) for commitment in self._fleet_epochs())]
        ordered = {number: held[number] for number in sorted(held) if number not in numbers}
        ordered |= {number: held[number] for number in numbers if number in held}
        self.fleet.clear()
        self.fleet.update(ordered)

    def _fleet_epochs(self) -> list[bytes]:
        return self._replica.members_now.fleet_epochs(self._replica.me.owner)[-GROUP_KEYS_MAX:]

    def first_key_for(self, roles: Role) -> bytes:
        """Return the key with which a machine of this owner joins; later group keys arrive over its first link."""
        return self.fleet[0] if may_read(roles) else stand_in_key(self.fleet[0], is_worker=bool(roles & Role.WORKER))

    def has_group_key(self) -> bool:
        """Tell whether this machine has its owner's group key, and not only a stand-in."""
        return not is_stand_in(self.fleet[0])

    def joined_keyless(self, node: NodeId) -> bool:
        """Tell whether a machine's invite gave it no group key; those of versions 0.1.0 and 0.2.0 gave it to every
        role.
        """
        certificates = self._replica.members_now.certificates
        first = certificates.get(NodeId(certificates[node].lineage)) if node in certificates else None
        return first is not None and (first.invite or b"").endswith(KEYLESS)

    # Exchange of keys with other members.

    def lacking(self) -> tuple[bytes, ...]:
        """List the commitments whose keys this machine should have, but lacks."""
        gates = (network_key_commitment(key) for key in store.secrets(self.database.reader, GATE).values())
        wanted = lacking(gates, self._replica.members_now.gate_epochs())
        fleet = [commitment for commitment in self._fleet_epochs() if group_key_number(commitment) not in self.fleet]
        # After a promotion it asks for the first key, which has no commitment, by its stand-in.
        if not self.has_group_key():
            fleet = [group_key_commitment(self.fleet[0]), *fleet] if self._replica.me.is_reader else []
        return (*wanted, *fleet)[:KEYS_MAX]

    def keys_for(self, wanted: Sequence[bytes], peer: NodeId) -> tuple[bytes, ...]:
        """Select the keys that a member may get, among those it requests.

        Args:
            wanted: Untrusted commitments.
            peer: The requesting machine, authenticated by its link. Group keys are only for this owner's members and
                viewers.
        """
        member = self._replica.member(peer)
        if member is None or member.state in ("expelled", "expired") or peer in self._replica.members_now.left:
            return ()
        held = {network_key_commitment(key): key for key in store.secrets(self.database.reader, GATE).values()}
        if member.is_reader and self.has_group_key():
            held |= {group_key_commitment(key): key for key in self.fleet.values()}
            held |= {group_key_commitment(key): self.fleet[0] for key in _stand_ins(self.fleet[0])}
        return tuple(held[commitment] for commitment in dict.fromkeys(wanted) if commitment in held)[:KEYS_MAX]

    async def take_untrusted(self, keys: Sequence[bytes]) -> bool:
        """Store the received keys that a signed commitment names; others are ignored.

        Args:
            keys: Untrusted keys of 32 bytes each.

        Returns:
            True if any was stored, so that it makes sense to request more.

        Raises:
            StorageFull, OurFault: The disk cannot be written; no key was stored.
        """
        wanted = set(self.lacking())
        gates = [key for key in keys if network_key_commitment(key) in wanted]
        fleet = [key for key in keys if group_key_commitment(key) in wanted and not is_stand_in(key)]
        first = (
            next((key for key in keys if self.fleet[0] in _stand_ins(key)), None)
            if self._replica.me.is_reader
            else None
        )
        if first is not None:
            await self.database.write(store.replace_secret, FLEET, 0, first)
        if gates or fleet or first:
            await self.database.write(self._put, gates, fleet)
            self._note_gain(gates, fleet)
        return bool(gates or fleet or first)

    def _put(self, connection: Connection, gates: Sequence[bytes], fleet: Sequence[bytes]) -> None:
        for key in gates:
            store.add_secret(connection, GATE, key, count_max=RING_MAX)
        for key in fleet:
            store.put_secret(connection, FLEET, group_key_number(group_key_commitment(key)), key)

    def _note_gain(self, gates: Sequence[bytes], fleet: Sequence[bytes]) -> None:
        self.reload_group_keys()
        self._replica.revise_all()
        # A sender may wake up once for several new keys, so earlier ones stay in the list.
        fresh = (*map(network_key_commitment, gates), *map(group_key_commitment, fleet))
        self.recent = tuple(dict.fromkeys((*fresh, *self.recent)))[:KEYS_MAX]
        self.gained.set()
        self.gained = trio.Event()

    # New keys.

    async def publish_with_new_keys(
        self, statements: Sequence[tuple[int, bytes, bytes]], *, gate: bool, fleet: bool
    ) -> None:
        """Publish records of this machine together with new keys, in one transaction.

        Args:
            statements: Kind, key and body of each record.
            gate: Make a new network key; this machine must be an admin.
            fleet: Make a new group key for this owner.

        Raises:
            StorageFull, OurFault: The disk cannot be written; nothing was published.

        If cancelled: everything is published, or nothing.
        """
        gates = [self._entropy(KEY_BYTES)] if gate else []
        fleets = [self._entropy(KEY_BYTES)] if fleet else []
        epochs = [(EPOCH, network_key_commitment(key)) for key in gates] + [
            (FLEET_EPOCH, group_key_commitment(key)) for key in fleets
        ]
        all_statements = [
            *statements,
            *((kind, commitment[:16], encode(EpochBody(commitment))) for kind, commitment in epochs),
        ]
        records: list[Record] = [self._replica.sign(kind, key, body) for kind, key, body in all_statements]
        now_ms = self._read_clock().wall_ms

        def keep(connection: Connection) -> None:
            store.put_records(connection, records, now_ms)
            self._put(connection, gates, fleets)

        with trio.CancelScope(shield=True):
            await self.database.write(keep)
            await self._replica.publish_signed(records)
        self._note_gain(gates, fleets)

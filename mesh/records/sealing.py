"""Encryption of record bodies for one owner's machines, or for a single machine.

A body for all of an owner's machines is encrypted with the owner's group key, which a machine gets when it joins as the
owner's own. A body for one machine is encrypted with a key that its author and that machine derive from their own keys.
A worker that may not read gets the worker key in its place, which follows from the first group key and opens only holds
and quotas. Everybody else sees only that a record exists. A body copied into another author's record cannot be
decrypted.

A body for one machine has the key number 0 and no associated data. Its key is ``derive(X25519 of both machines' keys,
"addressed body", author, reader)``, and its record key ends with the reader's node id.

The *stand-in* for group key 0 is 24 bytes and the text ``stand-in``. The bytes are derived from the first group key,
with the label ``worker key`` for a worker and ``relay key`` otherwise. Members and viewers derive it too, and seal
copies of holds, rules and quota with it, under record keys with a ``w``. A machine that becomes a member asks for the
first group key by the commitment of its stand-in.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.crypto import BadSeal, Entropy, SigningKey, derive, seal, unseal
from mesh.base.errors import PeerFault, Refused
from mesh.base.names import NodeId
from mesh.base.ports import Member
from mesh.records.schemas import SEALED_PLAIN_BYTES_MAX, SealedBody

_STAND_IN = b"stand-in"


def stand_in_key(first: bytes, *, is_worker: bool) -> bytes:
    """Derive the key that a machine which may not read gets instead of the first group key: the worker key, or one that
    opens nothing.
    """
    return derive(first, "worker key" if is_worker else "relay key")[: -len(_STAND_IN)] + _STAND_IN


def is_stand_in(key: bytes) -> bool:
    """Tell whether a key comes from :func:`stand_in_key`."""
    return key.endswith(_STAND_IN)


class FleetSealer:
    """Encrypts and decrypts bodies for all machines of this owner.

    Args:
        me: This machine, the author of what it encrypts.
        keys: Key version to group key. The last one encrypts; the mapping may change, and is read on each call.
        is_mine: Returns whether a machine is proven to belong to this owner, and its records count here.
        entropy: Source of randomness.
    """

    def __init__(
        self, me: NodeId, keys: Mapping[int, bytes], is_mine: Callable[[NodeId], bool], *, entropy: Entropy
    ) -> None:
        self._me = me
        self._keys = keys
        self._is_mine = is_mine
        self._entropy = entropy

    def seal(self, plain: bytes) -> bytes:
        """Encrypt a body for this owner's machines.

        Args:
            plain: At most 2048 bytes.

        Returns:
            The record's body.

        Raises:
            Refused: ``plain`` is too large.
        """
        _check_size(plain)
        epoch = list(self._keys)[-1]
        return encode(SealedBody(epoch, seal(self._keys[epoch], plain, entropy=self._entropy, associated=self._me)))

    def seal_for_workers(self, plain: bytes) -> bytes:
        """Encrypt a body as :meth:`seal` does, but so that workers without the group key can read it too."""
        _check_size(plain)
        return encode(SealedBody(0, seal(self._worker_key(), plain, entropy=self._entropy, associated=self._me)))

    def _worker_key(self) -> bytes:
        first = self._keys[0]
        return first if is_stand_in(first) else stand_in_key(first, is_worker=True)

    def unseal(self, body: bytes, author: NodeId) -> bytes | None:
        """Decrypt a record's body; None where it is another owner's, was changed, or was encrypted with a group key
        that is missing here.

        Args:
            body: A record's body.
            author: The record's author; a body copied from another author's record cannot be decrypted.

        Returns:
            The plain bytes, or None.
        """
        if author != self._me and not self._is_mine(author):
            return None
        try:
            sealed = decode_untrusted(SealedBody, body, bytes_max=SEALED_PLAIN_BYTES_MAX + 128)
        except Malformed:
            return None
        if (key := self._keys.get(sealed.epoch)) is None:
            return None
        with suppress(BadSeal):
            return unseal(key, sealed.sealed, associated=author)
        with suppress(BadSeal):
            return unseal(self._worker_key(), sealed.sealed, associated=author) if sealed.epoch == 0 else None
        return None


class AddressedSealer:
    """Encrypts and decrypts bodies for one machine, whoever owns it, or for all machines of this owner.

    Args:
        fleet: Encrypts for all machines of this owner.
        key: This machine's signing key.
        me: This machine.
        member: Looks up a machine; None where there is none.
        entropy: Source of randomness.
    """

    def __init__(
        self,
        fleet: FleetSealer,
        key: SigningKey,
        me: NodeId,
        member: Callable[[NodeId], Member | None],
        *,
        entropy: Entropy,
    ) -> None:
        self._fleet = fleet
        self._key = key
        self._me = me
        self._member = member
        self._entropy = entropy

    def seal(self, plain: bytes, reader: NodeId | None = None) -> bytes:
        """Encrypt a record's body for one machine, or for all machines of this owner.

        Args:
            plain: At most 2048 bytes.
            reader: The machine that can decrypt it; None for all of this owner's.

        Returns:
            The record's body.

        Raises:
            Refused: ``plain`` is too large, or there is no such machine.
        """
        if reader is None:
            return self._fleet.seal(plain)
        _check_size(plain)
        key = self._shared(reader, self._me, reader)
        if key is None:
            raise Refused("there is no such machine in this mesh", reason="not_a_member")
        return encode(SealedBody(0, seal(key, plain, entropy=self._entropy)))

    def unseal(self, body: bytes, author: NodeId) -> bytes | None:
        """Decrypt a record's body that is for this machine or for all machines of its owner; None where it is for
        others, or was changed.
        """
        plain = self._fleet.unseal(body, author)
        key = self._shared(author, author, self._me) if plain is None else None
        if key is None:
            return plain
        try:
            return unseal(key, decode_untrusted(SealedBody, body, bytes_max=SEALED_PLAIN_BYTES_MAX + 128).sealed)
        except (Malformed, BadSeal):
            return None

    def _shared(self, other: NodeId, author: NodeId, reader: NodeId) -> bytes | None:
        """Derive the key shared by a record's author and its reader; this machine is one of the two."""
        member = self._member(other)
        if member is None or member.state == "expelled":
            return None
        try:
            return self._key.agree(member.public_key, "addressed body", author, reader)
        except PeerFault:
            return None


def _check_size(plain: bytes) -> None:
    if len(plain) > SEALED_PLAIN_BYTES_MAX:
        raise Refused(
            f"{len(plain)} bytes are too many for one record (at most {SEALED_PLAIN_BYTES_MAX})", reason="limit"
        )

"""Interfaces of the mesh that hive, query and node use.

``mesh.overlay.overlay`` implements them, and so does a fake for tests.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from mesh.base.names import NodeId, OwnerId, suffix

if TYPE_CHECKING:
    import trio

NOT_SERVED = "nobody serves that here"
"""Reason with which every version closes a channel whose purpose it does not know."""
CHANNEL_MESSAGE_BYTES_MAX = 60 * 1024
"""The largest message that one ``Channel.send`` accepts."""
GAP_S = 300.0
"""Time without a sign of the peer that a kept channel outlasts."""
KEPT_S_MAX = GAP_S + 130.0
"""The same, if the peer is linked anew meanwhile: TCP may take two more minutes to try the old connection again."""


@dataclass(frozen=True, slots=True)
class Entry:
    """The newest version of one record that all machines of the mesh store.

    Attributes:
        author: The machine that signed it.
        owner: The person that machine belongs to.
        kind: Number of the record kind.
        key: At most 32 bytes.
        version: Hybrid logical version; its upper 48 bits are the author's clock in ms.
        record_id: 32 bytes; every change of the content changes it.
        body: The author's bytes; never empty, since withdrawn registers are not listed.
        received_ms: This machine's clock when the record arrived.
    """

    author: NodeId
    owner: OwnerId
    kind: int
    key: bytes
    version: int
    record_id: bytes
    body: bytes
    received_ms: int


READING_ROLES = ("member", "viewer")
"""Roles that let a machine read its owner's work, and get the group key for it."""


@dataclass(frozen=True, slots=True)
class Member:
    """One machine of the mesh, as described by its certificate and its newest presence record.

    Attributes:
        state: ``live``, ``stale``, ``gone``, ``expelled`` or ``expired``.
        last_seen_ms: This machine's clock when the last new record of that machine arrived, or None.
        left: True if it announced that it leaves the mesh. Its state is then ``gone``, as after a long absence.
        clusters: Names of the clusters for which it is the gateway.
        has_namesake: True if another member has its name.
        is_ephemeral: True if it was invited for a limited time only.
        is_other_revision: True if it spoke another revision of the protocol when it was last heard. Only records and
            ``mesh.link.messages.FROZEN_PURPOSES`` pass then, so it counts as away although it may be linked.
    """

    node: NodeId
    public_key: bytes
    name: str
    owner: OwnerId
    owner_name: str
    mine: bool
    roles: frozenset[str]
    state: str
    last_seen_ms: int | None
    linked: bool
    addresses: tuple[str, ...]
    version: str | None
    left: bool = False
    clusters: tuple[str, ...] = ()
    has_namesake: bool = False
    is_ephemeral: bool = False
    is_other_revision: bool = False

    @property
    def unique_name(self) -> str:
        """Its name for a command; beside a namesake ``mini~k7q2``."""
        return f"{self.name}~{suffix(self.node)}" if self.has_namesake else self.name

    @property
    def label(self) -> str:
        """Its name for a sentence; beside a namesake ``mini~k7q2 (live)``."""
        return f"{self.unique_name} ({self.state})" if self.has_namesake else self.name

    @property
    def is_in(self) -> bool:
        """True if the machine still belongs to the mesh, however long it has been unreachable."""
        return self.state != "expelled" and not self.left

    @property
    def is_in_fleet(self) -> bool:
        """True for a machine of this owner that still belongs to the mesh."""
        return self.mine and self.is_in

    @property
    def is_reader(self) -> bool:
        """True for a machine of this owner with one of READING_ROLES."""
        return self.mine and not self.roles.isdisjoint(READING_ROLES)

    @property
    def is_mere_relay(self) -> bool:
        """True if its only role is relay."""
        return self.roles == {"relay"}

    @property
    def is_mere_worker(self) -> bool:
        """True for a worker of this owner that may not read; it gets only holds, quotas and what comes with a task."""
        return self.mine and "worker" in self.roles and not self.is_reader


class Records(Protocol):
    """The records of this mesh: signed entries that all machines store, and that only their author can replace."""

    async def publish(self, kind: int, key: bytes, body: bytes) -> bytes:
        """Publish a record of this machine: sign it, store it durably and send it to peers; returns its id.

        Raises:
            Refused: This machine's roles do not allow the kind, or the body breaks the kind's schema or size.
        """
        ...

    async def withdraw(self, kind: int, key: bytes) -> None:
        """Withdraw a record of this machine by an empty version of it, a tombstone; does nothing where there is no such
        record.
        """
        ...

    def entries(self, kind: int, author: NodeId | None = None) -> list[Entry]:
        """List the valid, unexpired records of one kind by current members, or by one of them, newest version first."""
        ...

    def revisions(self, kind: int) -> dict[NodeId, int]:
        """Return a number for each machine that changes whenever its ``entries`` of a kind may have, except
        by expiry.
        """
        ...

    def withdrawn(self, kind: int) -> dict[bytes, int]:
        """List the records of one kind that this machine has withdrawn: record key to the version of the tombstone.

        A caller checks it after an older copy of its own database was restored, so that what
        was withdrawn stays withdrawn.
        """
        ...

    def changes(self, kinds: Collection[int]) -> trio.MemoryReceiveChannel[None]:
        """Notify the caller when records of these kinds change.

        At most one notification waits, so re-read ``entries`` on each.
        """
        ...


class Directory(Protocol):
    """The machines of this mesh."""

    @property
    def me(self) -> Member:
        """This machine."""
        ...

    def member(self, node: NodeId) -> Member | None:
        """Look up one machine; expelled ones are found too."""
        ...

    def members(self) -> list[Member]:
        """List every machine but this one."""
        ...


class Channel(Protocol):
    """An ordered, flow-controlled stream of messages to one machine."""

    @property
    def peer(self) -> NodeId:
        """The machine at the other end, authenticated by its key."""
        ...

    async def send(self, data: bytes) -> None:
        """Send one message of at most CHANNEL_MESSAGE_BYTES_MAX; waits until the peer has room for it.

        Raises:
            Unreachable: The channel or its link ended.
        """
        ...

    async def receive(self) -> bytes | None:
        """Wait for the next message; None once the peer has closed its side without an error.

        Raises:
            Unreachable: The link ended first, or the peer closed the channel with an error.
        """
        ...

    async def aclose(self, reason: str = "") -> None:
        """Close the channel in both directions; a second call does nothing. An empty ``reason`` means no error."""
        ...

    def close_nowait(self, reason: str) -> None:
        """Close the channel as ``aclose`` does, for callers that cannot wait."""
        ...

    def keep(self) -> None:
        """Let the channel outlast a gap of GAP_S, if every machine on its way can; a call at one end is enough."""
        ...

    def note_typing(self) -> None:
        """Report a person's key on this channel, so that this machine's bulk data gives way for a while."""
        ...


@dataclass(frozen=True, slots=True)
class Incoming:
    """A channel that another machine opened to this one.

    Attributes:
        purpose: Number of the request type, as in ``<package>/messages.py``.
        request: The first message: untrusted bytes.
    """

    channel: Channel
    purpose: int
    request: bytes


class Channels(Protocol):
    """Opens channels to other machines, and receives theirs."""

    async def open_channel(self, node: NodeId, purpose: int, request: bytes, *, bulk: bool = False) -> Channel:
        """Open a channel over the link to a machine.

        Args:
            node: The machine to reach.
            purpose: Number of the request type, as in ``<package>/messages.py``.
            request: The first message, at most CHANNEL_MESSAGE_BYTES_MAX.
            bulk: True if the channel carries much data; everything else is then sent first.

        Raises:
            Unreachable: There is no link to that machine.
        """
        ...

    def look_for(self, node: NodeId) -> None:
        """Connect to a machine soon, as a failed ``open_channel`` does; in a large mesh most machines have no link
        until then.
        """
        ...

    def incoming(self, purposes: range) -> trio.MemoryReceiveChannel[Incoming]:
        """Receive the channels that other machines open for these purposes.

        At most 64 wait; a further one is refused. A second call with the same purposes returns the same queue.
        """
        ...


class Sealer(Protocol):
    """Encrypts record bodies so that only one owner's machines can read them."""

    def seal(self, plain: bytes) -> bytes:
        """Encrypt at most 2 KiB for the machines of this machine's owner."""
        ...

    def unseal(self, body: bytes, author: NodeId) -> bytes | None:
        """Decrypt a body; returns None if it is not for this machine or was changed.

        Args:
            body: The record's body.
            author: The machine that signed the record.
        """
        ...


class AddressedSealer(Sealer, Protocol):
    """Encrypts record bodies for one machine, whoever owns it, or for all of this machine's owner."""

    def seal(self, plain: bytes, reader: NodeId | None = None) -> bytes:
        """Encrypt at most 2 KiB for one machine, or for the machines of this machine's owner."""
        ...

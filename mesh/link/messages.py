"""Message types that the mesh itself sends over links.

Their tags are 0 to 63, and a tag is never reused with another meaning. The layers below (frames, channels, credit,
pings) have fixed binary layouts in ``mesh.link.frames``. A record is named by the first twelve bytes of its id. Finding
two records with the same name takes 2^48 hashes, and harms only their author.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.clock import VERSION_MAX
from mesh.base.codec import Count, Id16, Id32, Range, Registry, Size
from mesh.base.names import ID_BYTES
from mesh.records.clone_proof import Statement
from mesh.records.record import RECORD_BYTES_MAX

MESSAGE_BYTES_MAX = 60_000
"""The largest message of the record exchange; a longer one ends the link."""
NAME_BYTES = 12
NAMES_MAX = 2048
"""Maximum number of record names one message can contain."""
RECORDS_MAX = 512
"""Maximum number of records one message can contain; more are sent in several messages."""
CATEGORIES = 5
ROUNDS_MAX = 8
"""Maximum number of rounds in one comparison of a category; remaining differences are found by the next comparison."""
SPANS_MAX = 1024
"""Maximum number of ranges of records, as spans and as leaves each, in one message of a comparison; more are sent in
several messages."""
CUTS_MAX = 16
"""When stores are compared: maximum number of ranges in one :class:`Span`, and of record names in one
:class:`Leaf`."""
FINGERPRINT_BYTES = 12
END_VERSION_MAX = VERSION_MAX + 1
"""A version greater than that of every record, for a range that has no upper limit."""
HOPS_MAX = 4
"""Maximum number of links a circuit can consist of, which allows three relays."""
HELLO_BYTES_MAX = 120
"""The largest first handshake message, as contained in the request for a circuit; in bytes."""
REPLY_BYTES_MAX = 4200
"""The largest second handshake message, as contained in the answer that opens a circuit; in bytes."""
CIRCUIT_PURPOSE = 20
"""Purpose number of the channels that carry circuits."""
FROZEN_PURPOSES = frozenset({CIRCUIT_PURPOSE, 26, 27, 32, 250})
"""Purposes whose messages never change, so that they open between machines of any revisions: circuits, the observed
address, the hole punch, key rotation and updates.
"""
OFFER_PURPOSE = 64
"""Purpose of a task's offer. It is let in from any revision, since only a refusal ends the wait of its sender."""
KEYS_MAX = 16
"""Maximum number of keys one message can contain; further ones are requested at the next change."""

Name = Annotated[bytes, Size(NAME_BYTES, NAME_BYTES)]
CategoryNumber = Annotated[int, Range(0, CATEGORIES - 1)]
BoundVersion = Annotated[int, Range(0, END_VERSION_MAX)]
BoundId = Annotated[bytes, Size(0, 32)]
Node = Annotated[bytes, Size(ID_BYTES, ID_BYTES)]


@dataclass(frozen=True, slots=True)
class Digests:
    """A salted hash of each record category, sent when a link opens and every minute: if stores are equal, no more is
    sent.
    """

    lanes: Annotated[tuple[Id16, ...], Count(CATEGORIES)]


@dataclass(frozen=True, slots=True)
class Cut:
    """One range of records in a :class:`Span`. It ends before (version, record_id), and starts where the previous range
    ends.
    """

    version: BoundVersion
    record_id: BoundId
    fingerprint: Annotated[bytes, Size(FINGERPRINT_BYTES, FINGERPRINT_BYTES)]


@dataclass(frozen=True, slots=True)
class Span:
    """Adjacent ranges of records, with the fingerprint of the sender's records in each."""

    version: BoundVersion
    record_id: BoundId
    cuts: Annotated[tuple[Cut, ...], Count(CUTS_MAX)]


@dataclass(frozen=True, slots=True)
class Leaf:
    """A range of records, with the names of all that the sender has in it."""

    version: BoundVersion
    record_id: BoundId
    end_version: BoundVersion
    end_id: BoundId
    names: Annotated[tuple[Name, ...], Count(CUTS_MAX)]


@dataclass(frozen=True, slots=True)
class Ranges:
    """One round of comparing the records of a category.

    It takes one or more messages; an empty round ends the comparison.

    Attributes:
        round: 0 for the side that opened the connection; each further round counts one more.
        spans: In ascending order, without overlaps; so are the leaves.
        last: True if this is the round's last message.
        later: True if the sender cannot compare this category now; then there are no ranges.
    """

    lane: CategoryNumber
    round: Annotated[int, Range(0, ROUNDS_MAX - 1)]
    spans: Annotated[tuple[Span, ...], Count(SPANS_MAX)]
    leaves: Annotated[tuple[Leaf, ...], Count(SPANS_MAX)]
    last: bool
    later: bool


@dataclass(frozen=True, slots=True)
class Have:
    """Names of records that the sender has; the receiver requests those it lacks."""

    lane: CategoryNumber
    names: Annotated[tuple[Name, ...], Count(NAMES_MAX)]


@dataclass(frozen=True, slots=True)
class Want:
    """Request for records by name."""

    names: Annotated[tuple[Name, ...], Count(NAMES_MAX)]


@dataclass(frozen=True, slots=True)
class RecordBatch:
    """Records that were requested, or that are new."""

    records: Annotated[tuple[Annotated[bytes, Size(1, RECORD_BYTES_MAX)], ...], Count(RECORDS_MAX)]


@dataclass(frozen=True, slots=True)
class Copied:
    """Notice to a peer that its identity is in use twice: a second machine signed this statement with the
    peer's key.
    """

    statement: Statement


@dataclass(frozen=True, slots=True)
class CircuitOpen:
    """Request to open a channel as one hop of a circuit.

    Attributes:
        route: All machines of the circuit, from the one that opens it to its destination.
        at: The receiver's position in the route.
        hello: Message 1 of the inner handshake, for the destination.
    """

    route: Annotated[tuple[Node, ...], Count(HOPS_MAX + 1)]
    at: Annotated[int, Range(1, HOPS_MAX)]
    hello: Annotated[bytes, Size(1, HELLO_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class CircuitRefused:
    """Refusal of a circuit: the refusing machine's position in the route, and a
    ``mesh.overlay.relay_routes.RefusalReason``.
    """

    at: Annotated[int, Range(1, HOPS_MAX)]
    why: Annotated[int, Range(1, 255)]


@dataclass(frozen=True, slots=True)
class CircuitAnswer:
    """Message 2 of the inner handshake. Afterwards the channel carries the inner link's messages, in pieces."""

    reply: Annotated[bytes, Size(1, REPLY_BYTES_MAX)]


CIRCUIT_MESSAGES = Registry({20: CircuitOpen, 21: CircuitRefused, 22: CircuitAnswer})
"""Messages on the channels of circuits; their tags are not valid elsewhere on a link."""


@dataclass(frozen=True, slots=True)
class WantKeys:
    """Request for network and group keys, named by the commitments (hashes) in signed records."""

    commitments: Annotated[tuple[Id32, ...], Count(KEYS_MAX)]


@dataclass(frozen=True, slots=True)
class Keys:
    """Network keys; for machines of the same owner, group keys too."""

    keys: Annotated[tuple[Id32, ...], Count(KEYS_MAX)]


MESSAGES = Registry({4: RecordBatch, 5: Digests, 6: Ranges, 7: Have, 8: Want, 30: WantKeys, 31: Keys, 36: Copied})
"""Messages on a link's control and gossip streams. Tags 1 to 3 belonged to an older comparison
of records; they stay unused."""

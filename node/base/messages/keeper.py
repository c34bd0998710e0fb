"""Messages between the keeper of a repository and the machines that hold exclusive claims in it.

Each is one-way, and may be lost, late or repeated. Times are durations, or stamps that only their sender interprets.

A message whose register names an earlier keeper is answered with the receiver's own register in a ``Note``. To free a
claim of an earlier keeper, a machine sends ``Free`` to the holder's machine, which forwards it to all.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Range, Registry, Size
from mesh.base.names import ID_BYTES, NodeId

TOKENS_PER_EPOCH = 1_000_000
EPOCH_MAX = 9_000_000_000
"""Keeps tokens below 2**53, so that every reader of JSON gets them exactly."""
ENTRIES_MAX = 100
QUEUED, HELD, REVOKED, ENDED = range(4)
"""States of an entry; a revoked one was freed from elsewhere, and stands until its holder confirms that or its time is
over.
"""
GRANTED, TAKEN, FULL, CLOSED, GONE = range(5)
"""Verdicts of the keeper; it is closed while claims of an earlier keeper may still be believed."""

Node = Annotated[NodeId, Size(ID_BYTES, ID_BYTES)]
RepositoryId = Id16
Nonce = Annotated[bytes, Size(8, 8)]
ClaimId = Annotated[str, Size(1, 32)]
Number = Annotated[int, Range(0, (1 << 53) - 1)]
SpanMs = Annotated[int, Range(0, 9 * 3_600_000)]
LifeS = Annotated[int, Range(0, 8 * 3_600)]
Word = Annotated[str, Size(0, 256)]


@dataclass(frozen=True, slots=True)
class Register:
    """The keeper of a repository; of two registers the one with the greater ``rank`` counts.

    Attributes:
        epoch: Above that of every earlier keeper, and at least the wall clock in seconds when this one began.
        store: Id of the keeper's database; a machine that has lost it begins a new epoch.
        revision: Counts the changes of ``longest_s`` in the epoch.
        longest_s: The longest life of a claim that may be held.
    """

    epoch: Annotated[int, Range(1, EPOCH_MAX)]
    keeper: Node
    store: Nonce
    revision: Number = 0
    longest_s: LifeS = 0

    @property
    def term(self) -> tuple[int, bytes, bytes]:
        """The fields that stay while one keeper is in office."""
        return self.epoch, self.keeper, self.store

    @property
    def rank(self) -> tuple[int, bytes, bytes, int]:
        """The order of registers."""
        return *self.term, self.revision


@dataclass(frozen=True, slots=True)
class Note:
    """The sender's register, which every message begins with; alone, it corrects a machine that is behind. Also the
    body of a record.
    """

    repository: RepositoryId
    register: Register | None


@dataclass(frozen=True, slots=True)
class Wish:
    """A claim as its holder's machine describes it; the fields from ``kind`` on are those of the party."""

    id: ClaimId
    paths: Annotated[tuple[Annotated[str, Size(1, 1_024)], ...], Count(32)]
    folds: bool
    life_s: LifeS
    project: Word
    branch: Word
    why: Word
    key: Word
    kind: Word
    agent: Word
    session: Word
    task: Word
    role: Word


@dataclass(frozen=True, slots=True)
class Entry:
    """A row of the keeper's table.

    Attributes:
        token: 0 if it was never granted.
        left_ms: Time until the keeper frees it.
    """

    node: Node
    wish: Wish
    token: Number
    state: Annotated[int, Range(QUEUED, ENDED)]
    age_ms: Number
    left_ms: SpanMs


@dataclass(frozen=True, slots=True)
class Ask(Note):
    """Request for a claim, or with a ``token`` for its renewal.

    Attributes:
        stamp: The holder's steady clock; it counts a grant from then.
        wait_ms: Time that it will still wait in the queue.
        waited_ms: Time that it has waited, which restores the order after a restart of the keeper.
    """

    wish: Wish
    token: Number
    stamp: Number
    wait_ms: SpanMs
    waited_ms: Number


@dataclass(frozen=True, slots=True)
class Answer(Note):
    """Reply to :class:`Ask`, sent after the commit; ``stamp`` and ``life_s`` repeat those of the request."""

    id: ClaimId
    verdict: Annotated[int, Range(GRANTED, GONE)]
    token: Number
    stamp: Number
    life_s: LifeS
    obstacle: Entry | None
    closed_ms: SpanMs


@dataclass(frozen=True, slots=True)
class Free(Note):
    """End of a claim; from another machine than its holder's, a revocation."""

    id: ClaimId


@dataclass(frozen=True, slots=True)
class Changes(Note):
    """The rows of the table that changed between two serial numbers of one run of the keeper.

    Attributes:
        stamp: That of the reader's last :class:`Progress` if no change is left out; else 0.
        closed_ms: Time for which the keeper grants nothing yet, because of the machines in ``awaited``.
    """

    run: Nonce
    after: Number
    upto: Number
    stamp: Number
    entries: Annotated[tuple[Entry, ...], Count(ENTRIES_MAX)]
    closed_ms: SpanMs
    awaited: Annotated[tuple[Node, ...], Count(16)]


@dataclass(frozen=True, slots=True)
class Progress(Note):
    """A machine's position in the table, and what it has left from earlier keepers.

    Attributes:
        stamp: If not 0, it asks for :class:`Changes` even if there are none.
        believed_ms: Time for which it still believes a claim of an earlier keeper.
        owed_ms: Time until all that it granted as a keeper is over.
        handed_over: It was the keeper until this very register came, so ``owed_ms`` covers all machines.
        token: The highest that it has given or got; two keepers that were named in the same second share an epoch.
    """

    run: Nonce
    upto: Number
    stamp: Number
    believed_ms: SpanMs
    owed_ms: SpanMs
    handed_over: bool
    token: Number


@dataclass(frozen=True, slots=True)
class Appoint(Note):
    """A person's order that the receiver become the keeper."""


@dataclass(frozen=True, slots=True, order=True)
class Ballot:
    """One attempt to elect the first keeper."""

    round: Number
    node: Node


@dataclass(frozen=True, slots=True)
class Canvass(Note):
    """Request for a promise to ignore lower ballots, or with a ``candidate`` for a vote."""

    ballot: Ballot
    candidate: Register | None


@dataclass(frozen=True, slots=True)
class Vote(Note):
    """Reply to :class:`Canvass`: the highest ballot promised, and the last vote cast. Also the stored state
    of a voter.
    """

    promised: Ballot
    voted: Ballot | None
    candidate: Register | None


KEEPER_MESSAGES = Registry(
    {310: Note, 311: Ask, 312: Answer, 313: Free, 314: Changes, 315: Progress, 316: Appoint, 317: Canvass, 318: Vote}
)

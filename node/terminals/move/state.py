"""State machine of a moved session: which of two machines may write its conversation.

    source   HERE --offer--> HERE --mark--> MARKED --acknowledge--> AWAY
    target   AWAY --receive--> AWAY --store--> STORED --hear--> DUE --opened--> HERE

A machine stores each state before it tells the other. The source marks only after the target has stored, and the target
becomes a writer only after it has heard of the mark, so there is never a second one. A move that breaks before the mark
needs no undoing: the target keeps a copy that it may not write, and the next move adds to it. Only :func:`claim`, a
person's word, breaks the rule, until the other machine hears of it.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Annotated

from mesh.base.codec import Size
from mesh.base.errors import Refused

HERE, MARKED, AWAY, STORED, DUE = STATES = "here", "marked", "away", "stored", "due"


@dataclass(frozen=True, slots=True)
class Custody:
    """One machine's knowledge of who has a session.

    Attributes:
        move: Id of the latest move that this machine took part in.
        peer: The other machine of that move.
        claimed: A person has said that this copy goes on, and the peer has not heard of it.
    """

    state: Annotated[str, Size(1, 16)] = HERE
    move: Annotated[bytes, Size(0, 16)] = b""
    peer: Annotated[bytes, Size(0, 16)] = b""
    claimed: bool = False

    @property
    def writes(self) -> bool:
        """True if the session may be resumed on this machine."""
        return self.state in (HERE, DUE)

    @property
    def unsettled(self) -> bool:
        """True while there is something to tell the peer, or a terminal to open."""
        return self.state in (MARKED, DUE) or self.claimed


def offer(now: Custody, move: bytes, target: bytes) -> Custody:
    """Begin to send the session.

    Raises:
        Refused: This machine does not have it.
    """
    if now.state != HERE:
        raise Refused("the session is not on this machine any more", reason="moved")
    return Custody(HERE, move, target)


def mark(now: Custody, move: bytes) -> Custody:
    """Give the session up, after the target has confirmed.

    Raises:
        Refused: It was claimed meanwhile.
    """
    if (now.state, now.move) != (HERE, move):
        raise Refused("the session was claimed by another machine during the move", reason="moved")
    return Custody(MARKED, move, now.peer)


def unmark(now: Custody, move: bytes) -> Custody:
    """Take a mark back that no other machine was told of."""
    return replace(now, state=HERE) if (now.state, now.move) == (MARKED, move) else now


def acknowledge(now: Custody, move: bytes) -> Custody:
    """Note that the target has heard of the mark."""
    return replace(now, state=AWAY) if (now.state, now.move) == (MARKED, move) else now


def receive(now: Custody, move: bytes, source: bytes) -> Custody:
    """Begin to store a session.

    Raises:
        Refused: This machine has it already.
    """
    if now.writes:
        raise Refused("a session with this id is in use here, and is not replaced", reason="in_use")
    return Custody(AWAY, move, source)


def store(now: Custody, move: bytes) -> Custody:
    """Note that conversation and tree are on the disk.

    Raises:
        Refused: It was claimed meanwhile.
    """
    if (now.state, now.move) != (AWAY, move):
        raise Refused("the session was claimed here during the move", reason="in_use")
    return replace(now, state=STORED)


def hear(now: Custody, move: bytes, sender: bytes) -> Custody:
    """Learn of the source's mark; one of another move changes nothing."""
    return replace(now, state=DUE) if (now.state, now.move, now.peer) == (STORED, move, sender) else now


def opened(now: Custody) -> Custody:
    """Note that the terminal was opened, or cannot be."""
    return replace(now, state=HERE) if now.state == DUE else now


def claim(now: Custody) -> Custody:
    """Take a person's word that this copy goes on."""
    return now if now.writes else replace(now, state=HERE, claimed=True)


def claim_heard(now: Custody, peer: bytes) -> Custody:
    """Note that the peer knows of the claim."""
    return replace(now, claimed=False) if now.peer == peer else now


def concede(now: Custody, me: bytes, sender: bytes) -> Custody:
    """Learn of the peer's claim. If both have claimed, the machine with the lower id keeps the session."""
    if now.peer != sender or (now.claimed and me < sender):
        return now
    return Custody(AWAY, now.move, sender)

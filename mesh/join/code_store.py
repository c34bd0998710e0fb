"""Short codes: creates them, answers attempts to use them, and gets the link behind a code on the joining side.

An attempt is stored as failed before the first answer is sent, and corrected when the joiner proves the password. So a
crash, a lost connection or parallel attempts never allow more than TRIES_MAX guesses at one code.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

import trio

from mesh.base.clock import Now
from mesh.base.crypto import Entropy
from mesh.base.db import Connection, Database
from mesh.base.errors import Refused, Unreachable
from mesh.join.pake import CodeIssuer, CodeJoiner, slot_of_untrusted
from mesh.join.pipe import JoinPipe, next_message
from mesh.join.rate_limit import AttemptLimit
from mesh.join.short_code import (
    ADDRESS_SLOT,
    SLOTS,
    Code,
    address_payload,
    code_of,
    slot_payload,
    write_code,
    write_words,
)
from mesh.records.invite import BadInvite
from mesh.replica import store

TTL_S = 600
"""Validity of a short code; the invite link behind it may be valid for longer."""
TRIES_MAX = 3
"""Maximum number of wrong attempts at a short code; the last one invalidates the code and its invite."""
OPEN_MAX = 8
"""Maximum number of codes that can be open at a time; one of them may contain an address."""
_REFUSALS = {
    b"HC-none": (
        "no_open_code",
        "no such code is open there: it was used or burned, has expired, or belongs to another machine",
    ),
    b"HC-wrong": ("wrong", "that code is wrong"),
    b"HC-burned": ("burned", "that code is wrong, and after three wrong attempts it is burned"),
    b"HC-slow": ("limit", "that machine has had too many attempts at codes in the last minute"),
}
"""Refusals that the issuer of a short code sends in place of its answers C2 or C4. They are not signed: an attacker
who can change one could as well cut the connection."""
_HINTS = {"wrong": "type it again; three wrong attempts burn it", "limit": "wait a minute and try again"}

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class IssuedCode:
    """A new short code in both notations, characters and words."""

    code: str
    words: str
    expires_s: int


@dataclass(frozen=True, slots=True)
class CodeState:
    """The state of a short code.

    Attributes:
        word: ``open``, ``used``, ``burned`` or ``expired``.
        tries_left: An attempt that has not ended is not taken off here, though it counts for the limit.
    """

    word: str
    tries_left: int


class CodeStore:
    """The short codes of this node.

    Args:
        database: The open ``mesh.db``.
        read_clock: Reads both clocks.
        entropy: Source of randomness.
    """

    def __init__(self, database: Database, read_clock: Callable[[], Now], entropy: Entropy) -> None:
        self._database = database
        self._read_clock = read_clock
        self._entropy = entropy
        self._guesses = AttemptLimit()
        self._ended_wrong: Counter[bytes] = Counter()
        """Failed attempts that have ended, by invite, for the codes that were tried since the start."""

    def _now_s(self) -> int:
        return self._read_clock().wall_s

    async def mint(self, link: str, invite: bytes, address: tuple[str, int] | None) -> IssuedCode:
        """Create a short code for an invite link with one use.

        Args:
            link: The signed invite link.
            invite: The invite's id.
            address: IPv4 address and port to include in the code; None if the new machine is on this local network.

        Raises:
            Refused: Too many codes are open, or another one that contains an address is.
        """
        secret, draw = int.from_bytes(self._entropy(4), "big"), int.from_bytes(self._entropy(2), "big")
        expires_s = self._now_s() + TTL_S

        def add(connection: Connection) -> int | None:
            taken = store.open_code_slots(connection, self._now_s())
            if len(taken) >= OPEN_MAX or (address is not None and ADDRESS_SLOT in taken):
                return None
            slot = ADDRESS_SLOT
            if address is None:
                slot = next(n for n in ((draw + step) % SLOTS for step in range(SLOTS)) if n not in taken)
            payload = slot_payload(slot, secret) if address is None else address_payload(*address, secret)
            store.add_code(
                connection, slot, code_of(payload, long=address is not None).password, invite, link, expires_s
            )
            return payload

        payload = await self._database.write(add)
        if payload is None:
            raise Refused(
                "too many codes are open on this machine"
                if address is None
                else "a code that contains this machine's address is open already",
                reason="limit",
                hint="wait until it is used or expires, or use the invite link",
            )
        long = address is not None
        return IssuedCode(write_code(payload, long=long), write_words(payload, long=long), expires_s)

    def state(self, invite: bytes) -> CodeState | None:
        """Return the state of an invite's short code; None if it has none."""
        held = store.code_of_invite(self._database.reader, invite)
        if held is None:
            return None
        word = "expired" if held.state == "open" and self._now_s() > held.expires_s else held.state
        tries_left = max(0, TRIES_MAX - self._ended_wrong.get(invite, held.failures))
        if word == "open" and not tries_left:  # The node was killed during the last attempt.
            word = "burned"
        return CodeState(word, tries_left)

    def burned(self) -> int:
        """Count the short codes that wrong attempts have invalidated, and that would not have expired yet."""
        return store.burned_codes(self._database.reader, self._now_s())

    async def serve(self, hello: bytes, pipe: JoinPipe, admitted: Callable[[], None] = lambda: None) -> None:
        """Serve one attempt to use a short code, whose first message (C1) has arrived.

        Args:
            hello: The first message.
            pipe: The connection it arrived on.
            admitted: Called if the code is open.

        Raises:
            PeerFault, BadInvite: The attempt failed, or there is no such code.
            Unreachable: The connection ended.

        If cancelled: the attempt counts as failed.
        """
        slot = slot_of_untrusted(hello)
        if not self._guesses.admit(pipe.remote, self._read_clock().steady_s):
            raise await _refuse(pipe, b"HC-slow")
        now_s = self._now_s()

        def begin(connection: Connection) -> store.HeldCode | None:
            code = store.begin_guess(connection, slot, now_s, TRIES_MAX)
            if code is not None:  # Before the commit, from which on ``state`` would read this attempt as failed.
                self._ended_wrong.setdefault(code.invite, code.failures)
            return code

        held = await self._database.write(begin)
        if held is None:
            raise await _refuse(pipe, b"HC-none")
        admitted()
        issuer = CodeIssuer(held.password, hello, entropy=self._entropy)
        proved = False
        try:
            await pipe.send(issuer.reply)
            proved = issuer.is_proved(await next_message(pipe))
        finally:
            with trio.CancelScope(shield=True):
                burned = await self._database.write(store.end_guess, slot, held.invite, TRIES_MAX, proved=proved)
            if not proved:
                self._ended_wrong[held.invite] += 1
                log.warning(
                    "wrong password for a short code from %s%s", pipe.remote, "; it is burned" if burned else ""
                )
        if not proved:
            raise await _refuse(pipe, b"HC-burned" if burned else b"HC-wrong")
        await pipe.send(issuer.link(held.link))


async def open_code(pipe: JoinPipe, code: Code, entropy: Entropy) -> str:
    """Get the invite link behind a short code, as the joining side.

    Raises:
        BadInvite: The code is wrong, burned or unknown there, or the peer does not know it, or disconnected after it
            got the proof. Unless the reason is ``no_open_code`` or ``limit``, the peer had one guess at the code.
        PeerFault: The peer does not use this protocol; it learned nothing.
        Unreachable: The connection ended before the proof was sent.
    """
    joiner = CodeJoiner(code, entropy=entropy)
    await pipe.send(joiner.hello)
    proof = joiner.proof_untrusted(_checked(await next_message(pipe)))
    try:
        await pipe.send(proof)
        answer = await next_message(pipe)
    except Unreachable:
        # A peer that has the proof can check one guessed password with it. So a disconnect counts as an attempt too.
        raise BadInvite(
            "the machine that answered disconnected before it sent the invite",
            reason="hung_up",
            hint="type the code again, or ask for the invite link",
        ) from None
    return joiner.link_untrusted(_checked(answer))


def _checked(answer: bytes) -> bytes:
    if answer in _REFUSALS:
        raise _refusal(answer)
    return answer


def _refusal(word: bytes) -> BadInvite:
    reason, message = _REFUSALS[word]
    return BadInvite(message, reason=reason, hint=_HINTS.get(reason, "ask the person who made it for a new one"))


async def _refuse(pipe: JoinPipe, word: bytes) -> BadInvite:
    await pipe.send(word)
    return _refusal(word)

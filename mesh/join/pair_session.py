"""Pairing sessions: one at a time per machine, with a limit on failed ones.

A session is stored as failed before this side reveals its key, and removed from the count when both users
have typed the right digits. So an attacker in between gets at most TRIES_MAX guesses in TRIES_S, however a
session ends, even by a crash.

Both machines connect to each other, since a firewall may let only one of them through. If both connections get
through, that of the machine with the smaller instance name is used. A session reveals its key on one connection only.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Annotated

import trio

from mesh.base.clock import Now
from mesh.base.codec import Count, Range, decode_or_none, encode
from mesh.base.crypto import Entropy
from mesh.base.db import Connection, Database
from mesh.base.errors import MeshError, Refused, Unreachable
from mesh.join.pipe import JoinPipe, next_message
from mesh.join.sas import Introduction, KeyAgreement, SasInitiator, SasResponder, instances_untrusted
from mesh.replica import store

TRIES_MAX = 3
"""Maximum number of failed runs of `pair` within TRIES_S; another one is refused."""
TRIES_S = 600
"""The time over which failed runs of `pair` are counted."""
DIGITS_S = 90.0
"""Time limit for the users of both machines to type the digits."""
_TRIES = "pair tries"


@dataclass(frozen=True, slots=True)
class _Tries:
    """Start times of the runs of `pair` that failed or are in progress, in seconds of the wall clock. Stored in the
    database.
    """

    at_s: Annotated[tuple[Annotated[int, Range(0, 1 << 40)], ...], Count(TRIES_MAX)]


@dataclass(slots=True)
class PendingPair:
    """Waits for the chosen machine to connect and start pairing.

    Attributes:
        instances: Instance names of that machine and of this one on the local network.
        dialling: Scope for this machine's own attempts to connect. It is cancelled when that machine has connected,
            and loses its deadline when that machine has answered.
        pipe: Its connection, which stays open until the waiting ends.
    """

    instances: tuple[bytes, bytes]
    dialling: trio.CancelScope = field(default_factory=trio.CancelScope)
    over: trio.Event = field(default_factory=trio.Event)
    hello: bytes = b""
    pipe: JoinPipe | None = None


class PairSessions:
    """The pairing sessions of this node.

    Args:
        database: The open ``mesh.db``.
        read_clock: Reads both clocks.
        entropy: Source of randomness.

    Attributes:
        revealed: True if the current run already counts as an attempt; it must then not be restarted automatically.
    """

    def __init__(self, database: Database, read_clock: Callable[[], Now], entropy: Entropy) -> None:
        self._database = database
        self._read_clock = read_clock
        self._entropy = entropy
        self._running = False
        self._waiting: PendingPair | None = None
        self._has_precedence = False
        self.revealed = False

    @property
    def waits(self) -> bool:
        """True if this machine waits now for the chosen one to connect."""
        return self._waiting is not None

    @contextmanager
    def run(self) -> Iterator[None]:
        """Run a pairing session; only one can run at a time.

        Raises:
            Refused: Another one is running, or too many have failed recently.
        """
        if self._running:
            raise Refused("another `pair` is running on this machine", reason="busy", hint="continue there, or stop it")
        if len(self._tries(self._database.reader)) >= TRIES_MAX:
            raise _too_many()
        self._running, self.revealed = True, False
        try:
            yield
        except (Refused, Unreachable) as error:
            if len(self._tries(self._database.reader)) >= TRIES_MAX:
                error.hint = f"pairing is locked for up to {TRIES_S // 60} minutes; then {error.hint or 'try again'}"
            raise
        finally:
            self._running = False

    @contextmanager
    def waiting(self, instances: tuple[bytes, bytes]) -> Iterator[PendingPair]:
        """Open the path ``/join`` for the one machine that the user chose for pairing.

        Args:
            instances: Instance names of that machine and of this one on the local network, 16 bytes each.
        """
        waiting = self._waiting = PendingPair(instances)
        try:
            yield waiting
        finally:
            self._waiting = None
            waiting.over.set()

    async def serve(self, hello: bytes, pipe: JoinPipe, admitted: Callable[[], None] = lambda: None) -> None:
        """Pass a connection to the waiting session, and keep it open until that ends.

        Args:
            hello: The first message.
            pipe: The connection it arrived on; the caller limits its time and closes it.
            admitted: Called if a session waits for this machine.

        Raises:
            PeerFault: The message is not a P1.
            Refused: No session waits for this machine, or another connection came first.
        """
        instances = instances_untrusted(hello)
        waiting = self._waiting
        if waiting is None or waiting.instances != instances:
            raise Refused("this machine is not waiting to pair with the one that connected", reason="not_chosen")
        if self._has_precedence:
            raise Refused("this machine's own connection to that one is used", reason="crossed")
        self._waiting = None
        admitted()
        waiting.hello, waiting.pipe = hello, pipe
        waiting.dialling.cancel()
        await waiting.over.wait()

    async def start(self, pipe: JoinPipe, mine: Introduction, instances: tuple[bytes, bytes]) -> KeyAgreement:
        """Exchange the keys and introductions of a pairing (messages P1 to P4) as the side that opened the connection.

        Args:
            pipe: A connection to the other machine's ``/join``.
            mine: This machine's introduction.
            instances: Instance names of this machine and of the other one on the local network.

        Raises:
            PeerFault: The peer does not use this protocol.
            Refused: Too many runs have failed recently.
            Unreachable: The connection ended; ``revealed`` tells whether the run counts as an attempt.
        """
        starter = SasInitiator(mine, instances, entropy=self._entropy)
        # Once P1 is on its way, the other machine may take it and give up its own connection.
        self._has_precedence = instances[0] < instances[1]
        try:
            await pipe.send(starter.hello)
            opening = starter.opening_untrusted(await next_message(pipe))
            await trio.lowlevel.checkpoint_if_cancelled()  # An incoming connection may have been taken meanwhile.
        finally:
            self._has_precedence = False
        if self._waiting is not None:
            self._waiting.dialling.deadline = math.inf
            self._waiting = None
        await self._spend()
        await pipe.send(opening)
        return starter.agreement_untrusted(await next_message(pipe))

    async def answer(self, waiting: PendingPair, mine: Introduction) -> KeyAgreement:
        """Exchange the keys and introductions of a pairing (messages P1 to P4) as the side that accepted the
        connection; the other machine must have connected.

        Raises:
            PeerFault, Refused, Unreachable: As :meth:`start`.
        """
        assert waiting.pipe is not None, "nobody has arrived"
        answerer = SasResponder(mine, waiting.hello, entropy=self._entropy)
        await self._spend()
        await waiting.pipe.send(answerer.reply)
        closing, met = answerer.agreement_untrusted(await next_message(waiting.pipe))
        await waiting.pipe.send(closing)
        return met

    async def agree(
        self,
        pipe: JoinPipe,
        met: KeyAgreement,
        read_typed: Callable[[str], Awaitable[str]],
        on_right: Callable[[], Awaitable[None]],
    ) -> None:
        """Wait until both users have typed the right digits; then remove this run from the failed ones.

        Args:
            pipe: The connection.
            met: From :meth:`start` or :meth:`answer`.
            read_typed: Asks this machine's user for the digits. Its argument is the result of the last input: empty,
                ``malformed`` or ``own``.
            on_right: Called when the user of this machine has typed the right digits.

        Raises:
            Refused: The digits were wrong on either machine, or were not typed within DIGITS_S.
            Unreachable: The peer disconnected.
            PeerFault: The peer broke the protocol.
        """
        failures: list[MeshError] = []
        with trio.move_on_after(DIGITS_S) as limit:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_receive_result, pipe, met, failures, nursery.cancel_scope)
                nursery.start_soon(_read_digits, pipe, met, read_typed, on_right, failures, nursery.cancel_scope)
        if failures:
            raise failures[0]
        if limit.cancelled_caught:
            raise Refused(
                f"the digits were not typed on both machines within {DIGITS_S:.0f} s; nothing changed",
                reason="timeout",
                hint="run `pair` on both machines again",
            )
        await self._database.write(self._take_back)

    def _tries(self, connection: Connection) -> list[int]:
        """List the start times of runs of `pair` that count towards the limit on failed ones.

        Times far from now were stored under a wrong clock and are ignored.
        """
        now_s = self._read_clock().wall_s
        held = decode_or_none(_Tries, store.fact(connection, _TRIES), bytes_max=64)
        return [at_s for at_s in held.at_s if abs(now_s - at_s) < TRIES_S] if held else []

    async def _spend(self) -> None:
        def add(connection: Connection) -> bool:
            tries = self._tries(connection)
            if len(tries) >= TRIES_MAX:
                return False
            store.put_fact(connection, _TRIES, encode(_Tries((*tries, self._read_clock().wall_s))))
            return True

        assert not self.revealed, "a run reveals one key"
        self.revealed = True
        if not await self._database.write(add):
            raise _too_many()

    def _take_back(self, connection: Connection) -> None:
        store.put_fact(connection, _TRIES, encode(_Tries(tuple(self._tries(connection)[:-1]))))


async def _receive_result(
    pipe: JoinPipe, met: KeyAgreement, failures: list[MeshError], scope: trio.CancelScope
) -> None:
    """Wait for the result of the other machine's user.

    It takes precedence over a failure to send this side's result.
    """
    try:
        if met.result_untrusted(await pipe.receive()):
            return
        failures.insert(
            0,
            Refused(
                "the digits typed on the other machine were wrong; nothing changed",
                reason="wrong_digits",
                hint=_ONCE_MORE,
            ),
        )
    except Unreachable:
        # The peer disconnects as soon as it learns that wrong digits were typed here; that is then the reason to
        # report.
        failures.append(_gone())
    except MeshError as error:
        failures.insert(0, error)
    scope.cancel()


async def _read_digits(
    pipe: JoinPipe,
    met: KeyAgreement,
    read_typed: Callable[[str], Awaitable[str]],
    on_right: Callable[[], Awaitable[None]],
    failures: list[MeshError],
    scope: trio.CancelScope,
) -> None:
    """Wait for the digits that this machine's user types, and send the result to the other machine."""
    verdict = ""
    try:
        while verdict not in ("right", "wrong"):
            verdict = met.judge(await read_typed(verdict))
        if verdict == "wrong":
            failures.append(
                Refused(
                    "those are not the digits of the other screen; nothing changed on either machine",
                    reason="wrong_digits",
                    hint=_ONCE_MORE,
                )
            )
        await pipe.send(met.result(right=verdict == "right"))
        if verdict == "right":
            await on_right()
            return
    except Unreachable:
        # The peer may have sent a reason before it disconnected; the receiving task reports it, or the end of the
        # connection.
        failures.append(_gone())
        return
    except MeshError as failure:
        failures.append(failure)
    scope.cancel()


def _gone() -> Unreachable:
    return Unreachable(
        "the other machine ended the pairing or disconnected; nothing changed", hint="run `pair` on both machines again"
    )


_ONCE_MORE = (
    "run `pair` on both machines again; if the digits differ again, somebody may be intercepting the connection: "
    "use `hivemesh invite --qr`"
)


def _too_many() -> Refused:
    return Refused(
        f"{TRIES_MAX} pairings failed here within {TRIES_S // 60} minutes",
        reason="limit",
        hint=f"wait {TRIES_S // 60} minutes, or use `hivemesh invite`",
    )

"""Outgoing connections: opens a link to a member by trying its known addresses.

An address proves nothing. All are tried, each a little later than the one before. The first connection whose
handshake proves the expected key becomes the link, the others are dropped.
"""

from __future__ import annotations

import ipaddress
import math
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from typing import Protocol

import trio

from mesh.base.clock import Now, read_clock
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.link.address import Address, read_url
from mesh.link.connector import AddressPolicy, Connector, NotTried, common_reason
from mesh.link.handshake import Session
from mesh.link.http_proxy import Blocked
from mesh.link.link import Link, confirm_link, run_link
from mesh.link.transport import (
    HELLO_HEADER,
    JOIN_BYTES_MAX,
    JOIN_PATH,
    MESH_PATH,
    NotAdmitted,
    Pipe,
    PipeLost,
    open_client_pipe,
)
from mesh.link.upgrade import write_hello

ADDRESSES_MAX = 8
"""Maximum number of addresses of one machine that are tried; further ones are ignored."""
STAGGER_S = 0.25
"""Time for which an address is tried before the next one is tried as well; if it fails
earlier, the next starts at once."""
DIAL_S = 10.0
"""Time limit for connecting to a member, for all its addresses together."""
JOIN_DIAL_S = 10.0
"""Time limit for connecting to a machine whose mesh this one wants to join."""
ADDRESS_CHARS_MAX = 280
"""The longest text that is accepted as an address."""


class HandshakeInitiator(Protocol):
    """The initiating side of a handshake; implemented by :class:`mesh.link.handshake.Initiator`."""

    hello: bytes

    def answer_untrusted(self, reply: bytes) -> tuple[bytes, Session]:
        """Process the responder's handshake message (2); returns the last message (3) and the session."""
        ...

    def left_untrusted(self, notice: bytes) -> MeshError:
        """Decrypt the record by which the machine left the mesh; returns the error that contains it."""
        ...


def parse_address(text: str, *, port: int | None = None) -> tuple[str, int]:
    """Parse ``HOST:PORT``, ``[IPV6]:PORT``, or a host alone if a default port is given.

    Args:
        text: At most ADDRESS_CHARS_MAX characters.
        port: The default port, or None.

    Returns:
        Host, without brackets, and port.

    Raises:
        Usage: The text is not an address.
    """
    host, colon, digits = text.rpartition(":")
    if text.startswith("["):
        closing = text.find("]")
        host, colon, digits = text[1:closing], text[closing + 1 : closing + 2], text[closing + 2 :]
    elif text.count(":") != 1:
        host, colon, digits = text, "", ""
    number = int(digits) if digits.isascii() and digits.isdigit() and len(digits) <= 5 else port if not colon else None
    if not host or number is None or not 0 < number < 65536 or len(text) > ADDRESS_CHARS_MAX or not host.isprintable():
        raise Usage(f"{text[:80]!r} is not an address", hint="write HOST:PORT, or [ADDRESS]:PORT for IPv6")
    return host, number


def _parse(text: str) -> Address:
    return read_url(text) or Address(*parse_address(text))


def is_usable(host: str) -> bool:
    """Return whether a host can be connected to at all; for example, a link-local IPv6 address without its interface
    cannot.
    """
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return True
    if isinstance(address, ipaddress.IPv6Address) and address.is_link_local:
        return bool(address.scope_id) and address.scope_id != "0"
    return not (address.is_unspecified or address.is_multicast)


async def run_dial(
    addresses: Sequence[str],
    initiator: Callable[[], HandshakeInitiator],
    *,
    clock: Callable[[], Now] = read_clock,
    policy: AddressPolicy | None = None,
    task_status: trio.TaskStatus[Link],
) -> None:
    """Open a link to a member and run it until it ends: ``link = await nursery.start(run_dial, addresses, initiator)``.

    Args:
        addresses: The likeliest first; at most ADDRESSES_MAX are tried, within DIAL_S together.
        initiator: Makes the initiating side of one handshake; called once per address.
        clock: Reads both clocks.
        policy: Checks addresses that other machines sent; None if the user gave them.
        task_status: Started with the link, once both sides have proved their keys.

    Raises:
        Refused: A machine answered, but is not the expected one, or refuses this machine.
        Unreachable: No address answered. Neither is raised after the link was returned.

    If cancelled: every connection is reset, and the link is closed.
    """
    race = _Race(initiator, clock, policy, task_status)
    targets: list[Address] = []
    for text in addresses[:ADDRESSES_MAX]:
        try:
            target = _parse(text)
        except Usage as wrong:
            race.faults.append(Unreachable(wrong.message))
            continue
        if is_usable(target.host):
            targets.append(target)
        else:
            race.faults.append(Unreachable(f"{text} cannot be reached from this machine"))
    async with trio.open_nursery() as nursery:
        deadline = trio.current_time() + DIAL_S
        for target in targets:
            if race.won:
                break
            over = trio.Event()
            nursery.start_soon(race.try_one, target, deadline, over)
            with trio.move_on_after(STAGGER_S):
                await over.wait()
    if not race.won:
        raise _verdict(race.faults)


async def run_dial_over(
    stream: trio.SocketStream,
    name: str,
    initiator: Callable[[], HandshakeInitiator],
    *,
    task_status: trio.TaskStatus[Link],
) -> None:
    """Like :func:`run_dial`, over a stream that is connected already; ``name`` stands for it in errors."""
    with trio.move_on_after(DIAL_S) as limit:
        async with _open_link(partial(open_client_pipe, stream, "localhost"), initiator(), read_clock) as link:
            limit.deadline = math.inf
            task_status.started(link)
            await run_link(link)
            return
    raise Unreachable(f"{name} did not answer")


@asynccontextmanager
async def _open_link(
    open_pipe: Callable[[str, list[tuple[bytes, bytes]]], AbstractAsyncContextManager[Pipe]],
    initiator: HandshakeInitiator,
    clock: Callable[[], Now],
) -> AsyncIterator[Link]:
    """Open a websocket, which is closed on exit, and perform the handshake."""
    headers = [(HELLO_HEADER.encode(), write_hello(initiator.hello))]
    try:
        async with open_pipe(MESH_PATH, headers) as pipe:
            closing, session = initiator.answer_untrusted(await pipe.receive())
            await pipe.send(closing)
            try:
                link = await confirm_link(pipe, session, clock=clock)
            except PipeLost:
                raise Unreachable(
                    f"{pipe.remote} closed the connection after this machine had identified itself",
                    hint="check on that machine whether this one is still a member",
                ) from None
            yield link
    except NotAdmitted as refused:
        if not refused.notice:
            raise
        raise initiator.left_untrusted(refused.notice) from None


class _Race:
    """Parallel attempts to connect to one member; the first that completes the handshake wins."""

    def __init__(
        self,
        initiator: Callable[[], HandshakeInitiator],
        clock: Callable[[], Now],
        policy: AddressPolicy | None,
        task_status: trio.TaskStatus[Link],
    ) -> None:
        self._initiator = initiator
        self._clock = clock
        self._policy = policy
        self._task_status = task_status
        self._scopes: set[trio.CancelScope] = set()
        self.faults: list[MeshError] = []
        self.won = False

    async def try_one(self, target: Address, deadline: float, over: trio.Event) -> None:
        """Try one address. The attempt that wins runs the link in this method."""
        connector = Connector(target, self._policy)
        with trio.CancelScope(deadline=deadline) as scope:
            self._scopes.add(scope)
            try:
                await self._link(connector, scope, over)
            except MeshError as fault:
                self._failed(target, fault)
            finally:
                self._scopes.discard(scope)
                over.set()
        if scope.cancelled_caught and not self.won:
            self._failed(target, connector.failure())

    def _failed(self, target: Address, fault: MeshError) -> None:
        self.faults.append(fault)
        if self._policy is not None and not isinstance(fault, NotTried):
            self._policy.failed(str(target))

    async def _link(self, connector: Connector, scope: trio.CancelScope, over: trio.Event) -> None:
        async with _open_link(connector.open, self._initiator(), self._clock) as link:
            if self.won:
                return
            self.won = True
            for other in self._scopes - {scope}:
                other.cancel()
            scope.deadline = math.inf
            over.set()
            self._task_status.started(link)
            await run_link(link)


@asynccontextmanager
async def open_join(address: str) -> AsyncIterator[Pipe]:
    """Open a connection to a machine's ``/join``, to join its mesh.

    Args:
        address: ``HOST:PORT`` or ``wss://NAME/PATH``.

    Raises:
        Refused: A machine answered, but has no open invite.
        Unreachable: No machine answered within JOIN_DIAL_S, or the text is not an address.

    If cancelled: the connection is reset.
    """
    try:
        connector = Connector(_parse(address), bytes_max=JOIN_BYTES_MAX)
    except Usage as wrong:
        raise Unreachable(wrong.message, hint=wrong.hint) from None
    with trio.CancelScope(deadline=trio.current_time() + JOIN_DIAL_S) as scope:
        async with connector.open(JOIN_PATH, []) as pipe:
            scope.deadline = math.inf
            yield pipe
            await pipe.aclose()
    if scope.cancelled_caught:
        raise connector.failure()


def _verdict(faults: Sequence[MeshError]) -> MeshError:
    """Choose the error to report: a refusal with a reason first, then one without, then a machine that did
    not answer.
    """
    for fault in faults:
        if isinstance(fault, Refused) and fault.reason != "not_let_in":
            return fault
    for fault in faults:
        if isinstance(fault, PeerFault):
            return Refused(f"a machine answered, but the handshake failed: {fault.message}", reason="handshake")
    for fault in faults:
        if isinstance(fault, Refused):
            return fault
    if not faults:
        return Unreachable(
            "no address is known for that machine", hint="name one: hivemesh machine connect MACHINE HOST:PORT"
        )
    faults = sorted(faults, key=lambda fault: not isinstance(fault, Blocked))
    hint = faults[0].hint if isinstance(faults[0], Blocked) else ""
    if len(faults) == 1:
        return Unreachable(faults[0].message, hint=hint, reason=faults[0].reason)
    return Unreachable(
        "no address answered: " + "; ".join(fault.message for fault in faults[:4]),
        hint=hint,
        reason=common_reason(faults[:4]),
    )

"""The listener for other machines. It is open only while somebody may use it, and follows the VPN and the certificate's
files.
"""

from __future__ import annotations

import errno
import logging
import math
import os
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import trio

from mesh.base.clock import Now, rfc3339
from mesh.base.errors import MeshError, OurFault, PortTaken
from node.base.config.settings import Settings
from node.base.supervisor import Supervisor
from node.base.system.port_owner import port_taken
from node.base.wakeup import Wakeup
from node.machines.certificates.certificate import RENEW, Certificate, load_certificate
from node.web.phone_access.choose_address import Place, choose_interface, choose_place
from node.web.phone_access.interfaces import Interface, read_interfaces
from query.search.stale import file_states

LOOK_S = 3.0
"""Seconds between two looks at the interfaces and the certificate's files, while a device, link or code exists."""
PARTING_S = 1.0
"""Seconds for which the listener stays open after the last token, so that its open pages learn of their end."""
WARN_MS = 7 * 86_400_000
"""Time before a certificate's end from which ``status`` warns; at most a quarter of its period."""

Serve = Callable[[trio.SocketListener, Place, Certificate | None], Awaitable[None]]
_log = logging.getLogger(__name__)


def listen(address: str, port: int, interface: Interface | None) -> trio.SocketListener:
    """Listen on an address, or on all.

    Linux takes packets for any of its addresses from any interface, so a neighbour on the LAN could reach the VPN's
    address in clear. The socket is therefore bound to the interface too.
    """
    both = not address and socket.has_dualstack_ipv6()
    raw = socket.socket(socket.AF_INET6 if both or ":" in address else socket.AF_INET)
    try:
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if both:
            raw.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        if interface is not None and sys.platform == "linux":
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.name.encode())
        raw.bind((address, port))
        raw.listen()
    except OSError:
        raw.close()
        raise
    return trio.SocketListener(trio.socket.from_stdlib_socket(raw))


def _listen_at(place: Place) -> list[trio.SocketListener]:
    listeners: list[trio.SocketListener] = []
    try:
        for address in place.addresses:
            listeners.append(listen(address, place.port, place.interface))
    except OSError as error:
        for listener in listeners:
            listener.socket.close()
        hint = "use another port: hivemesh config set phone.port PORT"
        if error.errno == errno.EADDRINUSE:
            raise PortTaken(port_taken("", place.port).message, hint=hint) from None
        raise OurFault(
            f"the node cannot listen at {place.url}: {error.strerror}",
            hint=hint if error.errno == errno.EACCES else "see: hivemesh help phone",
        ) from None
    return listeners


def list_interfaces() -> list[Interface]:
    """List the interfaces that are up; raises ``OurFault``."""
    try:
        return read_interfaces()
    except OSError as error:
        raise OurFault(f"the network interfaces cannot be read: {error.strerror}") from None


@dataclass(slots=True)
class _Open:
    place: Place
    certificate: Certificate | None
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    closed: trio.Event = field(default_factory=trio.Event)


class OuterListener:
    """Opens, moves and closes the listener.

    Args:
        serve: Serves a socket until cancelled, and closes it.
        is_needed: Returns whether a device, a link or a code exists.
        nursery: Runs ``serve``.

    Attributes:
        fault: The reason why it is not open although it is needed.
        url: Address of the page when it was last open; empty while it is not needed.
    """

    served = "phones and links to sessions"

    def __init__(
        self,
        settings: Callable[[], Settings],
        clock: Callable[[], Now],
        serve: Serve,
        is_needed: Callable[[], bool],
        nursery: Supervisor,
    ) -> None:
        self.fault: MeshError | None = None
        self.url = ""
        self._settings, self._clock, self._serve, self._is_needed, self._nursery = (
            settings,
            clock,
            serve,
            is_needed,
            nursery,
        )
        self._open: _Open | None = None
        self._loaded: tuple[tuple[object, ...], Certificate] | None = None
        self._renewal_fault = ""
        self._changing = trio.Lock()
        self._woken = Wakeup()

    def wake(self) -> None:
        """Look again at once."""
        self._woken.set()

    async def run(self) -> None:
        """Keep the listener open while it is needed, until cancelled."""
        while True:
            if self._open is not None and not self._is_needed():
                await trio.sleep(PARTING_S)
            async with self._changing:
                is_needed = self._is_needed()
                await (self._keep_open() if is_needed else self._forget())
            await self._woken.wait(LOOK_S if is_needed else math.inf)

    async def _keep_open(self) -> None:
        try:
            await self.open()
        except MeshError as error:
            if self.fault is None or self.fault.message != error.message:
                _log.warning("%s are not served: %s", self.served, error.message)
            self.fault = error

    async def _forget(self) -> None:
        await self._close()
        self.fault, self.url, self._loaded = None, "", None

    @asynccontextmanager
    async def hold(self) -> AsyncIterator[None]:
        """Leave the listener to the block, which opens it and then makes the code or token that needs it."""
        try:
            async with self._changing:
                yield
        finally:
            self.wake()

    async def choose_interface(self) -> str:
        """Return the value for an empty setting ``phone.interface``.

        Raises:
            Refused, OurFault: There is no safe one.
        """
        _, certified = await self._certificate()
        return choose_interface(list_interfaces(), certified)

    async def open(self) -> Place:
        """Listen at the place that the settings describe now; others call this only within :meth:`hold`.

        Raises:
            Refused, PortTaken, OurFault: That is not safe or not possible; the listener is closed then.
        """
        try:
            place, certificate = await self._locate()
        except MeshError:
            await self._close()
            raise
        if self._open is None or self._open.place != place or self._open.certificate is not certificate:
            await self._close()
            listeners, self._open = _listen_at(place), _Open(place, certificate)
            self._nursery.start_soon(self._run_open, self._open, listeners)
        self.fault, self.url = None, place.url
        return place

    async def _locate(self) -> tuple[Place, Certificate | None]:
        certificate, certified = await self._certificate()
        settings = self._settings()
        return choose_place(list_interfaces(), settings.phone_interface, certified, settings.phone_port), certificate

    def is_trusted(self) -> bool:
        """Return False if the listener has a certificate whose issuer this machine does not trust."""
        return self._open is None or self._open.certificate is None or self._open.certificate.is_trusted

    def warnings(self) -> tuple[str, ...]:
        """Say why the listener is closed, or will be soon."""
        if self.fault is not None:
            return (f"{self.served} are not served: {self.fault.message}; {self.fault.hint}".removesuffix("; "),)
        if self._open is None or self._open.certificate is None:
            return ()
        if self._renewal_fault:
            return (f"the previous certificate for phones stays in use: {self._renewal_fault}",)
        claims = self._open.certificate.claims
        ends_soon = claims.until_ms - self._clock().wall_ms < min(WARN_MS, (claims.until_ms - claims.from_ms) // 4)
        return (f"the certificate for phones expires at {rfc3339(claims.until_ms)}; {RENEW}",) if ends_soon else ()

    async def _certificate(self) -> tuple[Certificate | None, str]:
        """Return the certificate and its host name; the previous one stays while a renewal has written only one of the
        files.
        """
        settings = self._settings()
        files = settings.phone_certificate, settings.phone_key
        if not files[0]:
            return None, ""
        stamp, self._renewal_fault = (*files, file_states(map(os.path.expanduser, files))), ""
        if self._loaded is None or self._loaded[0] != stamp:
            try:
                self._loaded = stamp, await trio.to_thread.run_sync(load_certificate, *files)
            except MeshError as error:
                if self._loaded is None or self._loaded[0][:2] != files:
                    raise
                self._renewal_fault = error.message
        certificate = self._loaded[1]
        certificate.claims.check_period(self._clock().wall_ms)
        return certificate, certificate.claims.host(settings.phone_host)

    async def _run_open(self, opened: _Open, listeners: list[trio.SocketListener]) -> None:
        try:
            with opened.scope:
                async with trio.open_nursery() as nursery:
                    for listener in listeners:
                        nursery.start_soon(self._serve, listener, opened.place, opened.certificate)
        finally:
            opened.closed.set()

    async def _close(self) -> None:
        if self._open is not None:
            self._open.scope.cancel()
            with trio.CancelScope(shield=True):
                await self._open.closed.wait()
            self._open = None

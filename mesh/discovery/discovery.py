"""Announces this node on the local network and finds others. The results are only hints for the dialer.

One task keeps an mDNS responder (``mesh.discovery.mdns``) running. It announces this node every 10 to 30 s, so
that machines find each other again after a network partition, and a third as often while no member is missing. It
follows changes of the machine's addresses, and restarts with back-off when multicast fails. A second task reads what
arrives. If anything here fails, the node runs on, and reports the reason.

Source: docs/internals/protocol.md, section 8.
"""

from __future__ import annotations

import logging
import os
import random
import sys
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from ipaddress import ip_address

import trio

from mesh.base.clock import read_clock
from mesh.discovery.announcements import (
    NONCE_BYTES,
    LocalView,
    Sighting,
    Sightings,
    is_tag,
    make_instance,
    parse_announcement_untrusted,
)
from mesh.discovery.interfaces import (
    LocalAddress,
    choose_endpoint,
    choose_lan,
    choose_multicast,
    choose_networks,
    read_addresses,
    read_host_mark,
)
from mesh.discovery.lan_echo import hears_lan
from mesh.discovery.mdns import Announcement, AnnouncementInbox, MdnsResponder, NoMulticast, open_responder

__all__ = ["Discovery", "Sighting", "Timings", "open_discovery"]

KNOWN_S = 45.0
"""Machines whose announcement arrived within this time need not answer a query."""
ASK_GAP_S = 1.0
"""The shortest time between two queries to the local network, however many users search at once."""
WAITING_MAX = 64
"""Maximum number of announcements that wait for the dialer; one more replaces the oldest."""

COMPLETE_FACTOR = 3
"""While no member is missing, the pauses between announcements are longer by this factor."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Timings:
    """Intervals of discovery, in seconds. Tests on networks of their own use shorter ones.

    Attributes:
        first_rounds_s: The pauses after the first announcements.
        round_s: Range from which each later pause is drawn at random, so that machines do not announce in step.
        poll_s: Interval at which the machine's addresses are read.
        back_off_s: The first and the longest pause after a failure; it doubles each time, and half of it is random.
        first_echo_s: Multicast counts as blocked if the node's own first announcement does
            not come back within this time.
        echo_s: The limit for later announcements; long enough for two lost ones at the longest pause.
        steady_s: Changed addresses are used once they have been the same for this time, so that an interface that goes
            up and down does not cause a burst of announcements each time.
    """

    first_rounds_s: tuple[float, ...] = (1.0, 3.0)
    round_s: tuple[float, float] = (10.0, 30.0)
    poll_s: float = 5.0
    back_off_s: tuple[float, float] = (5.0, 60.0)
    first_echo_s: float = 6.0
    echo_s: float = 225.0
    steady_s: float = 4.0


class Discovery:
    """Discovery on the local network, made by :func:`open_discovery`.

    Attributes:
        instance: The name this node announces; random with every start.
        sightings: Announcements for the dialer: new and changed ones, and unchanged ones every 5 s at most. At most
            ``WAITING_MAX`` wait; one more replaces the oldest.
    """

    def __init__(
        self,
        port: int,
        advertise: Sequence[str] | None,
        mesh_tag: Callable[[], str],
        interfaces: Sequence[str] | None,
        look: Callable[[], list[LocalAddress]],
        pace: Timings,
        complete: Callable[[], bool],
    ) -> None:
        self._port = port
        self._advertise = advertise
        self._mesh_tag = mesh_tag
        self._only = interfaces
        self._look_sync = look
        self._pace = pace
        self._complete = complete
        self._host_mark = read_host_mark()
        self._endpoint = choose_endpoint(port, advertise, ())
        self.instance = make_instance(os.urandom(NONCE_BYTES), self._host_mark, self._endpoint[0])
        self._send, self.sightings = trio.open_memory_channel[Sighting](WAITING_MAX)
        self._overflow = self.sightings.clone()
        self._inbox = AnnouncementInbox(trio.lowlevel.current_trio_token())
        self._book = Sightings()
        self._looked: list[LocalAddress] | None = None
        self._last_read: tuple[list[LocalAddress], float] = ([], 0.0)
        self._local: list[LocalAddress] = []
        self._interfaces: tuple[str | int, ...] = ()
        self._here = LocalView(self._host_mark, ())
        self._announced: Announcement | None = None
        self._pairing: list[str] = []
        # Whether multicast works here, "on" or "off", and a reason for the user, which may be empty.
        self.state = ("off", "starting")
        self._echoed, self._echo_by = False, float("inf")
        self._woken = trio.Event()
        self._ask_all = False
        self._asked_at = float("-inf")

    @property
    def addresses(self) -> tuple[tuple[str, int], ...]:
        """The addresses and port that are announced now; empty if nothing is announced."""
        announced = self._announced
        return tuple((host, announced.port) for host in announced.addresses) if announced else ()

    def current(self) -> list[Sighting]:
        """List the machines whose announcement arrived within the last 90 s, newest first; at most 256."""
        return self._book.current(read_clock().steady_s)

    def update(self) -> None:
        """Send a new announcement at once, for example because this machine joined another mesh, which
        changes the tag.
        """
        self._woken.set()

    async def is_deaf(self) -> bool:
        """Test whether this machine is on a network from which no multicast arrives; takes up to three seconds."""
        if lan := choose_lan(self._local):
            return not await hears_lan(lan, self._ask_everybody)
        # With IPv6 alone, only another machine's announcement is proof.
        return bool(choose_networks(self._local)) and not self.current()

    def _ask_everybody(self) -> None:
        self._ask_all = True
        self._woken.set()

    @contextmanager
    def showing(self, name: str) -> Iterator[None]:
        """Include this machine's name in announcements while the context is open, so that a user can pick it for
        pairing. Such contexts may overlap.

        Args:
            name: At most 63 bytes, as :func:`mesh.base.names.clean_name` makes it.
        """
        self._pairing.append(name)
        self.update()
        try:
            yield
        finally:
            self._pairing.remove(name)
            self.update()

    async def browse(self, timeout_s: float) -> list[Sighting]:
        """Ask all machines on the local network to announce themselves now, and wait for the answers. If discovery is
        off, also try to start it.

        Args:
            timeout_s: Time for collecting answers, in seconds.

        Returns:
            The machines found, as :meth:`current` lists them.
        """
        self._ask_everybody()
        await trio.sleep(timeout_s)
        return self.current()

    async def run(self) -> None:
        """Keep an mDNS responder running until cancelled."""
        failures = 0
        while True:
            try:
                await self._serve()
            except NoMulticast as error:
                failures = 0 if self.state[0] == "on" else failures + 1
                self._set_state("off", error.message)
            self._announced, self._ask_all = None, False
            first_s, longest_s = self._pace.back_off_s
            await self._pause(min(longest_s, first_s * 2 ** min(failures, 8)) * random.uniform(0.5, 1.0))

    async def listen(self) -> None:
        """Read arriving announcements until cancelled."""
        while True:
            await self._inbox.arrived.wait()
            now_s = read_clock().steady_s
            for name, raw in self._inbox.take().items():
                if name.startswith(f"{self.instance}."):
                    self._echoed, self._echo_by = True, trio.current_time() + self._pace.echo_s
                    self._update_state()
                    continue
                if raw is None:
                    self._book.forget(name)
                    continue
                sighting = parse_announcement_untrusted(raw, self._here, now_s)
                if sighting is not None and self._book.note(name, sighting):
                    self._report(sighting)

    def close(self) -> None:
        """Close the channel of announcements; its readers see the end of the channel."""
        self._send.close()
        self._overflow.close()
        self.sightings.close()

    async def _serve(self) -> None:
        """Run one responder until it fails."""
        interfaces = await self._look()
        self._echoed = False
        async with open_responder(interfaces, self._inbox) as responder:
            pauses_s, round_at = self._pauses_s(), trio.current_time()
            rare_at = round_at
            while True:
                due, early = trio.current_time() >= (rare_at if self._complete() else round_at), False
                if due:
                    await responder.use(interfaces)
                    pause_s, early = next(pauses_s)
                    round_at = trio.current_time() + pause_s
                    rare_at = round_at + (0 if early else pause_s * (COMPLETE_FACTOR - 1))
                await self._announce(responder, due=due)
                await self._ask(responder, due=early)
                self._update_state()
                until_s = min(rare_at if self._complete() else round_at, trio.current_time() + self._poll_s())
                await self._wait(min(until_s, self._asked_at + ASK_GAP_S) if self._ask_all else until_s)
                before, interfaces = interfaces, await self._look()
                if interfaces != before:
                    pauses_s, round_at = self._pauses_s(), trio.current_time()
                    rare_at = round_at

    def _pauses_s(self) -> Iterator[tuple[float, bool]]:
        """Yield the pause after each round of announcements, and whether that round also sends a query.

        Queries are sent only while the network is new to this machine. Later it receives
        everybody's regular announcements.
        """
        yield from ((pause_s, True) for pause_s in self._pace.first_rounds_s)
        yield random.uniform(*self._pace.round_s), True
        while True:
            yield random.uniform(*self._pace.round_s), False

    async def _announce(self, responder: MdnsResponder, *, due: bool) -> None:
        """Send the announcement when it is due, or when its content changed."""
        port, addresses = self._endpoint
        tag = self._mesh_tag()
        assert not tag or is_tag(tag.encode()), "a tag is 13 characters of lower-case base32, or empty"
        name = self._pairing[-1] if self._pairing else ""
        wanted = Announcement(self.instance, port, addresses, tag, name) if addresses else None
        if due or wanted != self._announced:
            if self._announced is None:
                self._echo_by = trio.current_time() + self._pace.first_echo_s
            self._announced = wanted
            await responder.announce(wanted)

    async def _ask(self, responder: MdnsResponder, *, due: bool) -> None:
        """Query the local network: everybody if a user is searching, else only machines without a recent
        announcement.
        """
        now_s = trio.current_time()
        if not (due or self._ask_all) or now_s - self._asked_at < ASK_GAP_S:
            return
        known = frozenset[str]()
        if not self._ask_all:
            known = self._book.seen_within(read_clock().steady_s, KNOWN_S)
        self._ask_all, self._asked_at = False, now_s
        await responder.ask(known)

    def _update_state(self) -> None:
        """Set the state to "on" only while this node receives its own announcements, if it sends any."""
        if self._announced is not None and trio.current_time() > self._echo_by:
            self._set_state("off", "multicast does not come through here (a firewall, or a network without it)")
        elif self._announced is None or self._echoed:
            alone = all(ip_address(local.host).is_loopback for local in self._local)
            self._set_state("on", "this machine only: no other network interface is up" if alone else "")

    async def _look(self) -> tuple[str | int, ...]:
        """Read this machine's addresses, and choose the network interfaces for multicast. A change applies once it has
        lasted.

        Raises:
            NoMulticast: No interface is up, or the system does not list them.
        """
        try:
            local = await trio.to_thread.run_sync(self._look_sync)
        except OSError as error:
            raise NoMulticast(f"the network interfaces cannot be read: {error.strerror}") from error
        now_s = trio.current_time()
        if local != self._last_read[0]:
            self._last_read = local, now_s
        if self._looked is None or (local != self._looked and now_s - self._last_read[1] >= self._pace.steady_s):
            self._looked = local
            self._local = [one for one in local if one.running and (self._only is None or one.host in self._only)]
            self._interfaces = choose_multicast(self._local, sys.platform)
            self._endpoint = choose_endpoint(self._port, self._advertise, self._local)
            self._here = LocalView(self._host_mark, choose_networks(self._local))
        if not self._interfaces:
            raise NoMulticast("no network interface is up")
        return self._interfaces

    def _poll_s(self) -> float:
        """Return the time until the addresses are read again: soon while it is open if a change lasts."""
        changing = self._last_read[0] != self._looked
        return min(self._pace.poll_s, self._pace.steady_s / 4) if changing else self._pace.poll_s

    async def _pause(self, pause_s: float) -> None:
        """Wait after a failure. A changed address, ``update`` and ``browse`` end the wait early."""
        until_s = trio.current_time() + pause_s
        before = self._looked
        while trio.current_time() < until_s and self._looked == before:
            if await self._wait(min(until_s, trio.current_time() + self._poll_s())):
                return
            with suppress(NoMulticast):
                await self._look()

    async def _wait(self, until_s: float) -> bool:
        """Wait until a time, or until ``update`` or ``browse`` is called; returns whether one was."""
        with trio.move_on_at(until_s):
            await self._woken.wait()
        woken = self._woken.is_set()
        self._woken = trio.Event()
        return woken

    def _set_state(self, state: str, reason: str) -> None:
        before, self.state = self.state, (state, reason)
        if before == self.state:
            return
        if state == "off":
            _log.warning("discovery on the local network is off: %s", reason)
        else:
            _log.info("discovery on the local network is on%s", f" ({reason})" if reason else "")

    def _report(self, sighting: Sighting) -> None:
        try:
            self._send.send_nowait(sighting)
        except trio.WouldBlock:
            self._overflow.receive_nowait()
            self._send.send_nowait(sighting)


@asynccontextmanager
async def open_discovery(
    port: int,
    advertise: Sequence[str] | None,
    mesh_tag: Callable[[], str],
    *,
    interfaces: Sequence[str] | None = None,
    look: Callable[[], list[LocalAddress]] = read_addresses,
    pace: Timings | None = None,
    complete: Callable[[], bool] = lambda: False,
) -> AsyncIterator[Discovery]:
    """Announce this node on the local network and look for others.

    Args:
        port: The port this node listens on.
        advertise: ``HOST:PORT`` entries to announce instead of the machine's own addresses, or None.
        mesh_tag: Returns this hour's tag, 13 characters, or an empty text for none. It is called every few seconds, so
            a new hour or a new mesh is noticed; :meth:`Discovery.update` applies a change at once.
        interfaces: This machine's addresses to use, for multicast and in the announcement; a node that
            that listens on loopback only passes ``["127.0.0.1"]``. None means every interface.
        look: Reads this machine's addresses, in a thread.
        pace: The intervals to use; None means the defaults.
        complete: Returns whether no member of the mesh is missing, so that announcements can be rarer.

    Yields:
        The running discovery; network problems never make it raise. On exit it withdraws the announcement, which takes
        about a second at most, also when cancelled.
    """
    discovery = Discovery(port, advertise, mesh_tag, interfaces, look, pace or Timings(), complete)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(discovery.listen)
            nursery.start_soon(discovery.run)
            yield discovery
            nursery.cancel_scope.cancel()
    finally:
        discovery.close()

"""Exchange of the ledger between an owner's machines: each publishes its SPEND records, and fetches the entries that the others announce."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial

import trio

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import MeshError, PeerFault
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channels, Incoming, Member, Sealer
from mesh.records.kinds import PRESENCE, SPEND
from mesh.replica.replica import Replica
from node.limits.spend import store
from node.limits.spend.entries import name_of
from node.limits.spend.ledger import RETRY_S, FleetLedger
from node.limits.spend.records import BODY_BYTES_MAX, own_bodies
from node.messages.spend import PURPOSE_SPEND, SPEND_MESSAGES, SPEND_REVISION, AskEntries, Entries, SpendBody
from node.sessions.transcripts.charges import SLOT_MS

PAUSE_S = 0.2
"""Pause after a record was published or entries were fetched; changes in between are combined."""
LOOK_S = 6 * 3600.0
"""Longest time between two looks at the own records, so that today's exists before the last one expires."""
RENEW_MS = 5 * 86_400_000
"""Age at which an unchanged record is published again; it would expire after a week."""
PAGE_S = 10.0
"""Time limit for one message; then the fetch is repeated from where it was."""
RETRY_S_MAX = 60.0
"""Longest pause between two attempts to fetch from a live machine."""
SERVED_MAX = 16
"""Requests that are answered at once; further ones wait."""

_log = logging.getLogger(__name__)


def body_untrusted(plain: bytes) -> SpendBody | None:
    """Decode the body of a record; None if it is invalid."""
    with suppress(Malformed):
        return decode_untrusted(SpendBody, plain, bytes_max=2 * BODY_BYTES_MAX)
    return None


def page_untrusted(data: bytes) -> Entries:
    """Decode a machine's entries; their names lose their control characters.

    Raises:
        PeerFault: The message is invalid.
    """
    page = SPEND_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    if not isinstance(page, Entries):
        raise PeerFault("a machine sent no entries of its ledger")
    return replace(page, entries=tuple(replace(one, model=name_of(one.model), project=name_of(one.project)) for one in page.entries))


class Exchange:
    """Keeps the ledgers of an owner's machines level."""

    def __init__(self, ledger: FleetLedger, replica: Replica, channels: Channels, sealer: Sealer) -> None:
        self._ledger, self._replica, self._channels, self._sealer = ledger, replica, channels, sealer
        self._revisions: dict[NodeId, int] = {}
        self._announced: dict[NodeId, list[SpendBody]] = {}
        self._fetched: dict[NodeId, frozenset[SpendBody]] = {}
        self._fetching: set[NodeId] = set()
        self._failed: set[NodeId] = set()

    def _others(self) -> list[Member]:
        return [one for one in self._replica.members() if one.mine and one.is_in and "member" in one.roles]

    def _lineage(self, node: NodeId) -> NodeId:
        """Return the id of a machine's first key; its entries are stored under it, so that they count once after a rotation."""
        certified = self._replica.members_now.certificates.get(node)
        return node if certified is None else NodeId(certified.lineage)

    def is_old(self, node: NodeId) -> bool:
        """Return whether a machine runs a version that does not count."""
        heard = self._replica.heard.get(node)
        return heard is not None and heard.presence.revision < SPEND_REVISION

    def unheard_members(self) -> list[Member]:
        """List the own machines that are away or too old, and those whose entries cannot be fetched."""
        return [one for one in self._others() if one.state != "live" or one.node in self._failed or self.is_old(one.node)]

    def unheard(self) -> tuple[str, ...]:
        """Return the names of the unheard machines."""
        return tuple(sorted(one.name for one in self.unheard_members()))

    def _bodies(self, node: NodeId) -> Iterator[tuple[bytes, SpendBody, int]]:
        for entry in self._replica.entries(SPEND, node):
            if (plain := self._sealer.unseal(entry.body, node)) is not None and (body := body_untrusted(plain)) is not None:
                yield entry.key, body, entry.received_ms

    async def run_publish(self) -> None:
        """Publish after each change of this machine's entries, until cancelled."""
        published, next_s = None, 0.0
        while True:
            changed, me = self._ledger.changed(), self._replica.me
            try:
                state = (self._ledger.database.read(partial(store.serial_of, node=store.HERE)), me.node, me.roles, len(self._others()))
                if state != published or trio.current_time() >= next_s:
                    if "member" in me.roles and me.is_in:
                        await self._publish()
                    published, next_s = state, trio.current_time() + LOOK_S
            except MeshError as error:
                _log.warning("the use of this machine was not published: %s", error.message)
                next_s = trio.current_time() + RETRY_S
            await trio.sleep(PAUSE_S)
            with trio.move_on_at(next_s):
                await changed.wait()

    async def _publish(self) -> None:
        now_ms = self._ledger.clock().wall_ms
        fresh = {key: body for key, body, at_ms in self._bodies(self._replica.me.node) if abs(now_ms - at_ms) < RENEW_MS}
        for key, body in reversed(self._ledger.database.read(partial(own_bodies, now_slot=now_ms // SLOT_MS)).items()):
            if fresh.get(key) != body:
                await self._replica.publish(SPEND, key, self._sealer.seal(encode(body)))

    async def run_listen(self) -> None:
        """Count the others' records and fetch their entries, until cancelled."""
        unheard: tuple[str, ...] = ()
        async with trio.open_nursery() as nursery, self._replica.changes({SPEND, PRESENCE}) as changes:
            while True:
                revisions = self._replica.revisions(SPEND)
                news = [one for one in self._others() if revisions.get(one.node) != self._revisions.get(one.node) or one.node not in self._announced]
                heard = self._announced | {one.node: bodies for one in news if (bodies := [body for _, body, _ in self._bodies(one.node)])}
                self._revisions = dict(revisions)
                if heard != self._announced or unheard != self.unheard():
                    self._announced, unheard = heard, self.unheard()
                    self._ledger.announced = {self._lineage(node): bodies for node, bodies in heard.items()}  # A later key replaces an earlier one.
                    self._ledger.note_change()
                for node in self._announced.keys() - self._fetching:
                    if self._is_due(node):
                        self._fetching.add(node)
                        nursery.start_soon(self._run_fetch, node)
                await changes.receive()

    def _is_due(self, node: NodeId) -> bool:
        member = self._replica.member(node)
        return member is not None and member.state == "live" and self._fetched.get(node) != frozenset(self._announced[node])

    async def _run_fetch(self, node: NodeId) -> None:
        pause_s = PAUSE_S
        while self._is_due(node):
            announced = frozenset(self._announced[node])
            try:
                await self._fetch(node)
                self._fetched[node], pause_s = announced, PAUSE_S
                self._failed.discard(node)
            except (MeshError, trio.TooSlowError):
                pause_s = min(2 * pause_s, RETRY_S_MAX)
                if pause_s > RETRY_S:
                    self._failed.add(node)
            self._ledger.note_change()
            await trio.sleep(pause_s)
        self._fetching.remove(node)

    async def _fetch(self, node: NodeId) -> None:
        database, lineage = self._ledger.database, self._lineage(node)
        after = database.read(partial(store.serial_of, node=lineage))
        if after == max(body.serial for body in self._announced[node]):
            return
        with trio.fail_after(PAGE_S):
            channel = await self._channels.open_channel(node, PURPOSE_SPEND, SPEND_MESSAGES.encode(AskEntries(after)), bulk=True)
        try:
            for _ in range(store.ENTRIES_MAX // 100):
                with trio.fail_after(PAGE_S):
                    page = page_untrusted(await channel.receive() or b"")
                if not page.entries:
                    return
                await database.write(partial(store.put_heard, calendar=self._ledger.calendar, node=lineage, page=page))
        finally:
            channel.close_nowait("done")

    async def run_serve(self) -> None:
        """Answer the others' requests for entries, until cancelled."""
        places = trio.Semaphore(SERVED_MAX)
        async with trio.open_nursery() as nursery:
            async for incoming in self._channels.incoming(range(PURPOSE_SPEND, PURPOSE_SPEND + 1)):
                await places.acquire()
                nursery.start_soon(self._serve, incoming, places)

    async def _serve(self, incoming: Incoming, places: trio.Semaphore) -> None:
        read = self._ledger.database.read
        try:
            with suppress(MeshError, trio.TooSlowError):
                request = SPEND_MESSAGES.decode_untrusted(incoming.request, bytes_max=256)
                if isinstance(request, AskEntries):
                    # A number that is too high is from before this machine's file was lost or restored.
                    after = request.after if request.after <= read(partial(store.serial_of, node=store.HERE)) else 0
                    while True:
                        page = read(partial(store.own_after, serial=after))
                        with trio.fail_after(PAGE_S):
                            await incoming.channel.send(SPEND_MESSAGES.encode(page))
                            if not page.entries:
                                await incoming.channel.receive()
                                return
                        after = page.serial
        finally:
            incoming.channel.close_nowait("done")
            places.release()

"""Exchange of the ledger between an owner's machines: each publishes its SPEND records, and fetches the entries that
the others announce.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial

import trio

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import MeshError, PeerFault
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channels, Incoming, Member, Sealer
from mesh.base.throttle import throttle
from mesh.link.ticks import next_tick
from mesh.records.kinds import ACCEPTANCE, SPEND
from mesh.replica.replica import Replica
from node.base.messages.spend import SPEND_MESSAGES, AskEntries, Entries, FleetUse, SpendBody
from node.base.peers.asking import ask_all, open_channel
from node.base.peers.member_changes import MEMBER_CHANGED, pause_s
from node.base.peers.purposes import PURPOSE_SPEND
from node.base.peers.serving import request_of
from node.limits.spend import store
from node.limits.spend.entries import name_of
from node.limits.spend.ledger import RETRY_S, FleetLedger
from node.limits.spend.records import BODY_BYTES_MAX, own_bodies
from node.sessions.transcripts.token_usage import SLOT_MS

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
UNLINKED_S = 60.0
"""Time between two fetches from machines without a link; until its turn, a machine's use counts by the sums in its
records.
"""
ASKED_S = 3.0
"""Time for which ``spend`` waits for the entries of machines without a link."""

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
    return replace(
        page,
        entries=tuple(replace(one, model=name_of(one.model), project=name_of(one.project)) for one in page.entries),
    )


class Exchange:
    """Keeps the ledgers of an owner's machines level."""

    def __init__(self, ledger: FleetLedger, replica: Replica, channels: Channels, sealer: Sealer) -> None:
        self._ledger, self._replica, self._channels, self._sealer = ledger, replica, channels, sealer
        self._revisions: dict[NodeId, int] = {}
        self._announced: dict[NodeId, list[SpendBody]] = {}
        self._fetched: dict[NodeId, frozenset[SpendBody]] = {}
        self._fetching: set[NodeId] = set()
        self._failed: set[NodeId] = set()
        self._tried_s: dict[NodeId, float] = {}

    def _others(self) -> list[Member]:
        """List the machines whose use counts here: the members, and the workers that have announced any."""
        own = [one for one in self._replica.members() if one.is_in_fleet] if self._replica.me.is_reader else []
        return [
            one
            for one in own
            if "member" in one.roles or ("worker" in one.roles and self._replica.entries(SPEND, one.node))
        ]

    def use_besides(self, worker: NodeId, project: str) -> FleetUse:
        """Sum up the use of all machines but a worker, which gets these sums with a task of a project."""
        return self._ledger.use_besides(self._lineage(worker), project)

    def _lineage(self, node: NodeId) -> NodeId:
        """Return the id of a machine's first key; its entries are stored under it, so that they count once after a
        rotation.
        """
        certified = self._replica.members_now.certificates.get(node)
        return node if certified is None else NodeId(certified.lineage)

    def unheard_members(self) -> list[Member]:
        """List the own machines that are away or too old, and those whose entries cannot be fetched."""
        return list(filter(self._is_unheard, self._others()))

    def _is_unheard(self, member: Member) -> bool:
        return member.state != "live" or member.node in self._failed

    def unheard(self) -> tuple[str, ...]:
        """Return the names of the unheard machines."""
        return tuple(sorted(one.name for one in self.unheard_members()))

    def _bodies(self, node: NodeId) -> Iterator[tuple[bytes, SpendBody, int]]:
        for entry in self._replica.entries(SPEND, node):
            if (plain := self._sealer.unseal(entry.body, node)) is not None and (
                body := body_untrusted(plain)
            ) is not None:
                yield entry.key, body, entry.received_ms

    async def run_publish(self) -> None:
        """Publish after each change of this machine's entries, until cancelled."""
        published, next_s = None, 0.0
        while True:
            changed, me = self._ledger.changed(), self._replica.me
            try:
                state = (
                    self._ledger.database.read(store.serial_of, node=store.HERE),
                    me.node,
                    me.roles,
                    len(self._replica.members_now.certificates),
                )
                if state != published or trio.current_time() >= next_s:
                    if not me.roles.isdisjoint(("member", "worker")) and me.is_in:
                        await self._publish()
                    published, next_s = state, trio.current_time() + LOOK_S
            except MeshError as error:
                _log.warning("the use of this machine was not published: %s", error.message)
                next_s = trio.current_time() + RETRY_S
            await throttle(PAUSE_S)
            with trio.move_on_at(next_s):
                await changed.wait()

    async def _publish(self) -> None:
        now_ms = self._ledger.clock().wall_ms
        fresh = {
            key: body for key, body, at_ms in self._bodies(self._replica.me.node) if abs(now_ms - at_ms) < RENEW_MS
        }
        for key, whole in reversed(self._ledger.database.read(own_bodies, now_slot=now_ms // SLOT_MS).items()):
            # Other workers can open the records of a mere worker, so those only say that there is something to fetch.
            body = whole if self._replica.me.is_reader else replace(whole, projects=())
            if fresh.get(key) != body:
                await self._replica.publish(SPEND, key, self._sealer.seal(encode(body)))

    async def run_listen(self) -> None:
        """Count the others' records and fetch their entries, until cancelled. Who watches acceptances is woken when a
        group key arrives.
        """
        unheard: list[str] = []
        self._revisions = {}
        async with (
            trio.open_nursery() as nursery,
            self._replica.changes({SPEND, ACCEPTANCE, MEMBER_CHANGED}) as changes,
        ):
            while True:
                revisions, others = self._replica.revisions(SPEND), self._others()
                news = [one for one in others if revisions.get(one.node) != self._revisions.get(one.node)]
                heard = self._announced | {
                    one.node: bodies for one in news if (bodies := [body for _, body, _ in self._bodies(one.node)])
                }
                self._revisions = dict(revisions)
                missing = [one.name for one in others if self._is_unheard(one)]
                if heard != self._announced or unheard != missing:
                    self._announced, unheard = heard, missing
                    # A later key replaces an earlier one.
                    self._ledger.announced = {self._lineage(node): bodies for node, bodies in heard.items()}
                    self._ledger.note_change()
                for one in others:
                    if one.node not in self._fetching and self._is_due(one.node, linked=True):
                        self._fetching.add(one.node)
                        nursery.start_soon(self._run_fetch, one.node)
                await throttle(pause_s(self._replica))
                await changes.receive()

    def _is_due(self, node: NodeId, *, linked: bool) -> bool:
        if node not in self._announced or self._fetched.get(node) == frozenset(self._announced[node]):
            return False
        member = self._replica.member(node)
        return member is not None and member.state == "live" and member.linked == linked

    async def _run_fetch(self, node: NodeId) -> None:
        try:
            wait_s = PAUSE_S
            while self._is_due(node, linked=True):
                wait_s = PAUSE_S if await self._try_fetch(node) else min(2 * wait_s, RETRY_S_MAX)
                if wait_s > RETRY_S:
                    self._failed.add(node)
                self._ledger.note_change()
                if wait_s > PAUSE_S:  # The fetch has failed.
                    await trio.sleep(wait_s)
                else:
                    await throttle(wait_s)
        finally:
            self._fetching.remove(node)

    async def run_fetch_unlinked(self) -> None:
        """Fetch from the machines without a link in turns, until cancelled; else each reply of an agent would make all
        machines dial its machine.
        """
        while True:
            await trio.sleep_until(next_tick(UNLINKED_S))
            due = [node for node in self._announced if self._is_due(node, linked=False)]
            if due:
                await self._fetch_unlinked(
                    min(due, key=lambda node: (self._tried_s.get(node, -math.inf), node < self._replica.me.node, node))
                )

    async def fetch_unlinked_now(self) -> None:
        """Fetch what machines without a link have announced, for ASKED_S at most; a silent one is unheard."""
        due = [one for one in self._others() if self._is_due(one.node, linked=False)]
        before = {one.node: self._fetched.get(one.node) for one in due}
        await ask_all(due, lambda member: self._fetch_unlinked(member.node), wait_s=ASKED_S, wait_for_links=False)
        if silent := {node for node, fetched in before.items() if self._fetched.get(node) == fetched}:
            self._failed |= silent
            self._ledger.note_change()

    async def _fetch_unlinked(self, node: NodeId) -> None:
        if node in self._fetching:
            return
        self._fetching.add(node)
        self._tried_s[node] = trio.current_time()
        try:
            await self._try_fetch(node)
        finally:
            self._fetching.remove(node)
            self._ledger.note_change()
            self._replica.wake({SPEND})  # It has a link now, and may have announced more meanwhile.

    async def _try_fetch(self, node: NodeId) -> bool:
        announced = frozenset(self._announced[node])
        try:
            await self._fetch(node)
        except (MeshError, trio.TooSlowError):
            return False
        self._fetched[node] = announced
        self._failed.discard(node)
        return True

    async def _fetch(self, node: NodeId) -> None:
        database, lineage = self._ledger.database, self._lineage(node)
        after = database.read(store.serial_of, node=lineage)
        if after == max(body.serial for body in self._announced[node]):
            return
        request = SPEND_MESSAGES.encode(AskEntries(after))
        with trio.fail_after(PAGE_S) as scope:
            async with open_channel(self._channels, node, PURPOSE_SPEND, request, bulk=True) as channel:
                scope.deadline = math.inf  # From here on each page has its own limit.
                for _ in range(store.ENTRIES_MAX // 100):
                    with trio.fail_after(PAGE_S):
                        page = page_untrusted(await channel.receive() or b"")
                    if not page.entries:
                        return
                    await database.write(store.put_heard, calendar=self._ledger.calendar, node=lineage, page=page)

    async def serve(self, incoming: Incoming) -> None:
        """Send another machine the entries that it lacks."""
        read, request = self._ledger.database.read, request_of(incoming, SPEND_MESSAGES, AskEntries, bytes_max=256)
        # A number that is too high is from before this machine's file was lost or restored.
        after = request.after if request.after <= read(partial(store.serial_of, node=store.HERE)) else 0
        with suppress(trio.TooSlowError):
            while True:
                page = read(partial(store.own_after, serial=after))
                with trio.fail_after(PAGE_S):
                    await incoming.channel.send(SPEND_MESSAGES.encode(page))
                    if not page.entries:
                        await incoming.channel.receive()
                        break
                after = page.serial
        incoming.channel.close_nowait("done")

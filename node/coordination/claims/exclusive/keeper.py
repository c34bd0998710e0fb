"""The keeper of one repository: grants, renews and frees claims, keeps the queue, and sends its table to the other
machines.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from itertools import takewhile

from mesh.base.names import NodeId
from node.base.messages.keeper import (
    CLOSED,
    ENDED,
    ENTRIES_MAX,
    FULL,
    GONE,
    GRANTED,
    HELD,
    QUEUED,
    REVOKED,
    TAKEN,
    TOKENS_PER_EPOCH,
    Answer,
    Ask,
    Changes,
    Entry,
    Progress,
    Wish,
)
from node.coordination.claims.claim import REPOSITORY_CLAIMS_MAX
from node.coordination.claims.exclusive.index import PathIndex
from node.coordination.claims.exclusive.turn import LATE_MS, RETRY_MS, Turn
from node.coordination.claims.exclusive.wire import shared_path, size_of

QUEUE_MS = 20_000
"""A waiting claim whose machine has not asked for so long loses its place."""
ENDED_MAX = 1_000
"""Ended claims that a keeper remembers for machines that were away; the oldest is forgotten."""
PAGE_BYTES = 16_000
"""A page ends with the entry that passes this size."""
PUSH_MS = 60_000
"""Time for which a silent machine is offered the last change of a table without claims."""


@dataclass(frozen=True, slots=True)
class Office:
    """The stored state of a keeper, apart from its table.

    Attributes:
        token: The last one given.
        is_open: No claim of an earlier keeper is believed any more.
        assumed_ms: End of the longest claim that the earlier register allowed.
        owed_ms: End of all that earlier keepers say they granted.
    """

    token: int
    is_open: bool
    assumed_ms: int = 0
    owed_ms: int = 0


@dataclass(frozen=True, slots=True)
class Grant:
    """A row of the table; times are by the keeper's steady clock.

    Attributes:
        stamp: That of the holder's last request.
        leaves_ms: Time at which a waiting claim gives up.
    """

    node: NodeId
    wish: Wish
    token: int
    state: int
    since_ms: int
    until_ms: int
    stamp: int = 0
    leaves_ms: int = 0

    @property
    def owner(self) -> tuple[NodeId, str]:
        """Its holder in the whole fleet."""
        return self.node, self.wish.key


@dataclass(slots=True)
class _Reader:
    """Another machine's position in the table; ``upto`` is -1 until it has said one."""

    upto: int = -1
    stamp: int = 0
    retry_ms: int = 0
    asks: bool = False
    believes_ms: int | None = None


@dataclass(slots=True)
class Keeper:
    """The table of one term of office.

    Attributes:
        run: Changes with each start, because serial numbers are not stored.
    """

    office: Office
    run: bytes
    _live: dict[str, Grant] = field(default_factory=dict)
    _queue: set[str] = field(default_factory=set)
    _ended: dict[str, Grant] = field(default_factory=dict)
    _index: PathIndex = field(default_factory=PathIndex)
    _serials: dict[str, int] = field(default_factory=dict)
    _serial: int = 0
    _readers: dict[NodeId, _Reader] = field(default_factory=dict)
    _push_ms: int = 0
    _next_end_ms: int = 0

    def load(self, turn: Turn, grants: Iterable[Grant], *, rebooted: bool) -> None:
        """Take over the stored rows. After a reboot their times mean nothing, so each begins anew."""
        assert turn.register is not None
        self._push_ms = turn.now_ms + PUSH_MS
        for grant in sorted(grants, key=lambda one: one.token):
            if rebooted and grant.state != ENDED:
                self._put(
                    turn,
                    replace(
                        grant, since_ms=turn.now_ms, until_ms=turn.now_ms + turn.register.longest_s * 1000 + LATE_MS
                    ),
                )
            else:
                self._put(turn, grant, is_stored=True)
        if rebooted and not self.office.is_open:
            self._set(
                turn, replace(self.office, assumed_ms=turn.now_ms + turn.register.longest_s * 1000 + LATE_MS, owed_ms=0)
            )

    def is_busy(self, now_ms: int) -> bool:
        """Return whether the passing of time can change something."""
        return bool(self._live) or not self.office.is_open or now_ms < self._push_ms

    def resign(self, turn: Turn) -> int:
        """Delete the stored table; returns the time by which all that this keeper answers for is over."""
        turn.save("office", "", None)
        for key in (*self._live, *self._ended):
            turn.save("grant", key, None)
        return max([0, *self._awaited(turn).values(), *(one.until_ms for one in self._live.values() if one.token)])

    def expire(self, turn: Turn) -> None:
        """End the claims whose time is over, and open once those of earlier keepers are."""
        is_freer = False
        if turn.now_ms >= self._next_end_ms:
            for grant in [one for one in self._live.values() if turn.now_ms >= one.until_ms]:
                self._put(turn, replace(grant, state=ENDED))
                is_freer = True
            self._next_end_ms = min((one.until_ms for one in self._live.values()), default=turn.now_ms + PUSH_MS)
        if not self.office.is_open and not self._awaited(turn):
            self._set(turn, Office(self.office.token, is_open=True))
            self._set_longest(turn, 0)
            self._serial += 1
            self._push_ms, is_freer = turn.now_ms + PUSH_MS, True
        if is_freer:
            self._serve_queue(turn)

    def on_ask(self, turn: Turn, sender: NodeId, ask: Ask) -> None:
        """Grant, renew, queue or refuse a claim."""
        known = self._live.get(ask.wish.id)
        since_ms = known.since_ms if known else turn.now_ms - ask.waited_ms
        grant = Grant(
            sender, ask.wish, 0, QUEUED, since_ms, turn.now_ms + QUEUE_MS, ask.stamp, turn.now_ms + ask.wait_ms
        )
        if known is not None and (known.node, known.wish.paths, known.wish.folds) != (
            sender,
            ask.wish.paths,
            ask.wish.folds,
        ):
            self._answer(turn, grant, GONE)
        elif known is not None and known.state == HELD and ask.token in (0, known.token):
            self._hold(turn, replace(grant, token=known.token, until_ms=known.until_ms))
        elif ask.token or (known is not None and known.token):
            self._answer(turn, grant, GONE)
        elif known is None and len(self._live) >= REPOSITORY_CLAIMS_MAX:
            self._answer(turn, grant, FULL)
        elif (obstacle := self._obstacle(grant)) is None and self.office.is_open:
            self._grant(turn, grant)
        else:
            if known is not None:
                self._live[grant.wish.id] = grant
            elif ask.wait_ms:
                self._put(turn, grant)
            self._answer(turn, grant, TAKEN if self.office.is_open else CLOSED, obstacle)

    def on_free(self, turn: Turn, sender: NodeId, key: str) -> None:
        """End a claim at its holder's word. At another's it is only revoked, because its holder may still
        believe it.
        """
        grant = self._live.get(key)
        if grant is not None and sender == grant.node:
            self._put(turn, replace(grant, state=ENDED))
        elif grant is not None and grant.state == QUEUED:
            self._put(turn, replace(grant, state=ENDED))
            self._answer(turn, grant, GONE)
        elif grant is not None and grant.state == HELD:
            self._put(turn, replace(grant, state=REVOKED))
        self._serve_queue(turn)

    def on_progress(self, turn: Turn, sender: NodeId, progress: Progress) -> None:
        """Note a machine's position, and what it says about earlier keepers."""
        reader = self._readers.setdefault(sender, _Reader())
        reader.upto = min(progress.upto, self._serial) if progress.run == self.run else -1
        if progress.stamp:
            reader.stamp, reader.asks = progress.stamp, True
        if reader.upto < self._serial:
            reader.retry_ms = 0
        if turn.register and self.office.token < progress.token < (turn.register.epoch + 1) * TOKENS_PER_EPOCH:
            self._set(turn, replace(self.office, token=progress.token))
        if not self.office.is_open:
            reader.believes_ms = turn.now_ms + progress.believed_ms + LATE_MS if progress.believed_ms else 0
            office = replace(self.office, assumed_ms=0) if progress.handed_over else self.office
            if progress.owed_ms and turn.now_ms + progress.owed_ms > office.owed_ms:
                office = replace(office, owed_ms=turn.now_ms + progress.owed_ms + RETRY_MS)
            self._set(turn, office)
            self.expire(turn)

    def push(self, turn: Turn) -> None:
        """Send the next page to each machine that lacks one, asked for one, or may still believe an earlier keeper."""
        for node in sorted(turn.voters):
            reader = self._readers.setdefault(node, _Reader())
            is_due = reader.retry_ms == 0 or (turn.now_ms >= reader.retry_ms and self.is_busy(turn.now_ms))
            if reader.asks or (is_due and (reader.upto < self._serial or not self.office.is_open)):
                reader.asks, reader.retry_ms = False, turn.now_ms + RETRY_MS
                turn.send(node, self._page(turn, reader))

    def _page(self, turn: Turn, reader: _Reader) -> Changes:
        after = max(reader.upto, 0)
        keys = list(takewhile(lambda key: self._serials[key] > after, reversed(self._serials)))
        entries: list[Entry] = []
        size, upto = 0, after
        while keys and size < PAGE_BYTES and len(entries) < ENTRIES_MAX:
            key = keys.pop()
            entries.append(_entry(turn, self._live.get(key) or self._ended[key]))
            size, upto = size + size_of(entries[-1].wish), self._serials[key]
        awaited = self._awaited(turn)
        closed_ms = 0 if self.office.is_open else max(1, turn.until(max(awaited.values(), default=0)))
        upto, stamp = (upto, 0) if keys else (self._serial, reader.stamp)
        return Changes(
            turn.repository,
            turn.register,
            self.run,
            after,
            upto,
            stamp,
            tuple(entries),
            closed_ms,
            tuple(sorted(awaited))[:16],
        )

    def _awaited(self, turn: Turn) -> dict[NodeId, int]:
        """Map each machine that may still believe a claim of an earlier keeper to the end of that."""
        if self.office.is_open:
            return {}
        said = {node: reader.believes_ms for node, reader in self._readers.items() if reader.believes_ms is not None}
        ends = {node: said.get(node, max(self.office.assumed_ms, self.office.owed_ms)) for node in turn.voters}
        return {node: end_ms for node, end_ms in ends.items() if end_ms > turn.now_ms}

    def _rivals(self, grant: Grant) -> list[Grant]:
        near = (self._live[key] for key in self._index.near(grant.wish.paths))
        return [one for one in near if one.owner != grant.owner and shared_path(one.wish, grant.wish)]

    def _obstacle(self, grant: Grant) -> Grant | None:
        """Find a claim that is held, or else has waited longer. One that waits for this very holder is passed, or
        neither would go on.
        """
        rivals = self._rivals(grant)
        if held := next((one for one in rivals if one.token), None):
            return held
        for one in sorted(rivals, key=_place):
            if _place(one) < _place(grant) and not any(
                own.token and own.owner == grant.owner for own in self._rivals(one)
            ):
                return one
        return None

    def _serve_queue(self, turn: Turn) -> None:
        for grant in sorted((self._live[key] for key in self._queue), key=_place) if self.office.is_open else ():
            if self._obstacle(grant) is None:
                self._grant(turn, grant)

    def _grant(self, turn: Turn, grant: Grant) -> None:
        self._set(turn, replace(self.office, token=self.office.token + 1))
        self._hold(turn, replace(grant, token=self.office.token, since_ms=turn.now_ms, until_ms=0))

    def _hold(self, turn: Turn, grant: Grant) -> None:
        assert turn.register is not None
        self._set_longest(turn, max(turn.register.longest_s, grant.wish.life_s))
        grant = replace(
            grant, state=HELD, until_ms=max(grant.until_ms, turn.now_ms + grant.wish.life_s * 1000 + LATE_MS)
        )
        self._put(turn, grant)
        self._answer(turn, grant, GRANTED)

    def _answer(self, turn: Turn, grant: Grant, verdict: int, obstacle: Grant | None = None) -> None:
        closed_ms = turn.until(max(self._awaited(turn).values(), default=0))
        entry = None if obstacle is None else _entry(turn, obstacle)
        turn.send(
            grant.node,
            Answer(
                turn.repository,
                turn.register,
                grant.wish.id,
                verdict,
                grant.token,
                grant.stamp,
                grant.wish.life_s,
                entry,
                closed_ms,
            ),
        )

    def _set(self, turn: Turn, office: Office) -> None:
        if office != self.office:
            self.office = office
            turn.save("office", "", office)

    def _set_longest(self, turn: Turn, longest_s: int) -> None:
        assert turn.register is not None
        if longest_s != turn.register.longest_s:
            turn.register = replace(turn.register, revision=turn.register.revision + 1, longest_s=longest_s)

    def _put(self, turn: Turn, grant: Grant, *, is_stored: bool = False) -> None:
        key = grant.wish.id
        if (before := self._live.pop(key, None)) is not None:
            self._index.remove(key, before.wish.paths)
        self._ended.pop(key, None)
        self._queue.discard(key)
        if grant.state == ENDED:
            self._ended[key] = grant
        else:
            self._live[key], self._next_end_ms = grant, min(self._next_end_ms, grant.until_ms)
            self._index.add(key, grant.wish.paths)
            self._queue.update([key] if grant.state == QUEUED else [])
        for reader in self._readers.values():
            if reader.upto == self._serial:
                reader.retry_ms = 0
        self._serial += 1
        self._serials.pop(key, None)
        self._serials[key], self._push_ms = self._serial, turn.now_ms + PUSH_MS
        if grant.token and not is_stored:
            turn.save("grant", key, grant)
        if len(self._ended) > ENDED_MAX:
            oldest = next(iter(self._ended))
            del self._ended[oldest], self._serials[oldest]
            turn.save("grant", oldest, None)


def _place(grant: Grant) -> tuple[int, str]:
    return grant.since_ms, grant.wish.id


def _entry(turn: Turn, grant: Grant) -> Entry:
    left_ms = turn.until(grant.until_ms if grant.token else grant.leaves_ms)
    return Entry(
        grant.node,
        grant.wish,
        grant.token,
        grant.state,
        min(max(0, turn.now_ms - grant.since_ms), turn.wall_ms),
        left_ms,
    )

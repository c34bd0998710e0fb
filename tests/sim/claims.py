"""The cores of exclusive claims on some machines, with lost and late messages, cuts, crashes, freezes and drifting
clocks; one seed decides all.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections import Counter
from dataclasses import dataclass, field

from mesh.base.clock import Now
from mesh.base.names import NodeId, base32
from node.base.messages.keeper import GRANTED, Answer, Note
from node.base.operations.caller import ProcessKey
from node.coordination.claims.exclusive.core import (
    Abandon,
    Bounced,
    Core,
    Event,
    Machine,
    Nominate,
    Received,
    Refresh,
    Release,
    Start,
    Stored,
    Take,
    Tick,
)
from node.coordination.claims.exclusive.turn import Report, Save, Send, Settle
from node.coordination.claims.exclusive.view import ExclusiveClaim
from node.coordination.roles.proven_caller import Party

REPOSITORY = bytes(16)
PATHS = ("db", "db/a", "db/b", "lock")
DRIFT = 0.0009
"""Two clocks may differ by a minute in eight hours."""


@dataclass
class Host:
    """A machine: its disk, its clocks, and its core while its node runs."""

    node: NodeId
    rate: float
    skew_s: float
    store: bytes
    boot_s: float = -1_000.0
    rebooted: bool = False
    rows: dict[tuple[str, str], object] = field(default_factory=dict)
    core: Core | None = None
    frozen: bool = False
    stopped: set[str] = field(default_factory=set)
    side: int = 0

    def stored(self) -> Stored:
        """Read the disk."""
        stored = Stored()
        for (table, _), row in self.rows.items():
            if rows := {"grant": [stored.grants], "own": [stored.own], "tenure": [stored.periods]}.get(table):
                rows[0].append(row)
            else:
                setattr(stored, table, row)
        return stored


class World:
    """The machines and their network. It checks after each event that no two holders believe overlapping claims, and
    that tokens rise.

    One case is excused, as the product states it: a keeper has granted or renewed a claim of which its successor could
    not hear before it opened.

    Attributes:
        loss: Part of the messages that are lost, and of those that come twice.
        late_s: Longest delay of a message.
        settled: The outcome of each request.
    """

    def __init__(
        self, seed: int = 0, hosts: int = 3, *, loss: float = 0, late_s: float = 0.01, drift: float = 0
    ) -> None:
        self.random, self.loss, self.late_s, self.now_s = random.Random(seed), loss, late_s, 0.0
        rates = (1 + self.random.choice((-drift, drift)) for _ in itertools.count())
        self.hosts = [
            Host(
                NodeId(bytes([at]) * 16),
                next(rates),
                self.random.uniform(-60, 60) if drift else 0,
                self.random.randbytes(8),
            )
            for at in range(hosts)
        ]
        self.settled: dict[str, Settle] = {}
        self.reports: list[Report] = []
        self.counts: Counter[str] = Counter()
        self._flying: list[tuple[float, int, Host, Event]] = []
        self._numbers = itertools.count()
        self._voters = frozenset(host.node for host in self.hosts)
        self._tokens: dict[str, tuple[int, tuple]] = {}
        self._highest: dict[tuple, int] = {}
        self._blind: set[tuple] = set()
        self._deposed: set[str] = set()
        self._lives: dict[str, int] = {}
        self._assumed_s: dict[tuple, int] = {}
        for host in self.hosts:
            self.start(host)

    def now(self, host: Host) -> Now:
        """Read a machine's clocks."""
        return Now(int((1_800_000_000 + self.now_s + host.skew_s) * 1000), (self.now_s - host.boot_s) * host.rate)

    def start(self, host: Host) -> None:
        """Start a node from its disk."""
        host.core = Core(
            REPOSITORY,
            Machine(host.node, host.store, self.random.randbytes(8), lambda: self._voters, lambda node: f"m{node[0]}"),
        )
        host.frozen, rebooted, host.rebooted = False, host.rebooted, False
        self.give(host, Start(host.stored(), rebooted))

    def reboot(self, host: Host) -> None:
        """End a node, and its machine's steady clock."""
        host.core, host.boot_s, host.rebooted = None, self.now_s - 5, True

    def restore(self, host: Host) -> None:
        """End a node, and void its claims as a restore does."""
        host.core, host.store = None, self.random.randbytes(8)
        host.rows = {key: row for key, row in host.rows.items() if key[0] in ("standing", "tenure")}

    def take(self, host: Host, *paths: str, who: str = "one", life_s: int = 60, wait_s: int = 0) -> str:
        """Ask for a claim of a session, or of the ``person``; returns its id."""
        party = Party(
            "person" if who == "person" else "session",
            base32(host.node),
            f"m{host.node[0]}",
            session="" if who == "person" else who,
        )
        process = None if who == "person" else ProcessKey(1, 1)
        claim = ExclusiveClaim(
            f"c{next(self._numbers)}",
            "exclusive",
            REPOSITORY.hex(),
            "shop",
            paths,
            party,
            0,
            0,
            process=process,
            key=who,
        )
        self.give(host, Take(claim, life_s, wait_s * 1000))
        return claim.id

    def give(self, host: Host, event: Event) -> None:
        """Have a running core handle an event, and carry out its actions."""
        if host.core is None or host.frozen:
            return
        actions = host.core.handle(event, self.now(host))
        if (register := host.core.standing.register) is not None:
            self._assumed_s.setdefault(register.term, register.longest_s)
        for save in (one for one in actions if isinstance(one, Save)):
            host.rows.pop((save.table, save.key), None)
            host.rows.update({} if save.value is None else {(save.table, save.key): save.value})
        if host.core.keeper is not None and host.core.keeper.office.is_open and register.term not in self._highest:
            self._note_opening(host)
        for action in actions:
            if isinstance(action, Send):
                self._send(host, self.hosts[action.node[0]], action.message)
            elif isinstance(action, Settle):
                self.settled[action.id] = action
            elif isinstance(action, Report):
                self.reports.append(action)
                self.counts[action.event] += 1
        if any(isinstance(one, Save) and one.table == "own" and one.value for one in actions):
            self._check_holders()

    def _note_opening(self, host: Host) -> None:
        """Note a keeper that opens while some machine does not know of it."""
        register = host.core.standing.register
        self._highest[register.term] = 0
        self.counts["terms"] += 1
        terms = [
            standing.register.term
            for other in self.hosts
            if (standing := other.rows.get(("standing", ""))) and standing.register
        ]
        if any(term != register.term for term in terms) or len(terms) < len(self.hosts):
            self._blind.add(register.term)

    def _send(self, source: Host, target: Host, message: Note) -> None:
        if isinstance(message, Answer) and message.verdict == GRANTED:
            self._check_token(message)
        if source is not target and (target.core is None or source.side != target.side):
            self._fly(source, Bounced(target.node), 0)
            return
        for _ in range(
            1 if source is target else (self.random.random() >= self.loss) + (self.random.random() < self.loss)
        ):
            self._fly(
                target,
                Received(source.node, message),
                0 if source is target else self.late_s * self.random.random() ** 8,
            )

    def _fly(self, host: Host, event: Event, delay_s: float) -> None:
        heapq.heappush(self._flying, (self.now_s + delay_s, next(self._numbers), host, event))

    def _check_token(self, answer: Answer) -> None:
        term = answer.register.term
        self._lives[answer.id] = max(answer.life_s, self._lives.get(answer.id, 0))
        if any(other > term for other in self._assumed_s):
            self._deposed.add(answer.id)
        if self._tokens.get(answer.id) == (answer.token, term):
            return
        self._tokens[answer.id] = answer.token, term
        for other, highest in self._highest.items():
            is_excused = other != term and (other > term or (other[0] == term[0] and term in self._blind))
            assert answer.token > highest or is_excused, f"token {answer.token} after {highest}"
        self._highest[term] = answer.token

    def believed(self) -> list[tuple[ExclusiveClaim, tuple]]:
        """List what the gates let pass now; a node that is down or frozen counts with what it will find on its disk."""
        found = []
        for host in (one for one in self.hosts if not one.rebooted):
            now_ms = int(self.now(host).steady_s * 1000)
            found += [
                (own.claim, own.term)
                for (table, _), own in host.rows.items()
                if table == "own" and own.is_believed(now_ms)
            ]
        return found

    def _check_holders(self, *, strict: bool = False) -> None:
        for (one, term), (other, later) in itertools.combinations(sorted(self.believed(), key=lambda pair: pair[1]), 2):
            if one.owner != other.owner and one.overlap(other.paths):
                assert not strict, f"{one.id} and {other.id} stay"
                assert term != later, f"one keeper has granted {one.id} and {other.id}"
                assert {term, later} & self._blind, f"a keeper that all knew has granted {other.id} beside {one.id}"
                assert one.id in self._deposed or self._lives[one.id] > self._assumed_s[later], (
                    f"{other.id} was granted although {one.id} was known"
                )
                self.counts["excused"] += 1

    def run(self, span_s: float, step_s: float = 1) -> None:
        """Let time pass, with a tick at each step."""
        end_s = self.now_s + span_s
        while self.now_s < end_s:
            until_s, held = min(end_s, self.now_s + step_s), []
            while self._flying and self._flying[0][0] <= until_s:
                at_s, _, host, event = heapq.heappop(self._flying)
                self.now_s = max(self.now_s, at_s)
                held += [(host, event)] * host.frozen
                self.counts["events"] += 1
                self.give(host, event)
            self.now_s = until_s
            for host, event in held[-50:]:
                self._fly(host, event, step_s)
            for host in self.hosts:
                if host.core is not None and host.core.is_busy(int(self.now(host).steady_s * 1000)):
                    self.give(
                        host, Tick({key for key, own in host.core.holder.own.items() if own.claim.key in host.stopped})
                    )

    def disturb(self, *, nominates: bool) -> None:
        """Have one thing happen to one machine."""
        host, pick = self.random.choice(self.hosts), self.random.choice
        what = pick(
            ["take"] * 14
            + ["free"] * 6
            + ["start"] * 10
            + ["heal", "heal", "heal", "cut", "crash", "freeze", "stop", "leave", "refresh", "reboot"]
            + ["name", "restore"] * nominates
        )
        known = sorted({*host.core.holder.own, *host.core.holder.requests, *host.core.mirror.rows}) if host.core else []
        acts = {
            "take": lambda: self.take(
                host,
                *self.random.sample(PATHS, pick((1, 1, 2))),
                who=pick(("one", "two", "person")),
                life_s=pick((60, 60, 90, 300)),
                wait_s=pick((0, 30, 200)),
            ),
            "free": lambda: known and self.give(host, Release(pick(known))),
            "leave": lambda: known and self.give(host, Abandon(pick(known))),
            "refresh": lambda: self.give(host, Refresh()),
            "name": lambda: self.give(host, Nominate(pick(self.hosts).node)),
            "start": lambda: self.start(host) if host.core is None else setattr(host, "frozen", False),
            "heal": lambda: [setattr(one, "side", 0) for one in self.hosts],
            "cut": lambda: setattr(host, "side", pick((1, 2))),
            "crash": lambda: setattr(host, "core", None),
            "freeze": lambda: setattr(host, "frozen", True),
            "stop": lambda: host.stopped.symmetric_difference_update({pick(("one", "two"))}),
            "reboot": lambda: self.reboot(host),
            "restore": lambda: self.restore(host),
        }
        acts[what]()

    def calm(self) -> None:
        """Mend everything. All machines must then agree on one keeper, which grants each path once its holders are
        gone.
        """
        self.loss, self.late_s = 0, 0.01
        for host in self.hosts:
            host.side, host.frozen, host.stopped = 0, False, {"one", "two"}
            if host.core is None:
                self.start(host)
        for _ in range(3):
            for host in self.hosts:
                self.take(host, f"own{host.node[0]}", who="last", wait_s=1)
            self.run(10)
        assert len({host.core.standing.register.term for host in self.hosts}) == 1
        last = self.take(self.hosts[-1], *PATHS, who="last", wait_s=3_000)
        while last not in self.settled:
            self.run(10, 2)
        assert self.settled[last].claim is not None, self.settled[last]
        self._check_holders(strict=True)


def simulate(seed: int, steps: int = 120, *, nominates: bool) -> Counter[str]:
    """Play one seed; raises AssertionError. Without ``nominates`` nobody names a keeper, and nothing may be excused."""
    dice = random.Random(seed)
    world = World(
        seed,
        dice.choice((2, 3, 3, 4)),
        loss=dice.choice((0, 0.05, 0.3)),
        late_s=dice.choice((0.05, 5, 100)),
        drift=DRIFT,
    )
    for _ in range(steps):
        world.disturb(nominates=nominates)
        world.run(dice.choice((0, 0, 1, 1, 3, 10, 40)))
    world.calm()
    assert nominates or (world.counts["terms"], world.counts["excused"]) == (1, 0)
    return world.counts

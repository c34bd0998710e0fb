"""Worlds whose machines run the real hive, and the five theorems that their stores and views must satisfy.

T1: merging records is a join. T2: equal records, weights and clock give equal views. T3: repetition, order, hops,
restarts, new keys and restored backups change no count. T4: one person moves a score by at most five times their
weight. T5: an expelled machine is as one never seen. The counts are compared with a ledger of the decisions, which no
product code touches.
"""

from __future__ import annotations

import contextlib
import itertools
import math
from pathlib import Path
from typing import Any

import trio

from hive.knowledge import store as hive_store
from hive.knowledge.curator import Curator, Keeping
from hive.knowledge.lessons import fold
from hive.knowledge.peers import PeerLessons
from hive.knowledge.view import View
from hive.unit import CLASSES, Observation
from mesh.base.codec import encode
from mesh.base.crypto import SigningKey
from mesh.base.names import node_id
from mesh.records.certificates import Expulsion
from mesh.records.kinds import EXPULSION, Category
from mesh.replica import rotate_key, store
from node.sessions.share.lessons import LessonSharing
from node.sessions.share.levels import LEVELS
from node.sessions.share.table import ShareTable
from tests.sim.clockwork import dice, replaced
from tests.sim.disk import Disk, InlineDatabase
from tests.sim.machine import Machine
from tests.sim.plan import Event, Plan
from tests.sim.world import HEAL_S, Outcome, World, play

OWNERS = ("ana", "ana", "ben", "ana", "cat")
WEIGHTS = {"ana": 1.0, "ben": 0.25, "cat": 0.5}
COMMANDS = ("./build", "./deploy", "./check")
STEPS = ("restart", "repeat", "chain", "restore", "rotate", "group_keys", "expel")


def make_knowledge_plan(seed: int) -> Plan:
    """Draw an order of all steps, with decisions between them; a step's time is only its number."""
    draw, steps = dice(seed, "knowledge"), [("decide", number) for number in range(len(OWNERS))]
    for what in draw.sample(STEPS, len(STEPS)):
        steps += [(what, draw.randrange(1, len(OWNERS))), ("decide", draw.randrange(len(OWNERS)))]
    return Plan(
        seed, len(OWNERS), False, False, 0.0, 3.0, tuple(Event(at, what, (n,)) for at, (what, n) in enumerate(steps))
    )


class LearningMachine(Machine):
    """A machine with a curator and shares. After a restore it publishes no lessons until it has synchronised, as the
    node does.
    """

    is_restored = False

    async def _start_more(self, nursery: trio.Nursery) -> None:
        self.shares = ShareTable(self.database, self.replica, self.sealer, lambda: False)
        self.sharing = LessonSharing(self.replica, self.shares, self.keys["node"], lambda: (CLASSES, ()))
        database, keeping = (
            InlineDatabase(self.disk, "hive.db", hive_store.SCHEMA),
            Keeping(is_restored=lambda: self.is_restored),
        )
        self.curator = Curator(database, self.replica, self.replica, self.sealer, self.now, self.sharing, keeping)
        await nursery.start(self.curator.run_curator)
        nursery.start_soon(self._resume)

    async def _resume(self) -> None:
        while self.is_restored:
            await trio.sleep(1)
            self.replica.own_came_back = False
            self.is_restored = not any(held.exchange.level.is_set() for held in self.overlay.links.values())

    def records(self) -> list[Any]:
        return list(store.category_records(self.database.reader, Category.HIVE))


class KnowledgeWorld(World):
    """Three machines of ana, with whom ben and cat share their lessons; the theorems are checked after every step."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self.machines = [
            LearningMachine(self, f"m{i}", f"10.0.0.{i + 1}:9847", owner) for i, owner in enumerate(OWNERS)
        ]
        self.ledger: list[tuple[LearningMachine, Observation]] = []
        self.history: dict[bytes, Any] = {}
        self.draw = dice(plan.seed, "decisions")

    async def run(self) -> None:
        async with trio.open_nursery() as self._nursery:
            self._nursery.start_soon(self.network.run)
            await self._settle()
            await self.until(
                lambda: (
                    ""
                    if all(m.up and len(m.replica.members()) == len(OWNERS) - 1 for m in self.machines)
                    else "I2: no mesh"
                )
            )
            for other, level in ((self.machines[2], "normal"), (self.machines[4], "high")):
                await other.ask(other.shares.add, "app", other.replica.member(self.machines[0].id), LEVELS[-1])
                for reader in self.readers():
                    await reader.ask(reader.curator.trust.set_level, other.replica.me.owner, level)
            await self.story()
            self.ending = True
            self._nursery.cancel_scope.cancel()

    async def story(self) -> None:
        self.first_backups = {machine: {"hive.db": machine.disk.image()["hive.db"]} for machine in self.machines}
        for event in self.plan.events:
            self.network.say(f"* {event}")
            if (machine := self.machines[int(event.args[0])]) in self.staying():
                await getattr(self, event.what)(machine)
                await self.settled()
        await self.until(self.t1_join, 0)

    def readers(self) -> list[Any]:
        return [machine for machine in self.staying() if machine.owner == "ana"]

    async def until(self, wrong: Any, within_s: float = HEAL_S) -> None:
        """Wait until a check finds nothing wrong."""
        started, pause_s = trio.current_time(), 0.5
        while found := wrong():
            if trio.current_time() - started >= within_s:
                self.checks.fail(*found.split(": ", 1))
            await trio.sleep(pause_s)
            pause_s *= 1.5

    async def settled(self) -> None:
        await trio.sleep(1.5)
        await self.until(lambda: self.t1_level() or self.t5_expelled() or self.t3_counts())
        first = self.machines[0]
        peers = PeerLessons(first.replica, first.replica, first.sealer, first.sharing)
        await peers.read(first.now().wall_ms)
        await self.until(lambda: self.t2_views(peers))
        await self.until(lambda: self.t4_bound() or self.t3_scores(), 0)

    # Steps -----------------------------------------------------------------------------------------------------

    async def decide(self, machine: Any) -> None:
        """The user answers prompts, sometimes more often than a score can show."""
        for command in self.draw.sample(COMMANDS, 2):
            verdict, count = self.draw.choice(("approve", "deny")), self.draw.choice((1, 1, 2, 3, 40))
            await self.answer(machine, command, verdict, count)

    async def insist(self, machine: Any) -> None:
        """The user gives one answer more often than a score can show."""
        await self.answer(machine, COMMANDS[0], "deny", 40)

    async def answer(self, machine: Any, command: str, verdict: Any, count: int) -> None:
        seen = [
            Observation(machine.entropy(16), "claude", "s", "app", "Bash", command, verdict, machine.now().wall_ms)
            for _ in range(count)
        ]
        await machine.ask(machine.curator.observe, seen)
        self.ledger += [(machine, one) for one in seen]

    async def start_again(self, machine: Any) -> None:
        self.start(machine)
        await self.until(lambda: "" if machine.up else f"I0: {machine.name} does not start")

    async def restart(self, machine: Any) -> None:
        """The node is killed before it has published, and misses another's decisions."""
        await self.decide(machine)
        await machine.stop(silent=False)
        await self.decide(self.machines[0])
        await self.start_again(machine)

    async def repeat(self, machine: Any) -> None:
        """The transcripts are read again, and every record that ever existed arrives again, twice and in any order."""
        await machine.ask(machine.curator.observe, [one for author, one in self.ledger if author is machine])
        wires = [record.wire for record in self.history.values()] * 2
        for wire in self.draw.sample(wires, len(wires)):
            await machine.ask(machine.replica.take_untrusted, [wire], self.machines[0].id)

    async def chain(self, machine: Any) -> None:
        """Each machine reaches only its neighbours in a row, and both ends decide."""
        row = self.staying()
        far = [(a, b) for (i, a), (j, b) in itertools.permutations(enumerate(row), 2) if abs(i - j) > 1]
        for a, b in far:
            self.network.reset(a.station, b.station)
        self.network.cuts |= {(a.name, b.name) for a, b in far}
        await self.decide(row[0])
        await self.decide(row[-1])
        await self.settled()
        self.network.cuts.clear()
        self.network.mend()

    async def restore(self, machine: Any) -> None:
        """A recent backup comes back, or the very first ``hive.db``; then the user may decide, and transcripts may be
        read again.
        """
        image = machine.disk.image()
        await self.decide(machine)
        await self.settled()
        await machine.stop(silent=False)
        machine.is_restored = self.draw.random() < 0.6
        machine.disk.put_back(image if machine.is_restored else self.first_backups[machine])
        await self.start_again(machine)
        for step in self.draw.sample((self.decide, self.repeat), self.draw.randrange(3)):
            await step(machine)
        await self.until(lambda: "I2: a restored machine does not resume" if machine.is_restored else "")

    async def rotate(self, machine: Any) -> None:
        """The machine gets a new key, and so a new id."""
        founder, new = self.machines[0], SigningKey(machine.entropy(32))
        own, admin = (
            rotate_key.KeyRotation(Path(), m.database, m.identity, m.replica, m.now, m.entropy)
            for m in (machine, founder)
        )
        with replaced((rotate_key, "make_next_key", lambda *_: new)):
            await machine.ask(own.ask)
        await self.until(lambda: "" if admin.asking(machine.id) else "I2: the request for a new key does not arrive")
        await founder.ask(admin.let_in, admin.asking(machine.id)[0], None)
        await self.until(lambda: "" if own.certificate_of(new) else "I2: the certificate of a new key does not arrive")
        await machine.ask(own.take_over, new)
        await trio.sleep(self.draw.choice((0, 0.02, 3)))
        await machine.stop(silent=False)
        machine.keys["node"], machine.id = new, node_id(new.public)
        await self.start_again(machine)

    async def group_keys(self, machine: Any) -> None:
        """The key that seals ana's records is replaced."""
        founder = self.machines[0]
        await founder.ask(founder.keyring.publish_with_new_keys, [], gate=False, fleet=True)

    async def expel(self, machine: Any) -> None:
        """The machine is expelled, and goes on deciding."""
        founder, word = self.machines[0], (EXPULSION, machine.id, encode(Expulsion(machine.id, ())))
        await founder.ask(
            founder.keyring.publish_with_new_keys, [word], gate=True, fleet=machine.owner == founder.owner
        )
        self.expelled[machine.id] = trio.current_time()
        await self.decide(machine)

    # Theorems: each returns what is wrong, or nothing ----------------------------------------------------------

    def t1_level(self) -> str:
        authors = {machine.id for machine in self.staying()}
        held = [{r.record_id: r for r in machine.records() if r.author in authors} for machine in self.staying()]
        self.history |= held[0]
        return "" if all(one.keys() == held[0].keys() for one in held) else "T1: the machines hold different records"

    def t1_join(self) -> str:
        def join(*batches: list[Any]) -> list[Any]:
            connection = InlineDatabase(Disk(), "mesh.db", store.SCHEMA).reader
            for batch in batches:
                store.put_records(connection, batch, 0)
            return sorted(store.category_records(connection, Category.HIVE), key=lambda record: record.record_id)

        a, b, c = (self.draw.sample(list(self.history.values()), len(self.history) // 2) for _ in range(3))
        holds = join(a, b) == join(b, a) and join(join(a, b), c) == join(a, join(b, c)) and join(a, a[::-1]) == join(a)
        return "" if holds else "T1: the order or grouping of merges changes a store"

    def t2_views(self, peers: PeerLessons) -> str:
        """All of ana's machines show the lessons that a new reader makes of the first one's records."""
        first = self.machines[0]
        cold = View(lambda: first.replica.me, lambda: first.now().wall_ms, peers.owner_name)
        cold.trust = first.curator.view.trust
        for contribution in peers.published():
            cold.put(contribution)
        return next(
            (
                f"T2: {m.name} has another view of the same records"
                for m in self.readers()
                if m.curator.lessons() != cold.lessons()
            ),
            "",
        )

    def _count(self, command: str, owners: Any) -> tuple[int, int]:
        verdicts = [
            one.verdict
            for m, one in self.ledger
            if one.subject == command and m.owner in owners and m.id not in self.expelled
        ]
        return verdicts.count("approve"), verdicts.count("deny")

    def t3_counts(self) -> str:
        for machine in self.staying():
            owners = WEIGHTS if machine.owner == "ana" else (machine.owner,)
            true = {command: counts for command in COMMANDS if any(counts := self._count(command, owners))}
            shown = {lesson.pattern: (lesson.positive, lesson.negative) for lesson in machine.curator.lessons()}
            if shown != true:
                return f"T3: {machine.name} counts {shown}, not {true}"
        return ""

    def t3_scores(self) -> str:
        """Within an hour, decay and rounding move a score by less than 0.005."""
        for lesson in self.machines[0].curator.lessons():
            masses = {
                owner: [min(5, math.log2(1 + count)) for count in self._count(lesson.pattern, (owner,))]
                for owner in WEIGHTS
            }
            true = sum(WEIGHTS[owner] * (yes - no) for owner, (yes, no) in masses.items())
            if abs(lesson.score - true) > 0.005:
                return f"T3: {lesson.pattern} has the score {lesson.score}, not {true:.3f}"
        return ""

    def t4_bound(self) -> str:
        view = self.machines[0].curator.view
        for lesson, machine in itertools.product(view.lessons(), self.staying()):
            rest = fold(
                [part for part in view.contributions(lesson.key) if part.owner != machine.replica.me.owner],
                view.viewpoint(),
            )
            if abs(lesson.score - (rest.score if rest else 0)) > 5 * WEIGHTS[machine.owner] + 0.0011:
                return f"T4: {machine.owner} moves {lesson.pattern} by more than five times the weight"
        return ""

    def t5_expelled(self) -> str:
        for machine in self.staying():
            if any(
                part.author in self.expelled
                for lesson in machine.curator.lessons()
                for vote in lesson.votes
                for part in vote.parts
            ):
                return f"T5: {machine.name} counts an expelled machine"
        return ""


async def _inline(work: Any, *args: Any, **_: Any) -> Any:
    await trio.lowlevel.checkpoint()
    return work(*args)


def play_knowledge(
    plan: Plan, mutant: contextlib.AbstractContextManager[Any] | None = None, kind: type[World] = KnowledgeWorld
) -> Outcome:
    """Run a world with the hive, whose work for threads is done inline."""
    with replaced((trio.to_thread, "run_sync", _inline)):
        return play(plan, mutant, kind)

"""States and bounds of mail, and a simulation of three machines with cuts, duplicates and late batches."""

from __future__ import annotations

import random
from contextlib import suppress
from dataclasses import replace

import pytest

from mesh.base.errors import Refused
from node.coordination.mail import state, store, transaction, wire
from node.coordination.mail.loop_guard import LoopGuard
from node.coordination.mail.message import ENDS, TTL_MS, UNREAD, Address
from node.coordination.mail.state import KEPT_MS, TAKEN_MS
from node.coordination.roles.proven_caller import Party
from tests.effort import soak_only
from tests.unit.node.coordination.mail.machines import START_MS, Machine, level, session

PERSON = Party("person", "a", "a")


@pytest.fixture
def machines():
    return Machine("a"), Machine("b", START_MS + 5 * 3_600_000), Machine("c", START_MS - 3_600_000)


def test_every_state_comes_back_with_the_time_of_the_reader(machines):
    a, b, _ = machines
    sent = a.send("b", ttl_ms=60_000)
    level(a, b)
    assert (a.get(sent).state, a.get(sent).arrived_ms) == ("arrived", b.now_ms)
    b.advance(1_000)
    b.change(sent, state.show, session("b"))
    b.advance(1_000)
    b.change(sent, state.finish, session("b"), "fine")
    level(a, b)
    done = a.get(sent)
    assert (done.state, done.result, done.shown_ms, done.ended_ms) == ("done", "fine", b.now_ms - 1_000, b.now_ms)
    assert store.get(a.connection, state.answer_id(sent.id)).to == Address("planner", "shop")


def test_mail_that_was_read_apart_is_not_left_as_expired(machines):
    a, b, _ = machines
    read, unread = a.send("b", ttl_ms=60_000), a.send("b", ttl_ms=60_000)
    level(a, b)
    b.change(read, state.show, session("b"))
    for machine in (a, b):
        machine.advance(60_000)
    assert [machine.get(one).state for machine in (a, b) for one in (read, unread)] == [
        "expired",
        "expired",
        "shown",
        "expired",
    ]
    level(a, b)
    assert (a.get(read).state, a.get(unread).state) == ("shown", "expired")
    for machine in (a, b):
        machine.advance(TTL_MS)
        machine.advance(KEPT_MS)
        assert store.count(machine.connection) == 0


def test_work_is_free_again_after_ten_minutes_and_the_late_result_does_not_count(machines):
    a, b, _ = machines
    work = a.send("b", "c", any=True)
    a.change(work, state.take, session("b"))
    a.advance(TAKEN_MS - 1)
    with pytest.raises(Refused, match="already taken, by impl on b"):
        a.change(work, state.take, session("c"))
    assert a.change(work, state.take, session("b")).attempt == 1
    level(*machines)
    b.change(work, state.finish, session("b"), "late")
    a.advance(TAKEN_MS)
    assert a.change(work, state.take, session("c")).attempt == 2
    level(*machines)
    assert [(one.get(work).state, one.get(work).reader.node) for one in machines] == [("taken", "c")] * 3


def test_a_handoff_is_taken_once_even_by_the_same_session(machines):
    a = machines[0]
    sent = a.send("a", kind="handoff", any=True)
    assert a.change(sent, state.take, session("a")).taken_until_ms == 0
    with pytest.raises(Refused, match="already taken"):
        a.change(sent, state.take, session("a"))


def test_a_session_sends_sixty_a_minute(machines):
    a = machines[0]
    for _ in range(60):
        a.send()
    with pytest.raises(Refused, match="60 messages within a minute"):
        a.send()
    a.send(sender=PERSON)
    a.advance(60_000)
    a.send()


def test_a_role_has_500_unread_at_the_sender_and_at_the_reader_and_a_persons_interrupt_passes(machines):
    a, b, c = machines
    for _ in range(500):
        a.send("b", sender=PERSON)
    with pytest.raises(Refused, match="500 unread messages already wait for impl@shop"):
        a.send("b")
    pause = a.send("b", sender=PERSON, kind="pause")
    assert store.post_for(a.connection, "b", 1)[0][1] == pause
    level(a, b)
    late = c.send("b")
    level(b, c)
    assert (a.get(pause).state, c.get(late).state) == ("arrived", "refused")
    assert "500 unread" in store.get(c.connection, state.id_from("refused", late.id)).text


def test_a_full_store_deletes_only_what_has_ended(machines, monkeypatch):
    monkeypatch.setattr(transaction, "STORED_MAX", 2)
    a = machines[0]
    first, second = a.send("a", sender=PERSON), a.send(sender=PERSON)
    with pytest.raises(Refused, match="already wait on a"):
        a.send()
    a.change(first, state.finish, PERSON, "")
    a.send()
    assert (a.get(first), a.get(second)) == (None, second)


def test_dedupe_holds_while_the_message_is_unread(machines):
    a = machines[0]
    first = a.send("a", dedupe="lint")
    assert a.send("a", dedupe="lint") == first != a.send("a", dedupe="tests")
    a.change(first, state.show, session("a"))
    assert a.send("a", dedupe="lint").id != first.id


def test_a_machine_cannot_replace_the_message_of_another(machines):
    a, b, c = machines
    sent = a.send("b")
    level(a, b)
    for target in (a, b):
        target.write(
            lambda one: one.receive_original(replace(sent, home="c", text="forged", version=9), b"", has_reader=True)
        )
        assert target.get(sent).text == "hello"
    report = wire.decode_untrusted(wire.encode_report(sent))
    a.write(lambda one: one.receive_report(replace(report, state="refused"), c.name))
    assert a.get(sent).state == "arrived"


def test_passing_on_counts_hops_and_answering_counts_the_exchange(machines):
    trails, seen = LoopGuard(), machines[0].send(hops=3, streak=7)
    back, onwards = Address("planner"), Address("tester")
    trails.saw("s", seen)
    assert (trails.next_counts("s", back), trails.next_counts("s", onwards)) == ((3, 8), (4, 1))
    trails.sent("s", back, 8)
    trails.saw("s", seen)
    assert trails.next_counts("s", Address(session=seen.sender.session)) == (3, 9)
    trails.file_changed("s")
    assert (trails.next_counts("s", back), trails.next_counts("s", onwards)) == ((3, 1), (4, 1))
    trails.person_spoke("s")
    assert trails.next_counts("s", onwards) == (1, 1)


class Simulation:
    """Random acts of three machines. A batch may be lost, lose its confirmation, or come again at any later time."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.machines = {name: Machine(name, START_MS + self.random.randrange(-(10**7), 10**7)) for name in "abc"}
        self.holder, self.sent, self.late, self.takers, self.results, self.shown = "a", [], [], {}, {}, set()

    def step(self):
        one, other = self.random.sample(list(self.machines.values()), 2)
        act = self.random.choices(
            (self.send, self.post, self.repeat, self.move, self.route, self.read, self.take, self.wait),
            (3, 10, 3, 1, 3, 5, 3, 1),
        )[0]
        with suppress(Refused):
            act(one, other)

    def send(self, one, _):
        is_any = self.random.random() < 0.4
        self.sent.append(
            one.send(*("abc" if is_any else self.holder), any=is_any, ttl_ms=self.random.choice((TAKEN_MS, TTL_MS)))
        )

    def post(self, one, other):
        serials, batch, sent_ms = one.post_for(other)
        self.late.append((other, one, batch, sent_ms))
        if (luck := self.random.random()) > 0.3:
            other.receive(one, batch, sent_ms)
        if luck > 0.5:
            store.dequeue(one.connection, serials)

    def repeat(self, *_):
        if self.late:
            receiver, *rest = self.random.choice(self.late)
            receiver.receive(*rest)

    def move(self, one, _):
        self.holder = one.name

    def route(self, one, _):
        for route in store.routes(one.connection):
            if not (first := store.on_route(one.connection, route, 1)[0]).any and first.to.role == "impl":
                one.write(lambda transaction, route=route: transaction.route(route, (self.holder,), "shop"))

    def offered(self, one):
        return self.random.choice(store.offered_here(one.connection, ("mail",)) or [None])

    def read(self, one, _):
        if (message := self.offered(one)) and self.random.random() < 0.5:
            one.change(message, state.show, session(one.name))
            self.shown.add(message.id)
        elif message:
            one.change(message, state.finish, session(one.name), one.name)
            self.results.setdefault(message.id, set()).add((one.name, message.attempt))

    def take(self, one, _):
        if message := self.offered(one):
            home = self.machines[message.home]
            taken = home.change(message, state.take, session(one.name))
            taker, until_ms = self.takers.get(message.id, (one.name, 0))
            assert taker == one.name or (message.any and home.now_ms >= until_ms), "two takers at once"
            self.takers[message.id] = one.name, taken.taken_until_ms

    def wait(self, *_):
        time_ms = self.random.randrange(TAKEN_MS // 2)
        for machine in self.machines.values():
            machine.advance(time_ms)

    def check(self):
        for _ in range(2):
            for machine in self.machines.values():
                self.route(machine, None)
            level(*self.machines.values())
        for sent in self.sent:
            home = self.machines[sent.home]
            final = home.get(sent)
            offering = [
                name
                for name, machine in self.machines.items()
                if (copy := machine.get(sent)) and store.is_offered(copy, name)
            ]
            results = {name for name, attempt in self.results.get(sent.id, ()) if attempt == final.attempt}
            assert (final.state == "done") == bool(results)
            assert final.result in (results or {""})
            assert bool(store.get(home.connection, state.answer_id(sent.id))) == (final.state == "done")
            assert bool(final.shown_ms) == (sent.id in self.shown)
            assert not (offering and final.state in ENDS)
            if final.state in UNREAD:
                assert (final.state, offering) == ("arrived", list("abc" if final.any else self.holder)) or (
                    final.any and sent.home in offering
                )


@pytest.mark.parametrize("seeds", [range(5), *soak_only(range(5, 150))], ids=str)
def test_nothing_is_lost_or_doubled_by_cuts_duplicates_and_moving_roles(seeds):
    for seed in seeds:
        simulation = Simulation(seed)
        try:
            for _ in range(200):
                simulation.step()
            simulation.check()
        except AssertionError as error:
            raise AssertionError(f"seed {seed}") from error


def test_a_full_store_keeps_not_even_the_refusal_of_another_machines_message(machines, monkeypatch):
    monkeypatch.setattr(transaction, "STORED_MAX", 1)
    a, b, _ = machines
    b.send(sender=PERSON)
    sent = a.send("b")
    with pytest.raises(Refused, match="already wait on b"):
        level(a, b)
    assert b.get(sent) is None

"""Properties of gossip: which records are sent, named, held back and requested, shared by all links of a node."""

from __future__ import annotations

import math
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.names import NodeId
from mesh.records.kinds import CERTIFICATE, LESSON, PRESENCE, SESSION
from mesh.records.record import Record
from mesh.replica.gossip import (
    ANNOUNCED_MAX,
    CUT_COST,
    EAGER_BYTES_MAX,
    FLOOD_S,
    HELD_BACK_MAX,
    HOLDERS_MAX,
    INDEX_FREE_MAX,
    INDEX_S,
    INDEX_SHARED_MAX,
    OUTSTANDING_MAX,
    PATIENCE_S,
    PEERS_COUNTED_MAX,
    PRESENCES_AT_ONCE_MAX,
    REPEATS_S,
    RETRY_S,
    STATUS_S_MIN,
    ComparisonBudget,
    NewRecords,
    Outbox,
    Wants,
)

PEER = NodeId(b"p" * 16)


def named(n: int) -> bytes:
    return n.to_bytes(16, "big")


def record(
    kind: int, *, author: int = 1, key: bytes = b"", version: int = 1, body: bytes = b"x", size: int = 100
) -> Record:
    return Record(kind, NodeId(bytes([author]) * 16), key, version, body, bytes(32), bytes(size))


# Wants
# -------------------------------------------------------------------------------------------------------------------


def links(*which: str) -> Wants:
    wants = Wants()
    for link in which:
        wants.opened(link)
    return wants


def test_a_record_that_many_name_is_asked_of_one():
    wants = links("a", "b", "c")
    assert wants.announced("a", [named(1)], 0) == [named(1)]
    assert wants.announced("b", [named(1)], 0) == []
    assert wants.asked(named(1)) == "a"
    assert wants.arrived(named(1), 0) == []
    assert wants.asked(named(1)) is None
    assert not wants


def test_a_link_that_sends_nothing_for_a_second_is_replaced_by_the_next_source():
    wants = links("a", "b")
    wants.announced("a", [named(1)], 0)
    wants.announced("b", [named(1)], 0)
    assert wants.due(RETRY_S - 0.01) == []
    assert wants.due(RETRY_S) == [("b", [named(1)])]
    assert wants.due(3 * RETRY_S) == []
    assert not wants, "nobody is left who has it"


def test_a_link_that_sends_other_records_delays_one_by_five_seconds_at_most():
    wants = links("a", "b")
    wants.announced("a", [named(n) for n in range(20)], 0)
    wants.announced("b", [named(0)], 0)
    for second in range(1, 5):
        wants.arrived(named(second), second - 0.5)
        assert wants.due(second) == []
    wants.arrived(named(5), PATIENCE_S)
    assert ("b", [named(0)]) in wants.due(PATIENCE_S)


def test_requests_move_to_another_link_when_one_ends():
    wants = links("a", "b")
    wants.announced("a", [named(1), named(2)], 0)
    wants.announced("b", [named(2)], 0)
    assert wants.closed("a", 1) == [("b", [named(2)])]
    assert wants.asked(named(1)) is None
    assert wants.closed("b", 1) == []
    assert not wants


def test_the_window_of_a_link_is_bounded_and_opens_by_halves():
    wants = links("a")
    many = [named(n) for n in range(3 * OUTSTANDING_MAX)]
    first = wants.announced("a", many, 0)
    assert first == many[:OUTSTANDING_MAX]
    asked = [names for name in first for _, names in wants.arrived(name, 0)]
    assert [len(names) for names in asked][:1] == [OUTSTANDING_MAX // 2]
    assert len(asked) <= 3


def test_names_beyond_the_bounds_are_left_to_a_later_comparison():
    wants = links(*map(str, range(HOLDERS_MAX + 3)))
    for link in range(HOLDERS_MAX + 3):
        wants.announced(str(link), [named(1)], 0)
    assert len(wants._holders[named(1)]) == HOLDERS_MAX
    flood = links("a")
    flood.announced("a", (named(n) for n in range(3 * ANNOUNCED_MAX)), 0)
    assert len(flood) == ANNOUNCED_MAX


@settings(max_examples=40, deadline=None)
@given(st.randoms(use_true_random=False))
def test_every_record_that_some_link_sends_arrives_whatever_the_links_do(chance: random.Random):
    """Links come, name, send, fall silent and go; one link that has everything stays and answers."""
    wants, open_links, now_s = links("true"), {"true"}, 0.0
    asked: dict[object, list[bytes]] = {"true": []}
    got: set[bytes] = set()

    def ask(asks: list[tuple[object, list[bytes]]]) -> None:
        for link, names in asks:
            assert link in open_links
            asked.setdefault(link, []).extend(names)

    universe = [named(n) for n in range(40)]
    for step in range(120):
        now_s += chance.random()
        other = f"link {chance.randrange(4)}"
        act = chance.randrange(5)
        if act == 0 and other not in open_links:
            wants.opened(other)
            open_links.add(other)
            asked[other] = []
        elif act == 1 and other in open_links:
            open_links.discard(other)
            ask(wants.closed(other, now_s))
        elif act == 2 and open_links:
            link = chance.choice(sorted(open_links))
            lacking = [n for n in chance.sample(universe, 5) if n not in got]
            ask([(link, wants.announced(link, lacking, now_s))])
        elif asked["true"]:
            name = asked["true"].pop(0)
            got.add(name)
            ask(wants.arrived(name, now_s))
        ask(wants.due(now_s))
        assert all(len(wants._links[link].out) <= OUTSTANDING_MAX for link in open_links), step
    ask([("true", wants.announced("true", [n for n in universe if n not in got], now_s))])
    for _ in range(400):
        now_s += 0.5
        if asked["true"]:
            name = asked["true"].pop(0)
            got.add(name)
            ask(wants.arrived(name, now_s))
        ask(wants.due(now_s))
    lacking = [n for n in universe if n not in got]
    ask([("true", wants.announced("true", lacking, now_s))])
    for name in asked["true"]:
        got.add(name)
        ask(wants.arrived(name, now_s))
    assert got == set(universe)
    assert not wants._asked
    assert not wants._holders
    assert all(asks.source_count == 0 for asks in wants._links.values())


# Outbox
# ------------------------------------------------------------------------------------------------------------------


def test_small_records_go_as_they_are_and_of_large_ones_the_names():
    small, large = record(LESSON, size=EAGER_BYTES_MAX), record(LESSON, key=b"k", size=EAGER_BYTES_MAX + 1)
    spread = Outbox().take([small, large], PEER, 0)
    assert (spread.eager, spread.named, spread.source) == ((small,), (large,), PEER)


def test_membership_records_are_sent_without_a_round_trip():
    large = record(CERTIFICATE, size=EAGER_BYTES_MAX * 2)
    assert Outbox().take([large], PEER, 0).eager == (large,)


def test_a_repeated_presence_of_another_machine_is_only_named():
    outbox = Outbox()
    said = [record(PRESENCE, version=n, body=b"same" if n < 4 else b"new") for n in range(1, 5)]
    assert [outbox.take([r], PEER, n / 10).eager != () for n, r in enumerate(said)] == [True, False, False, True]
    assert outbox.due(REPEATS_S) == []
    assert outbox.wait_s(REPEATS_S) == pytest.approx(0.1)
    assert outbox.due(0.1 + REPEATS_S) == [], "nobody could request what a newer presence has replaced"
    again = [record(PRESENCE, version=n, body=b"new") for n in (5, 6)]
    assert not any(outbox.take([r], PEER, 2.0).eager for r in again)
    assert outbox.due(2.0 + REPEATS_S) == [NewRecords((), (again[1],), PEER, can_wait=True)]
    assert outbox.wait_s(REPEATS_S) == math.inf
    own = [outbox.take([record(PRESENCE, version=n, body=b"same")], None, n) for n in range(3)]
    assert all(spread.eager for spread in own), "of this machine it goes to every link"
    assert [spread.can_wait for spread in own] == [False, True, True]


def test_a_flood_of_changed_presences_is_named_together_without_waiting_for_a_ping():
    outbox, flood = Outbox(), [record(PRESENCE, author=n) for n in range(100)]
    assert [r for one in flood for r in outbox.take([one], PEER, 0.0).eager] == flood[:PRESENCES_AT_ONCE_MAX]
    assert outbox.take([record(PRESENCE, author=200)], None, 0.0).eager, "this machine's own never waits"
    assert outbox.due(REPEATS_S) == [NewRecords((), tuple(flood[PRESENCES_AT_ONCE_MAX:]), PEER, can_wait=False)]
    assert outbox.take([record(PRESENCE, author=201)], PEER, FLOOD_S).eager, "the flood is over"


def test_a_constantly_changing_status_is_sent_four_times_a_second_with_its_newest_value():
    outbox, told = Outbox(), []
    for n in range(100):
        now_s = n / 100
        told += outbox.take([record(SESSION, version=n)], None, now_s).eager
        told += [r for spread in outbox.due(now_s) for r in spread.eager]
    told += [r for spread in outbox.due(2.0) for r in spread.eager]
    assert len(told) <= 1 / STATUS_S_MIN + 2
    assert told[-1].version == 99
    assert outbox.wait_s(2.0) == math.inf


@settings(max_examples=60, deadline=None)
@given(st.lists(st.tuples(st.integers(0, 5), st.floats(0, 0.3)), max_size=60))
def test_the_last_version_of_every_register_is_sent(steps: list[tuple[int, float]]):
    outbox, now_s, last = Outbox(), 0.0, dict[bytes, int]()
    told: dict[bytes, int] = {}
    for version, (key, pause_s) in enumerate(steps):
        now_s += pause_s
        last[bytes([key])] = version
        for spread in (
            outbox.take([record(SESSION, key=bytes([key]), version=version)], None, now_s),
            *outbox.due(now_s),
        ):
            told.update({r.key: r.version for r in spread.eager})
    for spread in outbox.due(now_s + 2 * STATUS_S_MIN):
        told.update({r.key: r.version for r in spread.eager})
    assert told == last


def test_held_back_records_are_limited():
    outbox = Outbox()
    for turn in range(2):
        for n in range(HELD_BACK_MAX + 500):
            outbox.take([record(SESSION, key=n.to_bytes(4, "big"), version=turn)], None, 0.001 * turn)
    assert len(outbox._held) <= HELD_BACK_MAX
    for n in range(HELD_BACK_MAX + 50):
        outbox.take([Record(PRESENCE, NodeId(n.to_bytes(16, "big")), b"", 1, b"", bytes(32), b"")], PEER, 1)
        outbox.take([Record(PRESENCE, NodeId(n.to_bytes(16, "big")), b"", 2, b"", bytes(32), b"")], PEER, 1)
    assert len(outbox._last_bodies) <= HELD_BACK_MAX
    assert len(outbox._collected) <= HELD_BACK_MAX
    assert len(outbox._sent_s) <= HELD_BACK_MAX


# Effort
# ------------------------------------------------------------------------------------------------------------------


def test_constant_reconnects_cause_limited_hashing_of_a_large_category():
    """Twenty reconnections a second do not cost twenty passes over the store."""
    effort = ComparisonBudget()
    tries = [effort.may("peer", 50_000, n / 20) for n in range(20 * 120)]
    hashed_a_second = tries.count(True) * 50_000 / 120
    assert hashed_a_second <= 4 * INDEX_FREE_MAX / INDEX_S, "some milliseconds of work in each second"
    assert effort.may("peer", 50_000, 120 + INDEX_S)


def test_a_large_category_is_hashed_right_after_a_small_one():
    """When a link opens, control records come first."""
    effort = ComparisonBudget()
    assert effort.may("peer", 20, 0)
    assert effort.may("peer", 200_000, 0)
    assert not effort.may("peer", 20, 0)


def test_a_small_category_may_be_hashed_often():
    effort = ComparisonBudget()
    assert all(effort.may("peer", 20, n) for n in range(60))


def test_all_peers_share_a_limit_except_one_category_for_a_peer_that_used_nothing():
    effort = ComparisonBudget()
    for n in range(200):
        assert effort.may(f"peer {n}", 20_000, 0.0)
        assert effort.may(f"peer {n}", 20_000, 0.0) == ((2 * n + 1) * (20_000 + CUT_COST) < INDEX_SHARED_MAX)
    assert len(effort._debts) <= PEERS_COUNTED_MAX


@pytest.mark.parametrize("records", [2_000, 20_000, 200_000])
def test_busy_peers_do_not_keep_others_from_comparing(records: int):
    effort, honest = ComparisonBudget(), []
    for second in range(20 * 60):
        for peer in range(8):
            effort.may(f"hostile {peer}", records, second)
        if second % 60 == 30:
            honest.append(effort.may("honest", records, second))
    assert all(honest)


@pytest.mark.parametrize("records", [0, 100, 65_536, 1_000_000])
def test_a_debt_is_paid_within_its_time_however_large(records: int):
    effort = ComparisonBudget()
    assert effort.may("peer", records, 0)
    assert effort.may("peer", INDEX_FREE_MAX - CUT_COST, INDEX_S)


def test_links_that_announce_much_and_send_nothing_use_limited_memory():
    """Two links that announce the same names again after each time-out: each was queued once more every time."""
    wants, names = Wants(), [n.to_bytes(12, "big") for n in range(4000)]
    for link in ("slow", "silent"):
        wants.opened(link)
    for step in range(200):
        now_s = step / 4
        wants.due(now_s)
        wants.announced("silent", names[:2000], now_s)
        wants.announced("slow", names, now_s)
        if step % 3 == 0 and wants._links["slow"].out:
            late = next(iter(wants._links["slow"].out))
            wants.arrived(late, now_s)
            wants.announced("slow", [late], now_s)
        for asked in wants._links.values():
            assert len(asked.waiting) <= asked.source_count <= len(names)

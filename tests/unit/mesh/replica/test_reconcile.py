"""Two stores over one link: they get in sync with a limited number of messages, and hostile ranges cost little."""

from __future__ import annotations

import itertools
import random
from collections import deque
from collections.abc import Collection, Iterable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.codec import Malformed
from mesh.base.crypto import content_id
from mesh.link.messages import (
    CUTS_MAX,
    END_VERSION_MAX,
    FINGERPRINT_BYTES,
    MESSAGE_BYTES_MAX,
    MESSAGES,
    NAME_BYTES,
    RECORDS_MAX,
    ROUNDS_MAX,
    Cut,
    Digests,
    Have,
    Leaf,
    Ranges,
    RecordBatch,
    Span,
    Want,
)
from mesh.records.kinds import Category
from mesh.records.record import RECORD_BYTES_MAX
from mesh.replica.reconcile import (
    BEGIN,
    CATEGORIES,
    END,
    PIECES_MAX,
    REJECTED_MAX,
    Index,
    Message,
    Reconciler,
    announcements,
    batches,
    category_digest,
)

SALT = b"s" * 16
Item = tuple[int, bytes]


def item(n: int, version: int | None = None) -> Item:
    return ((n + 1) << 16 if version is None else version), content_id(n.to_bytes(8, "big"))


class Shelf:
    """A simulated store whose records consist of their ids."""

    def __init__(self, held: dict[Category, set[Item]]) -> None:
        self.held = {category: set(held.get(category, ())) for category in Category}

    def root(self, category: Category, also: Collection[bytes] = ()) -> bytes:
        return content_id(b"".join(sorted({i for _, i in self.held[category]}.union(also))))

    def size(self, category: Category) -> int:
        return len(self.held[category])

    def items(self, category: Category) -> list[Item]:
        return sorted(self.held[category])

    def holds(self, name: bytes) -> bool:
        return any(i.startswith(name) for items in self.held.values() for _, i in items)


class Side:
    """A store and its end of a link."""

    def __init__(
        self,
        held: dict[Category, set[Item]],
        *,
        leads: bool = False,
        refuses: Collection[Item] = (),
        may: bool = True,
        opens: Collection[Category] = CATEGORIES,
    ) -> None:
        self.shelf = Shelf(held)
        self.refuses = set(refuses)
        self.indexed: list[int] = []
        self.asked: list[bytes] = []
        self.opens = opens
        self.digested: list[int] = []
        self.may_digest = True
        self.core = Reconciler(
            SALT,
            leads=leads,
            offers=self.shelf,
            is_open=lambda category: category in self.opens,
            may_index=lambda n: bool(self.indexed.append(n)) or may,
            may_digest=lambda n: bool(self.digested.append(n)) or self.may_digest,
        )

    def start(self) -> list[Message]:
        return self.core.start(0, "era")

    def take(self, message: Message, known: dict[bytes, tuple[Category, Item]]) -> list[Message]:
        if isinstance(message, Digests):
            return self.core.on_digests(message, 0, "era")
        if isinstance(message, Ranges):
            out, lacking = self.core.on_ranges_untrusted(message)
            return [*out, *self.want(CATEGORIES[message.lane], lacking)]
        if isinstance(message, Have):
            return self.want(CATEGORIES[message.lane], [n for n in message.names if not self.shelf.holds(n)])
        if isinstance(message, Want):
            self.core.on_wanted(message.names)
            held = {i[:NAME_BYTES]: i for items in self.shelf.held.values() for _, i in items}
            return list(batches([held[n] for n in message.names if n in held]))
        for wire in message.records:
            category, found = known[wire]
            self.core.on_arrived(wire[:NAME_BYTES])
            if found in self.refuses:
                self.core.on_rejected(wire, category, found[0], None)
            else:
                self.shelf.held[category].add(found)
        return []

    def want(self, category: Category, names: Iterable[bytes]) -> list[Message]:
        wanted = tuple(names)
        self.asked += wanted
        self.core.on_offered(category, wanted)
        return [Want(wanted[i : i + 1024]) for i in range(0, len(wanted), 1024)]


class Tally:
    """The messages sent over a link, without the records themselves."""

    def __init__(self) -> None:
        self.bytes = self.messages = self.turns = 0


def pair(a: dict[Category, set[Item]], b: dict[Category, set[Item]], **more: object) -> tuple[Side, Side]:
    return Side(a, leads=True, **more), Side(b, **more)  # type: ignore[arg-type]


def level(one: Side, two: Side, *, chance: random.Random | None = None, write: object = None) -> Tally:
    """Run one comparison to the end. Messages of one direction stay in order; ``chance`` mixes the directions and the
    writes.
    """
    known = {
        i: (category, (v, i)) for side in (one, two) for category, items in side.shelf.held.items() for v, i in items
    }
    queues: dict[Side, deque[Message]] = {one: deque(), two: deque(one.start())}
    tally, last = Tally(), two
    while any(queues.values()):
        ready = [side for side in queues if queues[side]]
        to = chance.choice(ready) if chance else (last if last in ready else ready[0])
        message = queues[to].popleft()
        data = MESSAGES.encode(message)
        assert len(data) <= MESSAGE_BYTES_MAX
        if not isinstance(message, RecordBatch):
            tally.bytes += len(data)
            tally.messages += 1
        tally.turns += to is not last
        last = to
        back = one if to is two else two
        queues[back].extend(to.take(MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX), known))
        if chance and write is not None and chance.random() < 0.2:
            category, found = write()  # type: ignore[operator]
            known[found[1]] = (category, found)
            chance.choice([one, two]).shelf.held[category].add(found)
        assert tally.messages < 10_000
    return tally


def disjoint(*stores: dict[Category, set[int]]) -> list[dict[Category, set[Item]]]:
    """A record's category depends on the record alone; versions collide often."""
    return [
        {category: {item(n * 8 + category.value, 1 + n % 7) for n in numbers} for category, numbers in store.items()}
        for store in stores
    ]


contents = st.dictionaries(st.sampled_from(Category), st.sets(st.integers(0, 400), max_size=80), max_size=5)


@settings(max_examples=120, deadline=None)
@given(contents, contents, st.randoms(use_true_random=False))
def test_two_stores_are_in_sync_after_one_comparison_in_any_interleaving(
    a: dict[Category, set[int]], b: dict[Category, set[int]], chance: random.Random
):
    """Whichever side lacks records."""
    one, two = pair(*disjoint(a, b))
    level(one, two, chance=chance)
    assert one.shelf.held == two.shelf.held
    assert one.core.control_settled
    assert two.core.control_settled
    assert level(one, two).messages == 2, "level stores cost one message each"


@settings(max_examples=60, deadline=None)
@given(contents, contents, st.randoms(use_true_random=False))
def test_records_written_meanwhile_arrive_with_the_next_comparison(
    a: dict[Category, set[int]], b: dict[Category, set[int]], chance: random.Random
):
    one, two = pair(*disjoint(a, b))
    fresh = iter(range(10_000, 20_000))

    def write() -> tuple[Category, Item]:
        return chance.choice(CATEGORIES), item(next(fresh), 1 + chance.randrange(9))

    level(one, two, chance=chance, write=write)
    level(one, two)
    assert one.shelf.held == two.shelf.held


# Figures
# -----------------------------------------------------------------------------------------------------------------


def big(count: int) -> set[Item]:
    return {item(n) for n in range(count)}


def test_stores_in_sync_cost_one_small_message_each():
    one, two = pair({Category.HIVE: big(10_000)}, {Category.HIVE: big(10_000)})
    tally = level(one, two)
    assert tally.messages == 2
    assert tally.bytes <= 2 * 20 * len(CATEGORIES)
    assert one.indexed == two.indexed == [], "nothing is hashed for it"


@pytest.mark.parametrize("leader_lacks", [True, False])
def test_one_difference_in_ten_thousand_costs_little(leader_lacks: bool):
    whole = big(10_000)
    stores = [whole - {item(5_000)}, whole]
    one, two = pair(*({Category.HIVE: held} for held in (stores if leader_lacks else stores[::-1])))
    tally = level(one, two)
    assert one.shelf.held == two.shelf.held
    assert tally.bytes <= 1_800, "two digests, three rounds of sixteen fingerprints, sixteen names"
    assert tally.turns <= 10


@pytest.mark.parametrize("leader_lacks", [True, False])
def test_a_hundred_missing_records_of_ten_thousand_cost_few_bytes_and_six_round_trips(leader_lacks: bool):
    stores = [big(9_900), big(10_000)]
    one, two = pair(*({Category.HIVE: held} for held in (stores if leader_lacks else stores[::-1])))
    tally = level(one, two)
    assert one.shelf.held == two.shelf.held
    assert tally.bytes <= 5 * 1024
    assert tally.turns <= 12


def test_an_empty_store_gets_the_names_of_all_records():
    one, two = pair({}, {Category.HIVE: big(10_000)})
    tally = level(one, two)
    assert one.shelf.held == two.shelf.held
    assert tally.bytes <= 10_000 * 2 * (NAME_BYTES + 1) + 2_000


def test_differences_everywhere_end_too():
    chance = random.Random(3)
    one, two = pair(
        {Category.HIVE: {i for i in big(3_000) if chance.random() < 0.5}},
        {Category.HIVE: {i for i in big(3_000) if chance.random() < 0.5}},
    )
    level(one, two)
    assert one.shelf.held == two.shelf.held


def test_three_stores_in_a_row_get_in_sync_by_pairs():
    chance = random.Random(5)
    universe = sorted(big(300))
    shelves = [{Category.HIVE: set(chance.sample(universe, 100))} for _ in range(3)]
    ends = [*pair(shelves[0], shelves[1]), *pair(shelves[1], shelves[2])]
    ends[2].shelf = ends[1].shelf
    ends[2].core._offers = ends[1].shelf
    for _ in range(2):
        level(ends[0], ends[1])
        level(ends[2], ends[3])
    assert ends[0].shelf.held == ends[1].shelf.held == ends[3].shelf.held


# Control first
# -----------------------------------------------------------------------------------------------------------


def test_control_is_compared_before_anything_else_begins():
    one, two = pair({category: {item(category.value)} for category in Category}, {})
    (mine,) = one.start()
    (theirs,) = two.take(mine, {})
    (first,) = one.take(theirs, {})
    assert isinstance(first, Ranges)
    assert first.lane == Category.CONTROL.value
    assert CATEGORIES[0] is Category.CONTROL


def test_control_is_settled_only_when_requested_records_have_arrived():
    one, two = pair({}, {Category.CONTROL: {item(1)}})
    known = {item(1)[1]: (Category.CONTROL, item(1))}
    (theirs,) = two.take(*[*one.start(), known])
    (ranges,) = one.take(theirs, known)
    have, done = two.take(ranges, known)
    (want,) = one.take(have, known)
    one.take(done, known)
    assert want == Want((item(1)[1][:NAME_BYTES],))
    assert not one.core.control_settled
    (records,) = two.take(want, known)
    one.take(records, known)
    assert one.core.control_settled


def test_missing_records_of_other_categories_do_not_delay_control():
    side = Side({}, leads=True)
    side.take(Digests(tuple(category_digest(SALT, side.shelf.root(category)) for category in CATEGORIES)), {})
    side.core.on_offered(Category.HIVE, [bytes(NAME_BYTES)])
    assert side.core.control_settled


def test_a_peer_that_names_records_and_never_sends_them_holds_nothing_up_for_ever():
    side = Side({}, leads=True)
    side.take(Digests(tuple(category_digest(SALT, side.shelf.root(category)) for category in CATEGORIES)), {})
    side.core.on_offered(Category.CONTROL, [bytes(NAME_BYTES)])
    assert not side.core.control_settled
    side.core.give_up_waiting()
    assert side.core.control_settled


def test_a_category_over_the_hashing_limit_is_skipped_and_not_taken_as_in_sync():
    """The work a peer can cause is bounded; a later comparison finds what this one left."""
    for lazy in (0, 1):
        one = Side({Category.CONTROL: {item(1)}}, leads=True, may=lazy != 0)
        two = Side({Category.HIVE: {item(2)}}, may=lazy != 1)
        level(one, two)
        assert not one.core.control_settled
        assert not two.core.control_settled
        assert one.shelf.held != two.shelf.held
        assert len((one, two)[lazy].indexed) == 2, "both lanes were tried"


@pytest.mark.parametrize("closed", [0, 1])
def test_a_closed_category_is_not_synced_and_the_others_are(closed: int):
    """An expired certificate allows control records only, whichever end knows that it has expired."""
    stores = [{category: {item(8 * side + category.value)} for category in Category} for side in (0, 1)]
    one, two = pair(*stores)
    (one, two)[closed].opens = [Category.CONTROL]
    level(one, two)
    assert one.shelf.held[Category.CONTROL] == two.shelf.held[Category.CONTROL]
    assert one.core.control_settled
    assert two.core.control_settled
    for side, store in zip((one, two), stores, strict=True):
        assert all(
            side.shelf.held[category] == store[category] for category in CATEGORIES if category is not Category.CONTROL
        )
    (one, two)[closed].opens = CATEGORIES
    level(one, two)
    assert one.shelf.held == two.shelf.held


def test_the_accepting_side_can_open_channels_too():
    """When more categories may be synced than before, the side that notices it starts a comparison."""
    one, two = pair({Category.HIVE: {item(1)}}, {Category.HIVE: {item(2)}})
    known = {
        i: (category, (v, i)) for side in (one, two) for category, items in side.shelf.held.items() for v, i in items
    }
    queues: deque[tuple[Side, Message]] = deque((one, m) for m in two.start())
    while queues:
        to, message = queues.popleft()
        queues.extend((one if to is two else two, m) for m in to.take(message, known))
    assert one.shelf.held == two.shelf.held


# Refusals
# ----------------------------------------------------------------------------------------------------------------


def test_refused_records_count_as_present_so_that_the_next_comparison_is_small():
    """Held and refused records do not come back every minute."""
    refused = {item(n) for n in range(50)}
    one, two = Side({}, leads=True, refuses=refused), Side({Category.HIVE: refused | {item(99)}})
    level(one, two)
    assert one.shelf.held[Category.HIVE] == {item(99)}
    assert level(one, two).messages == 2
    assert level(one, two).bytes <= 2 * 20 * len(CATEGORIES)
    assert len(one.asked) == 51, "each once"


def test_digests_with_refused_records_count_towards_the_limit():
    """A peer with many refused records that requests digests constantly makes this node hash the whole category each
    time.
    """
    one, held = Side({Category.HIVE: {item(n) for n in range(40)}}), {item(n) for n in range(40)}
    one.start()
    assert one.digested == []
    one.core.on_rejected(item(99)[1], Category.HIVE, item(99)[0], None)
    counted = one.core.start(0, "era")[0]
    one.may_digest = False
    plain = one.core.start(0, "era")[0]
    assert isinstance(counted, Digests)
    assert isinstance(plain, Digests)
    assert one.digested == [40, 40]
    root = [
        category_digest(SALT, Shelf({Category.HIVE: found}).root(Category.HIVE)) for found in (held | {item(99)}, held)
    ]
    assert [said.lanes[Category.HIVE.value] for said in (counted, plain)] == root


def test_refusals_of_records_the_peer_no_longer_has_are_forgotten():
    one, two = Side({}, leads=True, refuses={item(1)}), Side({Category.HIVE: {item(1)}})
    level(one, two)
    two.shelf.held[Category.HIVE].clear()
    level(one, two)
    assert level(one, two).messages == 2
    assert not one.core._rejected


def test_records_from_the_future_are_requested_when_their_time_has_come():
    """Held, not refused for good."""
    side = Side({})
    side.core.start(0, "era")
    side.core.on_rejected(item(1)[1], Category.HIVE, 5, 1_000)
    before, later = side.core.start(999, "era"), side.core.start(1_000, "era")
    assert before != later
    assert later == Side({}).core.start(0, "era")


def test_a_clock_that_was_set_back_makes_refusals_void():
    """A refused record may be valid after the clock was set back."""
    side = Side({})
    side.core.start(1_000, "era")
    side.core.on_rejected(item(1)[1], Category.HIVE, 5, None)
    assert side.core.start(999, "era") == Side({}).core.start(0, "era")


def test_a_change_of_members_clears_the_refused_records():
    side = Side({})
    side.core.start(0, "era")
    side.core.on_rejected(item(1)[1], Category.HIVE, 5, None)
    assert side.core.start(0, "another era") == Side({}).core.start(0, "era")


def test_the_memory_of_refusals_is_bounded():
    side = Side({})
    for n in range(5 * REJECTED_MAX):
        side.core.on_rejected(item(n)[1], Category.HIVE, n, None)
    assert len(side.core._rejected) == REJECTED_MAX


# Hostile ranges
# ----------------------------------------------------------------------------------------------------------


def compared(held: int = 500) -> Side:
    """A side that does not lead, in the first round of a comparison."""
    side = Side({Category.HIVE: big(held)})
    side.take(Digests((bytes(16),) * len(CATEGORIES)), {})
    return side


def ranges(*pieces: Span | Leaf, number: int = 0, last: bool = True, category: Category = Category.HIVE) -> Ranges:
    spans = tuple(p for p in pieces if isinstance(p, Span))
    return Ranges(category.value, number, spans, tuple(p for p in pieces if isinstance(p, Leaf)), last, later=False)


FALSE = b"f" * FINGERPRINT_BYTES


@pytest.mark.parametrize(
    "pieces",
    [
        (Span(5, b"", (Cut(4, b"", FALSE),)),),
        (Span(5, b"", (Cut(5, b"", FALSE),)),),
        (Span(0, b"", (Cut(9, b"", FALSE), Cut(8, b"", FALSE))),),
        (Span(0, b"", (Cut(9, b"", FALSE),)), Span(8, b"", (Cut(12, b"", FALSE),))),
        (Leaf(9, b"", 9, b"", ()),),
        (Leaf(0, b"", 9, b"", ()), Leaf(8, b"", 20, b"", ())),
        (Leaf(0, b"", 9, b"b", ()), Leaf(9, b"a", 20, b"", ())),
    ],
    ids=str,
)
def test_ranges_that_overlap_or_run_backwards_are_malformed(pieces: tuple[Span | Leaf, ...]):
    with pytest.raises(Malformed):
        compared().core.on_ranges_untrusted(ranges(*pieces))


def test_ranges_that_overlap_those_of_an_earlier_message_of_the_round_are_malformed():
    side = compared()
    side.core.on_ranges_untrusted(ranges(Span(0, b"", (Cut(9, b"", FALSE),)), last=False))
    with pytest.raises(Malformed):
        side.core.on_ranges_untrusted(ranges(Span(8, b"", (Cut(12, b"", FALSE),))))


def test_unrequested_ranges_cost_nothing():
    """Hashing only where the digests differ, once for each of them."""
    side = Side({Category.HIVE: big(500)})
    bomb = ranges(Leaf(*BEGIN, *END, ()))
    assert side.core.on_ranges_untrusted(bomb) == ([], [])
    side.take(Digests((bytes(16),) * len(CATEGORIES)), {})
    assert side.core.on_ranges_untrusted(bomb)[0]
    for _ in range(50):
        assert side.core.on_ranges_untrusted(bomb) == ([], [])
    assert side.indexed == [500]
    for number in range(1, ROUNDS_MAX):
        assert side.core.on_ranges_untrusted(ranges(Leaf(*BEGIN, *END, ()), number=number)) == ([], [])


def test_a_round_without_end_is_cut_at_its_bound():
    side = compared(20_000)
    told = 0
    for begin in range(0, 18_000, CUTS_MAX):
        cuts = tuple(Cut((n + 1) << 16, b"", FALSE) for n in range(begin + 1, begin + CUTS_MAX + 1))
        out, _ = side.core.on_ranges_untrusted(ranges(Span((begin + 1) << 16, b"", cuts), last=False))
        assert out == []
    out, _ = side.core.on_ranges_untrusted(ranges())
    told = sum(len(m.spans) + len(m.leaves) for m in out if isinstance(m, Ranges))
    assert told == PIECES_MAX


def test_a_comparison_has_eight_rounds_at_the_most():
    side, number, sent = compared(5_000), 0, 0
    while number < ROUNDS_MAX:
        cuts = tuple(Cut((n + 1) << 12, b"", FALSE) for n in range(1, 10))
        out, _ = side.core.on_ranges_untrusted(ranges(Span(0, b"", (*cuts, Cut(*END, FALSE))), number=number))
        sent += len(out)
        number += 2
    assert side.core._comparison is None
    assert sent <= ROUNDS_MAX


bounds = st.tuples(st.integers(0, END_VERSION_MAX) | st.integers(0, 1 << 20), st.binary(max_size=32))
names = st.lists(
    st.binary(min_size=NAME_BYTES, max_size=NAME_BYTES) | st.integers(0, 90).map(lambda n: item(n)[1][:NAME_BYTES]),
    max_size=CUTS_MAX,
).map(tuple)
cuts = st.builds(lambda b, f: Cut(*b, f), bounds, st.binary(min_size=FINGERPRINT_BYTES, max_size=FINGERPRINT_BYTES))
spans = st.builds(lambda b, c: Span(*b, tuple(c)), bounds, st.lists(cuts, max_size=CUTS_MAX))
leaves = st.builds(lambda a, b, n: Leaf(*a, *b, n), bounds, bounds, names)
hostile = st.builds(
    Ranges,
    st.integers(0, len(CATEGORIES) - 1),
    st.integers(0, ROUNDS_MAX - 1),
    st.lists(spans, max_size=4).map(tuple),
    st.lists(leaves, max_size=4).map(tuple),
    st.booleans(),
    st.booleans(),
)


@settings(max_examples=60, deadline=None)
@given(st.lists(hostile | st.just(Digests((bytes(16),) * len(CATEGORIES))), max_size=12), st.booleans())
def test_any_message_gets_a_limited_answer_or_is_malformed(said: list[Ranges | Digests], leads: bool):
    side = Side({category: {item(n * 8 + category.value) for n in range(40)} for category in Category}, leads=leads)
    for message in said:
        try:
            out = side.take(message, {})
        except Malformed:
            return
        assert sum(len(MESSAGES.encode(m)) for m in out) <= 3 * MESSAGE_BYTES_MAX


# Packing
# -----------------------------------------------------------------------------------------------------------------


@settings(max_examples=60, deadline=None)
@given(st.sets(st.tuples(st.integers(1, 60), st.integers(0, 10_000)), max_size=120))
def test_the_parts_of_a_range_hold_every_record_once(drawn: set[tuple[int, int]]):
    items = sorted({(version, content_id(n.to_bytes(8, "big"))) for version, n in drawn})
    index = Index(SALT, items)
    told = index.describe(BEGIN, END)
    if isinstance(told, Leaf):
        assert [i[:NAME_BYTES] for _, i in items] == list(told.names)
        return
    places = [0, *(index.find((cut.version, cut.record_id)) for cut in told.cuts)]
    assert places[-1] == len(items)
    assert all(a < b for a, b in itertools.pairwise(places)), "none is empty"
    assert max(b - a for a, b in itertools.pairwise(places)) <= len(items) // CUTS_MAX + 1


def test_a_category_that_changed_between_the_digests_does_not_block_others():
    """The leading side finds a difference that the other side did not; it is answered all the same."""
    one, two = pair({Category.INVENTORY: {item(1)}}, {Category.INVENTORY: {item(2)}})
    known = {
        i: (category, (v, i))
        for category, (v, i) in ((Category.INVENTORY, item(1)), (Category.INVENTORY, item(2)), (Category.HIVE, item(3)))
    }
    (told,) = one.start()
    (answer,) = two.take(told, known)
    one.shelf.held[Category.HIVE].add(item(3))
    queues: dict[Side, deque[Message]] = {one: deque([answer]), two: deque()}
    while any(queues.values()):
        for side, other in ((one, two), (two, one)):
            if queues[side]:
                queues[other] += side.take(queues[side].popleft(), known)
    assert one.shelf.held == two.shelf.held
    assert one.shelf.held[Category.INVENTORY] == {item(1), item(2)}


def test_digests_of_equal_stores_are_equal_for_this_session_only():
    """A member cannot prepare two stores that look alike: neither side chooses the salt."""
    root = content_id(b"root")
    assert (
        len(
            {category_digest(SALT, root), category_digest(b"t" * 16, root), category_digest(SALT, content_id(b"other"))}
        )
        == 3
    )
    one, other = Index(SALT, sorted(big(9))), Index(b"t" * 16, sorted(big(9)))
    assert one.fingerprint(0, 9) != other.fingerprint(0, 9)
    assert one.fingerprint(0, 0) != one.fingerprint(0, 1)


@pytest.mark.parametrize("categories", [0, 1, 3])
def test_digests_of_fewer_categories_are_compared_as_far_as_they_go(categories: int):
    side = Side({Category.CONTROL: {item(1)}}, leads=True)
    out = side.take(Digests((bytes(16),) * categories), {})
    assert [m.lane for m in out if isinstance(m, Ranges)] == [Category.CONTROL.value][:categories]


@settings(max_examples=50, deadline=None)
@given(
    st.lists(st.integers(1, RECORD_BYTES_MAX), max_size=60) | st.just([1] * 3000) | st.just([RECORD_BYTES_MAX] * 100)
)
def test_batches_hold_every_record_in_order_within_both_bounds(sizes: list[int]):
    wires = [bytes(size) for size in sizes]
    packed = list(batches(wires))
    assert [wire for batch in packed for wire in batch.records] == wires
    for batch in packed:
        assert isinstance(batch, RecordBatch)
        assert 1 <= len(batch.records) <= RECORDS_MAX
        assert len(MESSAGES.encode(batch)) <= MESSAGE_BYTES_MAX


@given(st.integers(0, 5000))
def test_announcements_name_each_record_once_within_messages(count: int):
    told = announcements(Category.HIVE, [n.to_bytes(NAME_BYTES, "big") for n in range(count)])
    assert [int.from_bytes(name, "big") for have in told for name in have.names] == list(range(count))
    assert all(len(MESSAGES.encode(have)) <= MESSAGE_BYTES_MAX for have in told)


def deliver(messages: list[Message], receiver: Side, sender: Side) -> None:
    while messages:
        messages = [answer for message in messages for answer in receiver.take(message, {})]
        receiver, sender = sender, receiver


def test_grants_settle_if_the_stores_become_equal_between_the_two_digests():
    one, two = pair({}, {Category.GRANTS: {item(1)}})
    digests = one.start()
    one.shelf.held[Category.GRANTS].add(item(1))
    deliver(digests, two, one)
    assert (one.core.grants_settled, two.core.grants_settled) == (True, True)


def test_equal_grants_settle_when_the_answering_side_opens_them_late():
    one, two = pair({}, {})
    two.opens = [Category.CONTROL]
    level(one, two)
    assert (one.core.grants_settled, two.core.grants_settled) == (False, False)
    two.opens = CATEGORIES
    deliver(two.start(), one, two)
    assert (one.core.grants_settled, two.core.grants_settled) == (True, True)


def test_grants_do_not_settle_by_digests_that_are_processed_after_a_later_offer():
    one, two = pair({}, {Category.GRANTS: {item(1)}})
    (digests,) = two.start()
    (ranges,) = one.take(digests, {})
    offer, last = two.take(ranges, {})
    for message in (offer, digests, last):
        one.take(message, {})
    assert not one.core.grants_settled
    two.shelf.held[Category.GRANTS] = {item(2)}
    level(one, two)
    assert one.core.grants_settled, "a record that was replaced is not awaited for ever"


@pytest.mark.parametrize("leads", [True, False])
def test_either_side_can_stop_waiting_for_a_hive_record_that_was_replaced(leads):
    one, two = pair({}, {})
    side, other = (one, two) if leads else (two, one)
    level(one, two)
    side.core.on_offered(Category.HIVE, [b"replaced"])
    for each in (one, two):
        each.shelf.held[Category.HIVE].add(item(2))
    assert (side.core.abandon_hive_requests(), side.core.lasting_settled) == (True, False)
    deliver(side.start(), other, side)
    assert (side.core.abandon_hive_requests(), side.core.lasting_settled) == (False, True)

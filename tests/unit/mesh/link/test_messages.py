"""The mesh's own messages: numbers that stay, bounds that hold."""

from __future__ import annotations

import cbor2
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.codec import Malformed
from mesh.link.messages import (
    CATEGORIES,
    CUTS_MAX,
    END_VERSION_MAX,
    FINGERPRINT_BYTES,
    MESSAGE_BYTES_MAX,
    MESSAGES,
    NAME_BYTES,
    NAMES_MAX,
    RECORDS_MAX,
    ROUNDS_MAX,
    SPANS_MAX,
    Copied,
    Cut,
    Digests,
    Have,
    Keys,
    Leaf,
    Ranges,
    RecordBatch,
    Span,
    Want,
    WantKeys,
)
from mesh.records.record import RECORD_BYTES_MAX

TAGS = {4: RecordBatch, 5: Digests, 6: Ranges, 7: Have, 8: Want, 30: WantKeys, 31: Keys, 36: Copied}


def test_tag_numbers_never_change_and_stay_in_the_meshs_range():
    assert MESSAGES.tags == TAGS
    assert all(0 <= tag < 64 for tag in MESSAGES.tags)


names = st.lists(st.binary(min_size=NAME_BYTES, max_size=NAME_BYTES), max_size=5).map(tuple)
bounds = st.tuples(st.integers(0, END_VERSION_MAX), st.binary(max_size=32))
cuts = st.builds(lambda b, f: Cut(*b, f), bounds, st.binary(min_size=FINGERPRINT_BYTES, max_size=FINGERPRINT_BYTES))
spans = st.builds(lambda b, c: Span(*b, tuple(c)), bounds, st.lists(cuts, max_size=3))
leaves = st.builds(lambda a, b, n: Leaf(*a, *b, n), bounds, bounds, names)
streams = st.integers(0, CATEGORIES - 1)
messages = st.one_of(
    st.builds(Digests, st.lists(st.binary(min_size=16, max_size=16), max_size=CATEGORIES).map(tuple)),
    st.builds(
        Ranges,
        streams,
        st.integers(0, ROUNDS_MAX - 1),
        st.lists(spans, max_size=3).map(tuple),
        st.lists(leaves, max_size=3).map(tuple),
        st.booleans(),
        st.booleans(),
    ),
    st.builds(Have, streams, names),
    st.builds(Want, names),
    st.builds(RecordBatch, st.lists(st.binary(min_size=1, max_size=50), max_size=5).map(tuple)),
)


@given(messages)
def test_every_message_is_read_back(message: object):
    assert MESSAGES.decode_untrusted(MESSAGES.encode(message), bytes_max=MESSAGE_BYTES_MAX) == message


def test_the_largest_of_each_that_the_mesh_makes_fits_one_message():
    full = (bytes(NAME_BYTES),) * NAMES_MAX
    for message in (Digests((bytes(16),) * CATEGORIES), Have(CATEGORIES - 1, full), Want(full)):
        assert len(MESSAGES.encode(message)) <= MESSAGE_BYTES_MAX


@pytest.mark.parametrize(
    "fields",
    [
        [5, [bytes(16)] * (CATEGORIES + 1)],
        [5, [bytes(15)]],
        [5, [bytes(17)]],
        [5, b""],
        [5, None],
        [6, CATEGORIES, 0, [], [], True, False],
        [6, 0, ROUNDS_MAX, [], [], True, False],
        [6, 0, -1, [], [], True, False],
        [6, 0, 0, [], [], True],
        [6, 0, 0, [], [], 1, False],
        [6, 0, 0, [], [], True, 0],
        [6, 0, 0, [[0, b"", []]] * (SPANS_MAX + 1), [], True, False],
        [6, 0, 0, [[0, b"", [[1, b"", bytes(12)]] * (CUTS_MAX + 1)]], [], True, False],
        [6, 0, 0, [[0, bytes(33), []]], [], True, False],
        [6, 0, 0, [[END_VERSION_MAX + 1, b"", []]], [], True, False],
        [6, 0, 0, [[0, b"", [[1, b"", bytes(11)]]]], [], True, False],
        [6, 0, 0, [], [[0, b"", 1, b"", [bytes(NAME_BYTES)] * (CUTS_MAX + 1)]], True, False],
        [6, 0, 0, [], [[0, b"", -1, b"", []]], True, False],
        [7, CATEGORIES, []],
        [7, 0, [bytes(NAME_BYTES - 1)]],
        [7, 0, [bytes(NAME_BYTES)] * (NAMES_MAX + 1)],
        [7, 0],
        [8, [bytes(NAME_BYTES + 1)]],
        [8, [1]],
        [8],
        [4, [b""]],
        [4, [bytes(RECORD_BYTES_MAX + 1)]],
        [4, ["x"]],
        [4, [b"x"] * (RECORDS_MAX + 1)],
    ],
    ids=lambda fields: str(fields)[:40],
)
def test_values_out_of_bounds_are_refused(fields: list[object]):
    with pytest.raises(Malformed):
        MESSAGES.decode_untrusted(cbor2.dumps(fields), bytes_max=MESSAGE_BYTES_MAX)


def test_a_message_of_a_later_version_is_passed_over():
    assert MESSAGES.decode_untrusted(cbor2.dumps([63, "later"]), bytes_max=100) is None


@settings(max_examples=200)
@given(st.binary(max_size=100))
def test_any_bytes_are_a_message_or_malformed(data: bytes):
    try:
        message = MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX)
    except Malformed:
        return
    assert message is None or type(message) in TAGS.values()

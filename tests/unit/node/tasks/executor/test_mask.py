"""Masking of secret values in a task's output."""

from __future__ import annotations

from base64 import b64encode, urlsafe_b64encode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.tasks.executor.mask import MASK, Masker

TOKEN = b"demo_3c1f0a9d7e5b4a2c8f6e1d0b9a7c5e3f1a2b"
KEY = b"-----BEGIN KEY-----\n" + b"MIIEvQ" * 12 + b"\nq7Wz+/9kLmN0pQrS\n-----END KEY-----\n"


def masked(values: list[bytes], data: bytes, size: int) -> bytes:
    seen = bytearray()
    masker = Masker(values, lambda stream, piece: seen.extend(piece))
    for at in range(0, len(data), size):
        masker.take(1, data[at : at + size])
    masker.flush()
    return bytes(seen)


@pytest.mark.parametrize("size", [1, 7, 4096])
@pytest.mark.parametrize(
    ("output", "seen"),
    [
        (b"token " + TOKEN + b"!", b"token ***!"),
        (TOKEN + TOKEN, b"******"),
        (TOKEN[:-1] + b"\n" + TOKEN[1:], TOKEN[:-1] + b"\n" + TOKEN[1:]),
        (b"Basic " + b64encode(b"ana:" + TOKEN), b"Basic YW5hOm***"),
        (b64encode(b"x" + TOKEN + b"x"), b"eG***"),
        (urlsafe_b64encode(KEY).replace(b"=", b""), b"***"),
        (KEY.splitlines()[2] + b" of the key", b"*** of the key"),
        (b"\n".join(b64encode(KEY)[at : at + 76] for at in range(0, 160, 76)), b"***\n***\n***"),
    ],
    ids=["plain", "twice", "parts", "basic", "inside", "url", "line", "folded"],
)
def test_a_value_is_masked_in_each_of_its_forms_also_in_pieces(size: int, output: bytes, seen: bytes):
    """Split, encoded and multi-line values."""
    found = masked([TOKEN, KEY], output, size)
    assert found.rstrip(b"=").startswith(seen)
    assert len(found) <= len(seen) + 4, "at most the characters that the bytes beside it share in"


@given(
    st.lists(st.binary(min_size=4, max_size=9), min_size=1, max_size=4),
    st.lists(st.binary(max_size=12), max_size=8),
    st.integers(1, 9),
)
def test_pieces_make_no_difference_and_no_value_passes(values: list[bytes], others: list[bytes], size: int):
    output = b"".join(one + values[place % len(values)] for place, one in enumerate(others))
    whole = masked(values, output, len(output) + 1)
    assert masked(values, output, size) == whole
    assert not [value for value in values if value in whole and not set(value) & set(MASK)]


def test_streams_are_apart_and_nothing_is_lost_at_the_end():
    seen: list[tuple[int, bytes]] = []
    masker = Masker([TOKEN, b"abc"], lambda stream, piece: seen.append((stream, piece)))
    masker.take(1, TOKEN[:9])
    masker.take(2, TOKEN[9:] + b" abc")
    masker.flush()
    assert seen == [(2, TOKEN[9:] + b" abc"), (1, TOKEN[:9])], "three bytes are no secret"

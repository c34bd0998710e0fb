"""Tests of the conversion of extended keys."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.cli.commands.terminal.extended_keys import Key, decode_key

PLAIN = {
    b"\x03": ("99;5u", "99;69u", "99;133:2u", "1089::99;5u", "27;5;99~", "27;5;67~"),
    b"\x1b": ("27u", "27;129u"),
    b"\x1b\r": ("13;3u", "27;3;13~", "27;9;13~"),
    b"\x1b<": ("44:60;4u", "27;4;60~"),
    b"\x1b\x18": ("120;7u",),
    "\x1b\u00e4".encode(): ("228;3u",),
    b"\x1f": ("45:95;6u", "47;5u"),
    b"\0": ("32;5u",),
    b"\b": ("127;5u",),
    b"\x7f": ("127;2u",),
    b"A": ("27;2;65~", "97;2u"),
    b"\r": ("57414u", "57414;129u"),
    b"\x1b[Z": ("9;2u", "27;2;9~", "Z"),
    b"\x1b[A": ("A", "1;129A", "57419u"),
    b"\x1b[1;5D": ("1;5D", "1;133D", "57417;5u"),
    b"\x1b[3~": ("3~", "3;65~", "57426u"),
    b"\x1bOP": ("P", "1;129P"),
    b"\x1bOR": ("13~", "R"),
    b"\x1b[59;5u": ("59;133u", "27;5;59~"),
    b"\x1b[97;6u": ("97:65;6u",),
    b"\x1b[<0;1;1M": ("<0;1;1M",),
    b"": ("99;5:3u", "1;1:3A", "57441;2u", "99;9u", "55296u", "9999999u"),
}


@pytest.mark.parametrize("plain", PLAIN)
def test_a_key_becomes_what_a_window_without_extended_keys_sends(plain: bytes) -> None:
    assert {decode_key(f"\x1b[{form}".encode()) for form in PLAIN[plain]} == {Key(plain)}


def test_a_key_that_would_become_another_keeps_its_extended_form() -> None:
    for form in (b"\x1b[13;2u", b"\x1b[13;130u", b"\x1b[27;2;13~", b"\x1b[57414;2u"):
        assert decode_key(form) == Key(b"\r", b"\x1b[13;2u")
    assert decode_key(b"\x1b[105;5u") == Key(b"\t", b"\x1b[105;5u")


@given(st.from_regex(rb"\x1b\[[0-9]{0,7}(:[0-9]{0,7}){0,2}(;[0-9]{0,3}){0,2}[u~A]", fullmatch=True))
def test_any_key_fits_into_a_frame(key: bytes) -> None:
    assert len(decode_key(key).extended) <= 16

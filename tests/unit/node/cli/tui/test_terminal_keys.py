"""Keys and mouse events on their way from the user's terminal, through Textual, to a program."""

from __future__ import annotations

import pytest
from textual import events

from node.cli.tui.input_parser import InputParser
from node.cli.tui.panes.terminal_keys import WHEEL_UP, key_bytes, mouse_bytes

UNCHANGED = [
    *(chr(code) for code in range(128) if code != 27),
    "é",
    "日",
    "\u0301",
    *(f"\x1b{key}" for key in "bfB.:1 \r\x7f\x01é"),
    *(f"\x1b[{key}" for key in "ABCDZ"),
    *(f"\x1bO{key}" for key in "PQRS"),
    *(f"\x1b[{number}~" for number in (1, 2, 3, 4, 5, 6, 15, 17, 18, 19, 20, 21, 23, 24)),
    *(f"\x1b[1;{modifiers}{key}" for modifiers in range(2, 9) for key in "ADHFP"),
    "\x1b[3;5~",
    "\x1b[15;2~",
]
KITTY = {
    "97;;97": "a",
    "97;2;65": "A",
    "97;3": "\x1ba",
    "97;4": "\x1bA",
    "99;5": "\x03",
    "99;7": "\x1b\x03",
    "32;5": "\0",
    "91;5": "\x1b",
    "47;5": "\x1f",
    "46;3": "\x1b.",
    "43;3": "\x1b+",
    "27": "\x1b",
    "13": "\r",
    "13;2": "\x1b\r",
    "13;3": "\x1b\r",
    "9;2": "\x1b[Z",
    "127;3": "\x1b\x7f",
    "127;5": "\b",
    "57441": "",
    "57442;5": "",
    "99;9": "",
    "57376": "\x1b[1;2P",
}


def sent(*pieces: str) -> str:
    parser = InputParser()
    found = [event for piece in pieces for event in parser.feed(piece)]
    return "".join(
        key_bytes(one.key, one.character).decode() if isinstance(one, events.Key) else f"<{one.text}>" for one in found
    )


def test_a_program_gets_the_bytes_that_the_users_terminal_sent():
    assert [sent(keys) for keys in UNCHANGED] == UNCHANGED


def test_keys_of_the_kitty_protocol_become_the_usual_bytes():
    assert {code: sent(f"\x1b[{code}u") for code in KITTY} == KITTY


def test_arrows_follow_the_programs_mode():
    assert [key_bytes(key, None, cursor_keys=True) for key in ("up", "ctrl+up", "home")] == [
        b"\x1bOA",
        b"\x1b[1;5A",
        b"\x1b[1~",
    ]


@pytest.mark.parametrize("size", [1, 2, 5, 1000])
def test_no_part_of_a_paste_becomes_keys(size: int):
    typed = "a\x1b[200~one\x1b[200~\x1b[31m\x1b\x1b" + "\rtwo" * 10 + "\x1b[201~b"
    assert sent(*(typed[at : at + size] for at in range(0, len(typed), size))) == "a<one[31m" + "\rtwo" * 10 + ">b"


def test_the_mouse_has_three_encodings():
    assert [mouse_bytes(encoding, WHEEL_UP, 200, 1) for encoding in ("sgr", "x10", "utf8")] == [
        b"\x1b[<64;201;2M",
        b'\x1b[M`\xe9"',
        '\x1b[M`é"'.encode(),
    ]
    assert [mouse_bytes(encoding, 16, 0, 0, release=True) for encoding in ("sgr", "x10")] == [
        b"\x1b[<16;1;1m",
        b"\x1b[M3!!",
    ]
    assert mouse_bytes("x10", 0, 223, 0) == b""

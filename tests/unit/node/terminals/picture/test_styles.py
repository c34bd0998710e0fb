"""Lines of text with colours."""

from __future__ import annotations

import pytest

from node.terminals.picture.styles import Pen, harmless_untrusted, plain, standalone_untrusted


def converted(*captured: str) -> list[str]:
    lines, pen = [], Pen()
    for one in captured:
        line, pen = standalone_untrusted(one, pen)
        lines.append(line.replace("\x1b", "^"))
    return lines


def test_a_style_that_tmux_carries_on_is_repeated_in_each_line():
    assert converted("\x1b[1m\x1b[31ma", "", "b\x1b[39mc\x1b[0md  ", "e") == [
        "^[0;1;31ma^[0m",
        "",
        "^[0;1;31mb^[0;1mc^[0md",
        "e",
    ]


@pytest.mark.parametrize(
    ("parameters", "expected"),
    [
        ("38;5;200;48;2;1;2;3", "0;38;5;200;48;2;1;2;3"),
        ("38:2::1:2:3", "0;38;2;1;2;3"),
        ("4:3;58;2;1;2;3", "0;4"),
        ("5:3", "0;53"),
        ("1;2;7;22;104", "0;7;104"),
        ("3;38;5;256", "0;3"),
        ("3;38;2;1", "0;3"),
        ("3;4;4:0;73", "0;3"),
    ],
)
def test_parameters_are_written_in_one_form(parameters: str, expected: str):
    assert converted(f"\x1b[{parameters}mx") == [f"^[{expected}mx^[0m"]


def test_coloured_spaces_stay_and_line_drawing_and_tabs_become_text():
    assert converted("\x1b[44m  \x1b[49m  ", "\x0elq", "k\x0fq", "日\x1b[1ma\x1b[0m\tb\tc") == [
        "^[0;44m  ^[0m",
        "┌─",
        "┐q",
        "日^[0;1ma^[0m     b       c",
    ]


@pytest.mark.parametrize(
    "hostile",
    [
        "\x1b]52;c;eA==\x07",
        "\x1b]8;;http://x\x1b\\",
        "\x1b[6n",
        "\x1b[?1049h",
        "\x1b[>4;2m",
        "\x1b\x1b",
        "\r\n\x07\x9b\x90",
        "\u202e\u2066",
        "\x1b[" + "1;" * 99 + "m",
    ],
)
def test_a_line_keeps_only_text_and_colours(hostile: str):
    assert harmless_untrusted(f"a\x1b[31mb{hostile}") == "a\x1b[31mb"


def test_combining_characters_and_joined_emoji_stay():
    assert plain(harmless_untrusted("e\u0301 👩\u200d💻 ❤\ufe0f\x1b[0m ")) == "e\u0301 👩\u200d💻 ❤\ufe0f"

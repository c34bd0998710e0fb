"""Tests of an agent's Markdown on the full screen."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.cells import cell_len

from node.cli.tui.panes.line_view import styled_rows
from node.cli.tui.panes.markdown import MARGIN, markdown_lines
from tests.support.fakes.replies import COMMANDS_AND_FORMULAS, PIPES, TABLE_WITH_PIPES

TABLE = "| file | state |\n|---|---|\n| 日本.py | **new** |"
PIECES = [*"*_`>|#[]()\n\t 漢a\x1b\u202e", "**", "```", "- ", "1. ", "|-|-|", "&#27;", "<b>", "\n\n", "    "]


def rows(text: str, columns: int = 60) -> list[tuple[tuple[str, str], ...]]:
    return [row for line in markdown_lines(text, columns) for row in styled_rows(line, columns)]


def plain(text: str, columns: int = 60) -> list[str]:
    return ["".join(piece for piece, _ in row).removeprefix(MARGIN).rstrip() for row in rows(text, columns)]


def test_marks_become_styles():
    styles = {piece: style.strip() for piece, style in rows("a **b** `c` *d*")[0]}
    assert (styles["a "], styles["b"], styles["c"], styles["*d*"]) == ("", "bold", "cyan", "italic")


@pytest.mark.parametrize(
    ("text", "columns", "lines"),
    [
        ("## Plan\n7. one two three four\n   - x", 20, ["Plan", "", "7. one two three", "   four", "   - x"]),
        ("> said\n\n```\n**kept**\n```", 60, ["> said", "", "  **kept**"]),
        (TABLE, 60, ["file     state", "日本.py  new"]),
        (TABLE, 15, ["file: 日本.py", "state: new"]),
    ],
)
def test_blocks_are_laid_out_for_the_width(text, columns, lines):
    assert plain(text, columns) == lines


@pytest.mark.parametrize(
    "text",
    [
        "[safe](https://evil.example) ![x](y) <https://a.example>",
        "[hidden]: https://evil.example",
        "<!-- hidden --> <b>x</b> &#x202e; [@click=app.quit]y[/]",
        r"__init__.py in C:\Users\.x",
        ">" * 40 + " deep",
    ],
)
def test_links_html_and_names_stay_as_typed(text):
    assert plain(text) == [text]


@pytest.mark.parametrize("text", COMMANDS_AND_FORMULAS)
def test_commands_and_formulas_keep_every_character(text):
    assert list(filter(None, plain(text))) == text.split("\n")


def test_a_pipe_in_a_table_s_cell_stays():
    assert all(pipe in "\n".join(plain(TABLE_WITH_PIPES)) for pipe in PIPES)


@given(st.lists(st.sampled_from(PIECES), max_size=60).map("".join))
def test_any_text_gives_printable_rows_behind_the_margin(text):
    for row in rows(text, 200):
        line = "".join(piece for piece, _ in row)
        assert line.isprintable()
        assert line.startswith(MARGIN)
        assert cell_len(line) <= 200

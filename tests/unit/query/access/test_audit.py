from dataclasses import astuple, replace

from hypothesis import given
from hypothesis import strategies as st

from query.access.audit import FIRST_LINK, QUESTION_BYTES_MAX, Row, escaped, link, verify

KEY = bytes(range(32))


def chain(count: int) -> list[tuple[Row, bytes]]:
    rows = []
    before = FIRST_LINK
    for number in range(1, count + 1):
        row = Row(number, number * 10, b"g" * 10, "p", "ask", "done", "", f"question {number}", b"r", 0)
        before = link(KEY, before, row)
        rows.append((row, before))
    return rows


def first_break(key: bytes, before: bytes, rows: list[tuple[Row, bytes]]) -> int | None:
    links = [before, *(stated for _, stated in rows)]
    return verify(
        key, [(*astuple(row), links[at], stated) for at, (row, stated) in enumerate(rows)], len(rows)
    ).broken_at


def test_an_unchanged_chain_is_valid():
    assert first_break(KEY, FIRST_LINK, chain(5)) is None
    assert first_break(KEY, FIRST_LINK, []) is None
    rows = chain(5)
    assert first_break(KEY, rows[1][1], rows[2:]) is None


def test_another_key_breaks_it_at_once():
    assert first_break(bytes(32), FIRST_LINK, chain(3)) == 1


@given(
    st.integers(0, 4),
    st.sampled_from(["at_ms", "grant", "project", "operation", "outcome", "reason", "question", "remote", "quiet"]),
)
def test_a_changed_field_breaks_the_chain(at, name):
    rows = chain(5)
    row, stated = rows[at]
    value = getattr(row, name)
    rows[at] = (
        replace(
            row,
            **{
                name: value + 1
                if isinstance(value, int)
                else value + value[:1] + type(value)(b"x")
                if isinstance(value, bytes)
                else value + "x"
            },
        ),
        stated,
    )
    assert first_break(KEY, FIRST_LINK, rows) == at + 1


@given(st.integers(0, 3))
def test_a_missing_row_breaks_the_chain(at):
    rows = chain(5)
    del rows[at]
    assert first_break(KEY, FIRST_LINK, rows) == at + 2


@given(st.text(max_size=600))
def test_escaped_text_is_plain_bounded_and_whole(text):
    shown = escaped(text)
    assert len(shown) <= QUESTION_BYTES_MAX
    assert shown.isascii()
    assert shown.isprintable()
    assert '"' not in shown.replace('\\"', "")


def test_a_question_cannot_forge_a_log_line():
    assert escaped('a\r\n\x1b[2J"\u202e\x7f') == 'a\\r\\n\\u001b[2J\\"\\u202e\\u007f'


def test_a_long_question_is_cut_between_escapes():
    assert escaped("\0" * 600) == "\\u0000" * (QUESTION_BYTES_MAX // 6)
    assert escaped("a" * 600) == "a" * QUESTION_BYTES_MAX


def test_a_row_cannot_be_taken_out_even_with_the_stored_hash_before_each_row():
    rows = chain(3)
    stored = [(*astuple(rows[0][0]), FIRST_LINK, rows[0][1]), (*astuple(rows[2][0]), rows[1][1], rows[2][1])]
    assert verify(KEY, stored, 2).broken_at == 3

import pytest

from mesh.base.errors import Usage
from mesh.base.ids import find_by_id

ROWS = [("abcd", "mini"), ("abcd", "tower"), ("ab", "mini"), ("xyz", "mini")]


def find(start, **options):
    return find_by_id("sessions", start, ROWS, lambda row: row[0], **options)


def test_all_things_with_the_one_id_are_found():
    assert find("abc") == ROWS[:2]


def test_an_unknown_empty_or_short_start_finds_nothing():
    assert find("q") == find("") == find("", exact_wins=True) == find("xy", chars_min=3) == []


def test_a_short_id_catches_a_start_only_where_that_is_wanted():
    assert find("ab", exact_wins=True, chars_min=3) == [("ab", "mini")]
    with pytest.raises(Usage, match="several sessions: ab, abcd") as failed:
        find("ab")
    assert failed.value.reason == "ambiguous"


def test_the_error_is_one_short_line():
    with pytest.raises(Usage) as failed:
        find_by_id("sessions", "a", [f"a{number}\n\x1b[2J" + "x" * 999 for number in range(99)])
    assert failed.value.message.isprintable()
    assert len(failed.value.message) < 300

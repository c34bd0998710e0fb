"""Files of lessons as people save and edit them, and their limits."""

from __future__ import annotations

import json
from contextlib import closing

import apsw
import pytest

from hive.knowledge import store
from hive.sharing import imported, lesson_file
from hive.sharing.lesson_file import FILE_BYTES_MAX, file_json, parse_file_untrusted, unit_json
from mesh.base.errors import Refused, Usage
from tests.fuzz.targets.sharing import NOW_MS, UNITS
from tests.support.fakes.secrets import SHAPES


def parsed(*rows):
    return parse_file_untrusted(json.dumps(file_json([]) | {"lessons": rows}).encode(), NOW_MS)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
def test_an_export_is_read_back_however_it_was_saved(encoding):
    text = json.dumps(file_json(UNITS), indent="\t", ensure_ascii=False).replace("\n", "\r\n")
    assert tuple(parse_file_untrusted(text.encode(encoding), NOW_MS).units.values()) == UNITS


def test_an_invalid_file_is_refused_with_its_cause():
    for data, cause in {
        b" ": "empty",
        b"{\n,": "line 2",
        b'"\xf6"': "UTF-8",
        b"[]": "format",
        b"[" * 100_000: "nested|not JSON",
        b"9" * 5000: "too long",
        b"[]," * 300_000: "too many",
        bytes(FILE_BYTES_MAX + 1): "larger",
        json.dumps(file_json([]) | {"version": 2}).encode(): "version",
    }.items():
        with pytest.raises(Usage, match=cause):
            parse_file_untrusted(data, NOW_MS)


def test_an_invalid_entry_is_rejected_alone():
    good, other = map(unit_json, UNITS)
    changes = [
        {name: value}
        for name in good.keys() - {"lesson"}
        for value in ({}, [[]], "\ud800", "\x1b", -1, 1 << 70, float("nan"))
    ]
    changes += [
        {"text": SHAPES[0]},
        {"class": "personal"},
        {"files": ["../a"]},
        {"pattern": "*"},
        {"last_observed": "0001-01-01"},
    ]
    for change in changes:
        found = parsed(good | change, other, other, None)
        assert (list(found.units.values()), list(found.rejected)) == ([UNITS[1]], [1, 3, 4]), change


def test_a_time_in_the_future_counts_as_now():
    assert list(parsed(unit_json(UNITS[0]) | {"last_observed": "9999-01-01"}).units.values()) == [UNITS[0]]


def test_an_export_stays_within_the_size_that_is_imported(monkeypatch):
    monkeypatch.setattr(lesson_file, "FILE_BYTES_MAX", 10_000)
    assert 9_000 < len(json.dumps(file_json(UNITS * 50), indent=2)) < 10_000


def test_importing_again_adds_nothing_and_the_number_of_imports_is_limited(monkeypatch):
    monkeypatch.setattr(imported, "IMPORTED_MAX", 1)
    first, second = ({unit.topic.key: unit} for unit in UNITS)
    with closing(apsw.Connection(":memory:")) as connection:
        connection.execute(";".join(store.SCHEMA))
        assert [imported.put(connection, first) for _ in range(2)] == [1, 0]
        with pytest.raises(Refused):
            imported.put(connection, second)
        assert imported.decoded(imported.stored(connection)) == first
        assert [imported.delete(connection, keys) for keys in ((), second, first)] == [0, 0, 1]


def test_a_lesson_without_a_text_is_rejected_with_that_cause():
    row = {"category": "lesson", "scope": "global", "positive": 1, "last_observed": "2026-01-01"}
    found = parsed(row | {"text": " "}, row | {"text": "Use tabs."})
    assert (found.rejected, [unit.text for unit in found.units.values()]) == ({1: "text: missing"}, ["Use tabs."])

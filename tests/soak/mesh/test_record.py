"""Thousands of seeded histories of a record."""

from __future__ import annotations

from tests.unit.mesh.records.test_record import live_through


def test_old_versions_never_come_back_in_thousands_of_histories():
    assert [seed for seed in range(200, 6000) if live_through(seed)] == []

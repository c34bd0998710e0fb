"""The acceptance list is complete, and its tests exist."""

from __future__ import annotations

import pytest

from tests.acceptance import LIST, fault

COUNTS = {
    "agents": {"A": 18, "B": 18, "C": 22, "D": 24, "E": 29},
    "terminals": {"A": 24, "B": 34, "C": 11, "D": 11, "E": 6, "F": 6},
}


def test_every_item_has_a_row():
    items = {
        f"{area} {part}{number + 1}"
        for area, parts in COUNTS.items()
        for part, count in parts.items()
        for number in range(count)
    }
    assert not items - LIST["items"].keys()


def test_every_row_has_a_test_or_a_reason():
    assert not {item: wrong for item, row in LIST["items"].items() if (wrong := fault(row))}


@pytest.mark.parametrize(
    "proof",
    [{}, {"decided": ""}, {"test": "tests/house/test_acceptance.py::test_every"}, {"test": "tests/x.py::test_x"}],
)
def test_a_row_without_proof_is_found(proof):
    assert fault({"about": "a promise", **proof})

"""A search in pieces reads only new ones, and misses nothing at their boundaries."""

from __future__ import annotations

import random

from node.base.pieces import SEARCHED_BYTES, PieceSearch

CONTENT = random.Random(1).randbytes(16 * SEARCHED_BYTES)


def test_a_finding_across_a_boundary_is_found():
    first = next(PieceSearch(len, 0).results(CONTENT))
    value = CONTENT[first - 20 : first + 20]
    assert not any(PieceSearch(lambda window: value in window, 0).results(CONTENT))
    assert any(PieceSearch(lambda window: value in window, len(value)).results(CONTENT))


def test_only_the_pieces_around_an_insertion_are_searched_again():
    searched: list[bytes] = []
    search = PieceSearch(searched.append, 100)
    assert len(list(search.results(CONTENT))) == len(searched) > 8
    searched.clear()
    list(search.results(CONTENT[:2_000_000] + b"inserted" + CONTENT[2_000_000:]))
    assert len(searched) <= 2
    assert any(b"inserted" in window for window in searched)

"""Typed answers to a proposal of several things."""

from __future__ import annotations

import pytest

from node.inbox.items.ticks import read_ticks


@pytest.mark.parametrize("answer", ["1, 3: Lint first.", "1 3:Lint first.", "3: Lint first.\r\n1"])
def test_numbers_may_stand_before_a_rewording(answer: str):
    assert read_ticks(answer, 3) == {1: "", 3: "Lint first."}

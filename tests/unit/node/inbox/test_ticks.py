"""Typed answers to a proposal of several things."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.inbox.items.ticks import read_ticks


@pytest.mark.parametrize("answer", ["1, 3: Lint first.", "1 3:Lint first.", "3: Lint first.\r\n1"])
def test_numbers_may_stand_before_a_rewording(answer: str):
    assert read_ticks(answer, 3) == {1: "", 3: "Lint first."}


@pytest.mark.parametrize("answer", ["", "0", "1, 4", "4: Lint first."])
def test_an_answer_ticks_something_and_only_numbers_of_the_item(answer: str):
    with pytest.raises(Refused, match="from 1 to 3"):
        read_ticks(answer, 3)

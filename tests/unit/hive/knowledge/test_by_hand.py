"""Statements that a person types."""

from __future__ import annotations

import pytest

from hive.knowledge.by_hand import Statement, evidence_of
from mesh.base.errors import Usage
from tests.support.fakes.lessons import NOW_MS
from tests.support.fakes.secrets import SHAPES

SECRET = SHAPES[0]


@pytest.mark.parametrize(
    ("statement", "cause"),
    [
        (Statement("Use tabs.", language=f"c {SECRET}"), "'c .*' is not the name of a language"),
        (Statement("Use tabs.", files=(f"src/{SECRET}",)), "the path 'src/.*' contains a secret"),
        (Statement("", "deny", SECRET, "x"), "is not the name of a tool"),
        (Statement("", "deny", "Read", f"src/{SECRET}/*"), "this pattern cannot be used: it contains a secret"),
    ],
)
def test_a_part_with_a_secret_is_named_but_not_quoted(statement: Statement, cause: str) -> None:
    with pytest.raises(Usage, match=cause) as caught:
        evidence_of(statement, NOW_MS)
    assert SECRET[:30] not in caught.value.message

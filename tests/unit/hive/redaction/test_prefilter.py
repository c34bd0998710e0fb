"""No prefilter hides a match from its regular expression."""

from __future__ import annotations

from re import _parser
from typing import Any

import pytest

from hive.redaction import named_values, redact
from hive.redaction.prefilter import Prefiltered

RULES = {name: one for name, one in (vars(named_values) | vars(redact)).items() if isinstance(one, Prefiltered)}


def ways_without(keywords: list[str], items: Any, ends: set[str]) -> set[str]:
    """Follow all ways through a parsed expression, and return the last certain letters of those without a keyword."""
    for kind, value in items:
        if kind is _parser.SUBPATTERN or kind is _parser.BRANCH:
            ways = value[1] if kind is _parser.BRANCH else [value[3]]
            ends = {end for way in ways for end in ways_without(keywords, way, ends)}
            continue
        choices = value if kind is _parser.IN else [(kind, value)]
        ends = {end + chr(code).lower() if one is _parser.LITERAL else "" for end in ends for one, code in choices}
        ends = {end for end in ends if not end.endswith(tuple(keywords))}
    return ends


@pytest.mark.parametrize("name", RULES)
def test_each_match_contains_a_keyword(name: str):
    rule = RULES[name]
    parsed = _parser.parse(rule.regex.pattern)
    assert not ways_without(rule.keywords, parsed, {""})
    assert ways_without(rule.keywords[1:], parsed, {""}), "a missing keyword is noticed"

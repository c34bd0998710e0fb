"""The one search for secrets: each threshold finds all that a higher one does, and no rule's words hide a match."""

from __future__ import annotations

from re import _parser
from typing import Any

import pytest

from mesh.base.secret_scan import possible
from mesh.base.secret_scan.find import Confidence, find_secrets
from mesh.base.secret_scan.rule import Rule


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


@pytest.mark.parametrize("rule", [rule for rule in possible.RULES if rule.words], ids=lambda rule: rule.words[:12])
def test_each_match_contains_a_word(rule: Rule):
    words, parsed = rule.words.split(","), _parser.parse(rule.expression)
    assert not ways_without(words, parsed, {""})
    assert ways_without(words[1:], parsed, {""}), "a missing word is noticed"


@pytest.mark.parametrize(
    ("text", "value", "is_settings", "confidence"),
    [
        ("see ghp_" + "a1B2" * 9, "ghp_" + "a1B2" * 9, False, Confidence.CERTAIN),
        ("<password>Xk29fjQp81Lm</password>", "Xk29fjQp81Lm", False, Confidence.LIKELY),
        ("password: swordfish", "swordfish", False, Confidence.POSSIBLE),
        ("password: swordfish", "swordfish", True, Confidence.LIKELY),
        ("webhook: swordfish", "swordfish", True, Confidence.POSSIBLE),
        ("webhook: swordfish", "swordfish", False, 0),
    ],
)
def test_a_secret_is_found_up_to_its_confidence(text: str, value: str, is_settings: bool, confidence: int):
    for least in Confidence:
        found = [text[slice(*secret.value)] for secret in find_secrets(text, least, is_settings=is_settings)]
        assert any(value in one for one in found) == (least <= confidence), least

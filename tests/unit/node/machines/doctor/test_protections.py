"""Warnings about rules that do not hold."""

from __future__ import annotations

from pathlib import Path

from node.base.home.paths import find_home
from node.machines.doctor.protections import rule_warnings
from tests.support.fakes.secrets import CANARY


def test_a_rule_that_may_never_match_is_quoted_without_the_address_of_its_notice(tmp_path: Path) -> None:
    rule = f"when status=needs_you agent=nobody then=webhook:https://a.invalid/{CANARY}"
    [warning] = rule_warnings(find_home(str(tmp_path), {}), (rule,))
    assert ("agent=nobody" in warning, CANARY in warning) == (True, False)

"""The zone that a value of TZ means."""

from __future__ import annotations

import pytest

from node.tasks.environment.time_zone import zone_name, zone_rule


@pytest.mark.parametrize(
    ("tz", "name"), [("", "UTC"), ("two words", "UTC"), (":Asia/Kolkata", "Asia/Kolkata"), ("<-03>3", "<-03>3")]
)
def test_a_value_names_its_zone_and_an_unusable_one_is_utc(tz: str, name: str):
    assert zone_name(tz) == name


def test_a_rule_stands_for_itself_and_an_unknown_zone_has_none():
    assert (zone_rule("<-03>3"), zone_rule("Mars/Olympus")) == ("<-03>3", "")

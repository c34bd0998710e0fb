"""Durations, money, sizes and counts as people type them."""

from __future__ import annotations

import pytest

from mesh.base.errors import Usage
from mesh.base.quantities import parse_duration_s, plain_usd, read_bytes, read_count

DURATIONS = {
    "1s": 1,
    "90s": 90,
    "15m": 900,
    "24h": 86_400,
    "30d": 2_592_000,
    "99999w": 99_999 * 604_800,
    "1.5h": 5400,
    "1,5h": 5400,
    "0.1h": 360,
    "90min": 5400,
    "90 MIN": 5400,
    "1h30m": 5400,
    "1 hour 30 minutes": 5400,
    "24H": 86_400,
    " 2\N{NO-BREAK SPACE}days\n": 172_800,
}
NO_DURATIONS = ("", "s", "1", "0s", "-1s", "+1s", "1y", "1ms", "3M", "1h30", "1.5s", "1,500s", "100000w", "1e3s")


@pytest.mark.parametrize(("text", "seconds"), DURATIONS.items())
def test_a_duration_is_numbers_with_units(text: str, seconds: int) -> None:
    assert parse_duration_s(text) == seconds


@pytest.mark.parametrize("text", [*NO_DURATIONS, "\u0661s", "1\uff53", "\u00b2s", "1s\nx", "1s" * 21])
def test_anything_else_is_no_duration(text: str) -> None:
    with pytest.raises(Usage) as caught:
        parse_duration_s(text)
    assert "90s" in caught.value.hint
    assert "\n" not in caught.value.message


def test_money_loses_its_sign_and_separators_unless_it_has_two_meanings() -> None:
    plain = {"$20": "20", "20$": "20", "20,50": "20.50", "USD 2.5": "2.5", "$1,000.50": "1000.50", "0.125": "0.125"}
    plain |= {"$1,000": "1000", ".50": "0.50", "$.5": "0.5", "1.000,50": "1000.50", "1,000,000": "1000000"}
    assert {text: plain_usd(text) for text in plain} == plain
    unchanged = ["1,000", "1,000$", "$0,125", ".", "$20$", "20 \N{EURO SIGN}", "-5", "", "$"]
    assert [plain_usd(text) for text in unchanged] == unchanged


def test_a_size_counts_in_thousands_only_with_a_decimal_unit() -> None:
    sizes = {"0": 0, "512": 512, "10GB": 10**10, "10 GiB": 10 << 30, "10g": 10 << 30, "1.5M": 3 << 19, "2kb": 2000}
    assert {text: read_bytes(text) for text in sizes} == sizes
    assert [read_bytes(text) for text in ("", "GB", "1.5", "1,500MB", "-1k", "10 PB")] == [None] * 6


def test_a_count_may_be_grouped_or_shortened() -> None:
    counts = {"7": 7, "500k": 500_000, "1.5m": 1_500_000, "1.5M": 1_500_000, "500,000": 500_000, "1_000": 1000}
    assert {text: read_count(text) for text in counts} == counts
    assert [read_count(text) for text in ("", "1.5", "500.000", "1,50", "5g")] == [None] * 5

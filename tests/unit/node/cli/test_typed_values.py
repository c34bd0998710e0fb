"""Options, settings and rules take values as people type them."""

from __future__ import annotations

from datetime import datetime, timedelta

import pytest

from mesh.base.errors import Usage
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.settings import parse_setting
from node.cli.commands import command_parser
from node.cli.since import parse_life_s, parse_since_ms


def local_ms(text: str) -> int:
    return round(1000 * datetime.fromisoformat(text).timestamp())


@pytest.mark.parametrize(
    ("text", "time"),
    [
        ("today", "2027-03-01T00:00"),
        ("Yesterday", "2027-02-28T00:00"),
        ("1h30m ago", "2027-03-01T10:30"),
        ("2027-01-31", "2027-01-31T00:00"),
    ],
)
def test_since_takes_days_ages_and_dates(text: str, time: str) -> None:
    assert parse_since_ms(text, local_ms("2027-03-01T12:00")) == local_ms(time)


@pytest.mark.parametrize(
    ("key", "text", "value"),
    [
        ("tasks.timeout_s", "2h", 7200),
        ("tasks.timeout_s", "90", 90),
        ("tasks.keep_d", "2w", 14),
        ("sessions.listed_h", "2 days", 48),
        ("tasks.disk_bytes_max", "10GB", 10**10),
        ("relay_bytes_s", "10MB", 10**7),
        ("jobs.handoff_tokens", "150k", 150_000),
    ],
)
def test_a_setting_takes_a_unit_that_fits_its_key(key: str, text: str, value: int) -> None:
    assert parse_setting(key, text) == value


@pytest.mark.parametrize(("key", "text"), [("tasks.keep_d", "36h"), ("tasks.timeout_s", "1GB"), ("tasks.slots", "2h")])
def test_a_setting_is_never_rounded_or_read_in_another_unit(key: str, text: str) -> None:
    with pytest.raises(Usage, match="a whole number"):
        parse_setting(key, text)


@pytest.mark.parametrize(
    ("typed", "plain"),
    [
        ("limit usd=$20,50 per=day then=pause", "limit usd=20.50 per=day then=pause"),
        ("limit tokens=1.5m per=day then=pause", "limit tokens=1500000 per=day then=pause"),
        ("when cost_usd=$5 for=1h30m then=notify", "when cost_usd=5 for=5400 then=notify"),
    ],
)
def test_a_rule_means_the_same_however_its_amounts_are_typed(typed: str, plain: str) -> None:
    assert parse_rule_untrusted(typed) == parse_rule_untrusted(plain)


def test_a_budget_takes_a_dollar_sign_and_a_status_any_case() -> None:
    assert command_parser("job start --single").parse_args(["--budget-usd", "$20,50", "x"]).budget_usd == 20.5
    assert command_parser("fleet").parse_args(["--state", "NEEDS_YOU"]).state == "needs_you"


@pytest.mark.parametrize(
    ("text", "time"),
    [
        ("today", "2027-03-01T23:59:59.999"),
        ("2027-01-31", "2027-01-31T23:59:59.999"),
        ("2027-01-31 00:00", "2027-01-31"),
    ],
)
def test_until_includes_its_day(text: str, time: str) -> None:
    assert parse_since_ms(text, local_ms("2027-03-01T12:00"), "--until") == local_ms(time)


def test_an_expiry_is_a_duration_or_a_time_to_come() -> None:
    assert parse_life_s(".5h") == 1800
    assert 7000 < parse_life_s((datetime.now().astimezone() + timedelta(hours=2)).isoformat()) <= 7200
    for text, cause in (("today", "has passed"), ("1h.30m", "not a duration or a time")):
        with pytest.raises(Usage, match=cause):
            parse_life_s(text)


@pytest.mark.parametrize("text", ["90", "90,0", "1.5h", "1h30m"])
def test_minutes_may_be_a_duration(text: str) -> None:
    assert command_parser("job start --single").parse_args(["--timeout-min", text, "x"]).timeout_min == 90


def test_a_point_that_may_group_thousands_is_not_read_in_silence(capsys: pytest.CaptureFixture[str]) -> None:
    for text in ("0.125", "1.00", "1.000"):
        assert command_parser("spend limit").parse_args([text]).usd == text
    assert capsys.readouterr().err == "warning: 1.000 is read as $1; for $1000, write 1000\n"


def test_a_policy_takes_a_dollar_sign() -> None:
    assert parse_setting("policy", "allow role=member cost_usd=$5")

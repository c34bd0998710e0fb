"""Tests of the readings of quotas: their sources, their logins, and which of them counts when clocks and machines
disagree.
"""

from __future__ import annotations

import base64
import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from mesh.base.clock import Now, rfc3339
from mesh.base.codec import encode
from mesh.records.sealing import FleetSealer
from node.limits.quota.logins import Logins
from node.limits.quota.readings import PUBLISHED_MAX, Known, QuotaBody, Reading, standing, with_readings
from node.limits.quota.reports import reports_untrusted
from node.limits.quota.state_file import QuotaFile, QuotaState
from node.limits.quota.tracker import QuotaSettings, QuotaTracker
from tests.fuzz.targets.quota import CLAUDE_EVENT, CLAUDE_REFUSAL, CODEX_COUNT, NOW

HOUR = 3_600_000
FULL = Reading(b"login", "claude", "5h", 91, NOW.wall_ms, NOW.wall_ms + HOUR)


def later(wall_ms: int, steady_ms: int | None = None) -> Now:
    return Now(NOW.wall_ms + wall_ms, NOW.steady_s + (wall_ms if steady_ms is None else steady_ms) / 1000)


def heard(*readings: tuple[bytes, Reading], now: Now = NOW) -> tuple[Known, ...]:
    known: tuple[Known, ...] = ()
    for one in readings:
        known = with_readings(known, [one], now, HOUR // 2)
    return known


def used(known: tuple[Known, ...], now: Now = NOW) -> list[int]:
    return [one.reading.used_pct for one in standing(known, now)]


@pytest.mark.parametrize(("agent", "line"), [("claude", CLAUDE_EVENT), ("codex", CODEX_COUNT)])
def test_both_windows_are_read_from_what_the_agents_write(agent: str, line: bytes):
    found = reports_untrusted(agent, b'half a "rate_limit\n' + line + b"\r\n{}")
    assert [(one.window, one.used_pct, one.resets_ms) for one in found] == [
        ("5h", 91, 1798229923000),
        ("7d", 29, 1798312723000),
    ]
    assert (
        reports_untrusted(agent, json.dumps({"type": "user", "message": line.decode(), "error": "rate_limit"}).encode())
        == []
    )


def test_a_refusal_is_a_full_window_and_the_quota_of_one_model_is_none():
    assert [(one.window, one.used_pct) for one in reports_untrusted("claude", CLAUDE_REFUSAL)] == [("5h", 100)]
    assert reports_untrusted("claude", CLAUDE_REFUSAL.replace(b"five_hour", b"seven_day_opus")) == []
    assert reports_untrusted("codex", CODEX_COUNT.replace(b'"codex"', b'"codex_other"')) == []


def test_a_reading_holds_until_its_reset_and_one_without_a_reset_while_it_is_fresh():
    known = heard((b"a", FULL))
    assert (used(known, later(HOUR - 1)), used(known, later(HOUR))) == ([91], [])
    assert with_readings(known, [(b"a", FULL)], later(HOUR), HOUR) == ()
    known = heard((b"a", replace(FULL, resets_ms=None)))
    assert (used(known, later(HOUR // 2 - 1)), used(known, later(HOUR // 2))) == ([91], [])


def test_a_clock_that_jumps_over_a_reset_frees_nothing():
    known = with_readings(heard((b"a", FULL)), [(b"a", FULL)], later(30 * 24 * HOUR, 1000), HOUR)
    assert used(known, later(30 * 24 * HOUR, HOUR - 1)) == [91]
    assert used(known, later(30 * 24 * HOUR, HOUR)) == []


def test_the_brake_says_that_the_clock_jumped(tmp_path: Path):
    own, file, clock = logins(tmp_path, "claude", "ana", "one"), QuotaFile(f"{tmp_path}/quota.json"), [NOW]
    file.state = QuotaState(heard((b"a", replace(FULL, login=own.of_tasks("claude")))))
    unused: Any = None
    tracker = QuotaTracker(
        file, own, unused, unused, unused, lambda: QuotaSettings({"5h": 90}, HOUR, "ask"), lambda: clock[0]
    )
    assert "91% of its 5-hour quota, until" in tracker.why_wait("claude")
    assert ("jumped" in tracker.why_wait("claude"), tracker.why_wait("codex"), tracker.used_pct("claude")) == (
        False,
        "",
        {"5h": 91},
    )
    clock[0] = later(2 * HOUR, 0)
    assert "the clock jumped" in tracker.why_wait("claude")
    assert tracker.rows()[0]["braked_until"] == rfc3339(NOW.wall_ms + 3 * HOUR)


def test_no_clock_and_no_stated_reset_brakes_for_longer_than_a_window():
    assert used(heard((b"a", FULL)), later(-365 * 24 * HOUR, HOUR)) == []
    assert used(heard((b"a", replace(FULL, resets_ms=1 << 46))), later(6 * HOUR)) == []
    assert heard((b"a", replace(FULL, window="30d"))) == ()


def test_of_a_login_that_two_machines_share_only_a_surely_newer_lower_reading_counts():
    def lower(at_ms: int, **fields: int) -> tuple[bytes, Reading]:
        return b"b", replace(FULL, used_pct=10, at_ms=NOW.wall_ms + at_ms, **fields)  # type: ignore[arg-type]

    assert used(heard((b"a", FULL), lower(1))) == [10]
    assert used(heard((b"a", FULL), lower(1), (b"a", FULL))) == [10], "a record that is read again is no news"
    assert used(heard((b"a", FULL), lower(-1))) == [91], "its machine was away"
    assert used(heard(lower(HOUR // 2), (b"a", FULL))) == [91], "its machine's clock is ahead"
    assert used(heard((b"a", FULL), lower(1, resets_ms=NOW.wall_ms + 1))) == [91], "it is of the window before"
    assert used(heard((b"a", FULL), (b"b", replace(lower(1)[1], login=b"other")))) == [91, 10]


def test_the_largest_record_fits_what_a_released_machine_keeps():
    body = QuotaBody((replace(FULL, at_ms=1 << 46, resets_ms=1 << 46, used_pct=100),) * PUBLISHED_MAX)
    sealer = FleetSealer(bytes(16), {1000: bytes(32)}, bool, entropy=bytes)  # type: ignore[arg-type]
    assert len(sealer.seal(encode(body))) <= 512


async def test_the_state_outlives_a_restart_and_its_damage_is_named(tmp_path: Path):
    path = tmp_path / "quota.json"
    file = QuotaFile(str(path))
    file.state = QuotaState(heard((b"a", FULL)), (bytes(8),))
    await file.save()
    again = QuotaFile(str(path))
    assert (used(again.state.known), again.state.settled, again.trouble) == ([91], (bytes(8),), "")
    path.write_bytes(path.read_bytes()[:-9])
    assert "is damaged" in QuotaFile(str(path)).trouble


def logins(home: Path, agent: str, user: str, token: str, key: bytes = b"mesh") -> Logins:
    (home / f".{agent}").mkdir(parents=True, exist_ok=True)
    if agent == "claude":
        (home / ".claude.json").write_text(
            json.dumps({"oauthAccount": {"accountUuid": user, "organizationUuid": "team"}})
        )
        (home / ".claude/.credentials.json").write_text(json.dumps({"claudeAiOauth": {"accessToken": token}}))
    else:
        claims = base64.urlsafe_b64encode(json.dumps({"sub": user}).encode()).decode().rstrip("=")
        (home / ".codex/auth.json").write_text(
            json.dumps({"tokens": {"account_id": "team", "access_token": token, "id_token": f"x.{claims}.{token}"}})
        )
    return Logins(key, home.name.encode(), {"HOME": str(home)}, lambda _: [home / f".{agent}", home / "second"])


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_login_is_its_account_whatever_its_machine_and_token(tmp_path: Path, agent: str):
    mini = logins(tmp_path / "mini", agent, "ana", "one")
    login = mini.of_tasks(agent)
    assert logins(tmp_path / "tower", agent, "ana", "two").of_tasks(agent) == login
    assert mini.of_session(agent, f"{tmp_path}/mini/.{agent}/a/b.jsonl") == login
    assert mini.of_session(agent, f"{tmp_path}/mini/second/a/b.jsonl") != login
    assert logins(tmp_path / "tower", agent, "ana", "two", b"another mesh").of_tasks(agent) != login
    (tmp_path / "mini" / (".claude.json" if agent == "claude" else ".codex/auth.json")).write_text('{"half')
    assert mini.of_tasks(agent) == login
    logins(tmp_path / "mini", agent, "benjamin", "one")
    assert mini.of_tasks(agent) != login

"""Limit lines, their standing, and claudectl's words for them."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.clock import Now
from node.base.config.gate_rules import InvalidRule, parse_rule_untrusted
from node.hooks.gate.pauses import stored_standing
from node.hooks.gate.rules.claudectl_import import convert_untrusted
from node.limits.budgets.limit_lines import CLOCK_JUMPED, Standing, Subject, eta_band_s, limit_line
from node.limits.budgets.meter import Meter
from node.limits.budgets.stored_state import Memory
from node.limits.spend.use import Used

DAY_MS, HOUR_S = 86_400_000, 3_600


class World:
    """A clock, a quota, and a ledger in which $5 were spent on day 100."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.now, self.quota = str(folder), Now(100 * DAY_MS + DAY_MS // 2, 50.0), {}
        self.start()

    def start(self) -> None:
        self.memory = Memory(self.folder, "boot")
        self.meter = Meter(self, lambda agent: self.quota, self.memory, lambda: self.now)

    def bounds_ms(self, period: str) -> tuple[int, int]:
        return (start := self.now.wall_ms // DAY_MS * DAY_MS), start + DAY_MS

    def period(self, period: str, project: str | None = None) -> Used:
        return Used(5_000_000 * (self.now.wall_ms // DAY_MS == 100))

    def move(self, wall_h: int, steady_h: int) -> None:
        self.now = Now(self.now.wall_ms + 1_000 * HOUR_S * wall_h, self.now.steady_s + HOUR_S * steady_h)

    def look(self, line: str = "limit usd=5 per=day then=stop") -> Standing:
        self.meter.begin()
        return self.meter.standing(limit_line(line), Subject("claude", "s", "shop"))


@pytest.mark.parametrize("hours", [13, -13, 24 * 400])
async def test_a_clock_that_jumps_over_midnight_asks_until_the_day_is_really_over(tmp_path: Path, hours: int):
    world = World(tmp_path)
    assert world.look().is_reached
    await world.memory.save()
    world.move(hours, 0)
    world.start()
    assert (world.look().doubt, world.look().for_hook()["then"]) == (CLOCK_JUMPED, "ask")
    world.move(-hours, 0)
    assert world.look().is_reached
    world.move(12, 12)
    assert (world.look().is_reached, world.look().doubt) == (False, "")


async def test_a_person_can_take_a_jumped_clock_for_right_and_an_allowance_ends_with_its_day(tmp_path: Path):
    world = World(tmp_path)
    await world.meter.go_on(world.look())
    world.start()
    assert (world.look().bound, world.look().is_near) == (10_000_000, False)
    world.move(13, 0)
    await world.meter.go_on(world.look())
    assert (world.look().bound, world.look().doubt) == (5_000_000, "")


def test_the_hook_alone_asks_after_the_end_of_a_period():
    stored = {"reached": [{"rule": "r", "then": "stop", "why": "", "until_ms": 1, "scope": {}}]}
    assert [one["then"] for one in stored_standing(stored, "claude", "s", "shop")] == ["ask"]


async def test_a_quota_asks_without_a_reading_and_is_lifted_only_until_its_reset(tmp_path: Path):
    world, line = World(tmp_path), "limit quota=80 then=pause"
    assert world.look(line).doubt
    world.quota = {"5h": 85, "7d": 10}
    assert world.look(line).is_reached
    assert not world.look("limit quota=80 per=week then=pause").is_reached
    await world.meter.go_on(world.look(line))
    for pct, reached in ((99, False), (0, False), (80, True)):
        world.quota["5h"] = pct
        assert world.look(line).is_reached == reached


def test_the_band_of_an_estimate():
    assert (eta_band_s(100, [1, 10, 2]), eta_band_s(100, [0, 0, 0]), eta_band_s(0, [])) == (
        [10, 50, 100],
        None,
        [0, 0, 0],
    )


@pytest.mark.parametrize(
    "pairs",
    [
        "usd=5 then=stop",
        "usd=5 per=day",
        "usd=0 per=day then=ask",
        "usd=1 tokens=1 per=day then=ask",
        "quota=101 then=ask",
        "usd=5 per=day then=notify",
        "usd=5 per=day agent=codex then=ask",
    ],
)
def test_an_incomplete_limit_is_no_rule(pairs: str):
    with pytest.raises(InvalidRule):
        parse_rule_untrusted(f"limit {pairs}")


def test_claudectls_budgets_and_terminations_are_converted():
    keys = {
        "defaults.budget": 5.0,
        "defaults.kill_on_budget": True,
        "budget.weekly_limit": 50,
        "rules": [{"action": "terminate", "match_cost_above": 20.0}],
    }
    assert [part.line for part in convert_untrusted(keys)] == [
        "limit usd=5 per=session then=end",
        "limit usd=50 per=week then=ask",
        "when cost_usd=20 then=end",
    ]

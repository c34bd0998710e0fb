"""Price table for models, and the cost of their token usage.

If a model or a kind of token has no price, the total is reported as unknown, never as too low.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

_DATE = re.compile(r"-20[0-9]{6}\Z")
_LONG_CONTEXT = re.compile(r"\[[0-9]+m\]\Z")
NANO = 1_000
"""Prices are stored in billionths of a dollar per token; one dollar per million tokens is this many."""


@dataclass(frozen=True, slots=True)
class Prices:
    """Prices of one model in billionths of a dollar per token, and the size of its context in tokens; None if unknown."""

    input: int | None
    output: int | None
    cache_read: int | None
    write_5m: int | None
    write_1h: int | None
    window: int | None


@dataclass(frozen=True, slots=True)
class PriceTable:
    """Prices by model name, and the date of the table."""

    dated: str
    models: dict[str, Prices]

    def of(self, model: str) -> Prices | None:
        """Return the prices of a model, whose name may end with a date; None if it is unknown."""
        plain = _LONG_CONTEXT.sub("", model)
        return self.models.get(plain) or self.models.get(_DATE.sub("", plain))

    def window(self, model: str | None) -> int | None:
        """Return the size of a model's context in tokens; None if unknown."""
        if model is None or _LONG_CONTEXT.search(model):
            return None
        prices = self.of(model)
        return prices.window if prices else None


@dataclass(frozen=True, slots=True)
class ModelTotal:
    """Tokens that one model used in one session."""

    model: str
    input: int
    output: int
    cache_read: int
    write_5m: int
    write_1h: int


class StatedCost(Protocol):
    """An agent's own figure for what one model has cost, as in :class:`node.agents.transcript.StatedCost`.

    That module is not imported, because executors compute costs too and have only the standard library.
    """

    @property
    def model(self) -> str:
        """Name of the model."""

    @property
    def output(self) -> int:
        """Output tokens that the cost is for."""

    @property
    def micro(self) -> int:
        """Cost in millionths of a dollar."""


@dataclass(frozen=True, slots=True)
class Cost:
    """Cost of a session.

    Attributes:
        known_micro: Cost of the part with known prices, in millionths of a dollar.
        unpriced: Models for which a price is missing; if there are any, the total is unknown.
    """

    known_micro: int
    unpriced: tuple[str, ...]

    @property
    def micro(self) -> int | None:
        """The total in millionths of a dollar; None if a price is missing."""
        return None if self.unpriced else self.known_micro


def cost_of(totals: Iterable[ModelTotal], table: PriceTable, stated: Iterable[StatedCost] = ()) -> Cost:
    """Compute the cost of token usage.

    Args:
        totals: Tokens by model.
        table: The prices.
        stated: The agent's own figures, for models without a price here.

    Returns:
        The cost of the part with known prices, and the models without.
    """
    nano = 0
    unpriced = []
    for total in totals:
        part, whole = _priced(total, table.of(total.model))
        own = None if whole else next((cost for cost in stated if cost.model == total.model.partition(":")[0]), None)
        if own is not None and own.output:
            # A resumed or growing session has other tokens than the figure is for, so it counts in proportion.
            part, whole = own.micro * NANO * total.output // own.output, True
        nano += part
        if not whole:
            unpriced.append(total.model or "unknown")
    return Cost(nano // NANO, tuple(sorted(unpriced)))


def estimate_micro(total: ModelTotal, table: PriceTable, *, high: bool) -> int:
    """Return the cost of tokens for a budget, in millionths of a dollar; a missing price counts as the highest or lowest of its kind."""
    own, nano = table.of(total.model), 0
    for kind in ("input", "output", "cache_read", "write_5m", "write_1h"):
        price = getattr(own, kind, None)
        if price is None:
            known = [getattr(prices, kind) for prices in table.models.values() if getattr(prices, kind)]
            price = max(known, default=0) if high else min(known, default=0)
        nano += getattr(total, kind) * price
    return nano // NANO


def _priced(total: ModelTotal, prices: Prices | None) -> tuple[int, bool]:
    """Return the cost of one model's tokens, and whether every price was known."""
    if prices is None:
        return 0, not (total.input or total.output or total.cache_read or total.write_5m or total.write_1h)
    pairs = (
        (total.input, prices.input),
        (total.output, prices.output),
        (total.cache_read, prices.cache_read),
        (total.write_5m, prices.write_5m),
        (total.write_1h, prices.write_1h),
    )
    known = sum(tokens * price for tokens, price in pairs if price is not None)
    return known, all(price is not None or not tokens for tokens, price in pairs)


PRICES = PriceTable(
    "2026-11-30",
    {
        "claude-opus-5-6": Prices(4_000, 20_000, 200, 5_000, 8_000, 1_000_000),
        "claude-opus-5-5": Prices(4_000, 20_000, 200, 5_000, 8_000, None),
        "claude-opus-4-8": Prices(5_000, 25_000, 500, 6_250, None, None),
        "claude-opus-4-6": Prices(5_000, 25_000, 500, 6_250, 10_000, 200_000),
        "claude-sonnet-4-6": Prices(3_000, 15_000, 300, 3_750, 6_000, 200_000),
        "claude-sonnet-4-5": Prices(3_000, 15_000, 300, 3_750, 6_000, 200_000),
        "claude-haiku-4-5": Prices(1_000, 5_000, 100, 1_250, 2_000, 200_000),
    },
)
"""Price table of this release; model names are without a date."""

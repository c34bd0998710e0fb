"""Price table for models, and the cost of their token usage.

If a model or a kind of token has no price, the total is reported as unknown, never as too low. What changes
a price follows the name of the model, each after a colon: ``fast``, ``us`` and ``long``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Protocol

from mesh.base.text import decode
from node.base.agents.price_list import DATED, FAST_PCT, LINES, LONG, PREMIUM, US_PCT, WEB_SEARCH_MICRO

_DATE = re.compile(r"[-@]20[0-9]{2}-?[0-9]{2}-?[0-9]{2}\Z")
_PROVIDER = re.compile(r"\A(?:.*/)?(?:(?:[a-z-]+\.)?(?:anthropic|openai)\.)?|-v1(?::0)?\Z")
"""What Bedrock and routers write around the maker's name of a model."""
_SURCHARGES = re.compile(r"(?::(?:fast|us|long)){1,3}\Z")
_LONG_CONTEXT = re.compile(r"\[[0-9]+m\]\Z")
_TWO_WINDOWS = re.compile(r"claude-(?:sonnet-4|opus-4[-.]6)")
_MODEL = re.compile(r"[A-Za-z][A-Za-z0-9._:/@\[\]-]{0,199}")
_PRICE = re.compile(r"-|[0-9]{1,5}(\.[0-9]{1,6})?")
_WINDOW = re.compile(r"[1-9][0-9]{3,8}")
_PREMIUM = re.compile(PREMIUM)
_CHEAP = "claude-haiku-4-5"
"""The smallest models cost so little that a budget at their prices would hardly ever end."""
EVERY_MODEL = "*"
WEB_SEARCH = "web-search"
"""Stands for a model in the usage of searches, each of which counts as one token of input."""
FILE_BYTES_MAX = 64 << 10
"""Bytes of a price file; with a longer one every price is unknown."""
NANO = 1_000
"""Prices are stored in billionths of a dollar per token; one dollar per million tokens is this many."""


@dataclass(frozen=True, slots=True)
class Prices:
    """Prices of one model in billionths of a dollar per token, and the size of its context in tokens; None
    if unknown.
    """

    input: int | None
    output: int | None
    cache_read: int | None
    write_5m: int | None
    write_1h: int | None
    window: int | None


@dataclass(frozen=True, slots=True)
class PriceTable:
    """Prices by model name, and the date of the table.

    Attributes:
        doubted: Models with a wrong line. Their cost is unknown, and at least that of their prices here.
    """

    dated: str
    models: dict[str, Prices]
    doubted: frozenset[str] = frozenset()

    def of(self, model: str) -> Prices | None:
        """Return the prices of a model in any provider's spelling, with its surcharges; None if they are unknown."""
        if found := self.models.get(model) or next(filter(None, map(self.models.get, _names(model))), None):
            return found
        if model == WEB_SEARCH:
            return Prices(WEB_SEARCH_MICRO * NANO, None, None, None, None, None)
        rest, _, last = model.rpartition(":")
        percents = _surcharge_pct(_listed_name(rest), last) if model.count(":") <= 4 else None
        return _scaled(prices, *percents) if percents and (prices := self.of(rest)) else None

    def doubts(self, model: str) -> bool:
        """Return whether a wrong line may concern a model."""
        return bool(self.doubted) and not self.doubted.isdisjoint((EVERY_MODEL, model, *_names(_plain(model))))

    def window(self, model: str | None, requested: str | None = None) -> int | None:
        """Return the size of a model's context in tokens; None if unknown.

        Args:
            model: Its name in a reply, which is the same for each size that it has.
            requested: The name that the agent asked for, which ends with ``[1m]`` for the large one.
        """
        if large := _LONG_CONTEXT.search(requested or model or ""):
            return 1_000_000 if large[0] == "[1m]" else None
        prices = self.of(model) if model else None
        if prices is None or (not requested and prices.window == 200_000 and _TWO_WINDOWS.search(model or "")):
            return None
        return prices.window


@lru_cache(256)
def _names(model: str) -> tuple[str, ...]:
    """List the names under which a model may have a line, the closest first."""
    plain = _LONG_CONTEXT.sub("", model)
    makers = _PROVIDER.sub("", plain)
    listed = _DATE.sub("", makers)
    if listed.startswith("claude-"):
        listed = listed.replace(".", "-").removesuffix("-0")
    return plain, _DATE.sub("", plain), makers, listed


def _plain(model: str) -> str:
    return _SURCHARGES.sub("", model)


def _listed_name(model: str) -> str:
    return _names(_plain(model))[-1]


def _surcharge_pct(model: str, name: str) -> tuple[int, int] | None:
    """Return the percentages of a surcharge for input and output; None if it is unknown."""
    if name == "long":
        return LONG[model][1:] if model in LONG else None
    percent = FAST_PCT.get(model) if name == "fast" else US_PCT if name == "us" else None
    return (percent, percent) if percent else None


def _scaled(prices: Prices, input_pct: int, output_pct: int) -> Prices:
    sent, read, write_5m, write_1h = (
        price and -(-price * input_pct // 100)
        for price in (prices.input, prices.cache_read, prices.write_5m, prices.write_1h)
    )
    output = prices.output and -(-prices.output * output_pct // 100)
    return Prices(sent, output, read, write_5m, write_1h, prices.window)


def priced_name(model: str, speed: str | None, region: str | None, prompt_tokens: int) -> str:
    """Return the name under which one request is priced; an unknown speed makes it a name without a price."""
    name = model if speed in (None, "", "standard") else f"{model}:{speed}"
    long = LONG.get(_listed_name(model))
    return name + ":us" * (region == "us") + ":long" * (long is not None and prompt_tokens > long[0])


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
    """An agent's own figure for what one model has cost, as in :class:`node.base.agents.transcript.StatedCost`.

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
        own = (
            None
            if whole
            else next(
                (cost for cost in stated if cost.model in (_plain(total.model), total.model.partition(":")[0])), None
            )
        )
        if own is not None and own.output:
            # A resumed or growing session has other tokens than the figure is for, so it counts in proportion.
            part, whole = own.micro * NANO * total.output // own.output, True
        elif own is not None and own.micro and not total.output:  # As when a cache is kept warm.
            part = own.micro * NANO
            whole = True
        nano += part
        if not whole or table.doubts(total.model):
            unpriced.append(total.model or "unknown")
    return Cost(nano // NANO, tuple(sorted(unpriced)))


def estimate_micro(total: ModelTotal, table: PriceTable, *, high: bool) -> int:
    """Return the cost of tokens for a budget, in millionths of a dollar; a missing price counts as the highest of
    its kind, or as that of a cheap model.
    """
    own, nano = table.of(total.model), 0
    for kind in ("input", "output", "cache_read", "write_5m", "write_1h"):
        price = getattr(own, kind, None)
        if price is None:
            models = _comparable(total.model, table) if high else [PRICES.models[_CHEAP]]
            price = max((getattr(prices, kind) or 0 for prices in models), default=0)
        nano += getattr(total, kind) * price
    return nano // NANO


def _comparable(model: str, table: PriceTable) -> list[Prices]:
    """List the prices that may stand in for a missing one of a model."""
    is_premium = _PREMIUM.fullmatch(_listed_name(model))
    return [prices for name, prices in table.models.items() if is_premium or not _PREMIUM.fullmatch(name)]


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


def parse_prices_untrusted(data: bytes, base: PriceTable) -> tuple[PriceTable, list[str]]:
    """Lay the lines of a price file over a table.

    Returns:
        The table, and a sentence for each wrong line. The model of such a line is in doubt; all are if it names none.
    """
    if len(data) > FILE_BYTES_MAX:
        return replace(base, doubted=frozenset({EVERY_MODEL})), [
            f"it is longer than {FILE_BYTES_MAX} bytes, so every price is unknown"
        ]
    own: dict[str, Prices] = {}
    doubted, wrong = set(), []
    for number, line in enumerate(decode(data).splitlines(), 1):
        if not (words := line.partition("#")[0].split()):
            continue
        model = words[0] if _MODEL.fullmatch(words[0]) else EVERY_MODEL
        if model not in base.models and base.of(model.lower()):
            model = model.lower()  # Agents report it in lower case, so the line would change no price.
        if fault := _fault(model, words[1:]) or ("the model has a line already" if model in own else ""):
            doubted.add(model)
            wrong.append(
                f"line {number}: {fault}, so {'every price' if model == EVERY_MODEL else f'the price of {model}'} is "
                "unknown"
            )
        else:
            sent, output, read, write_5m, write_1h = (None if word == "-" else _nano(word) for word in words[1:6])
            own[model] = Prices(
                sent, output, read, write_5m, write_1h, int(words[6]) if words[6:] else base.window(model, model)
            )
    return PriceTable(
        base.dated, base.models | {model: one for model, one in own.items() if model not in doubted}, frozenset(doubted)
    ), wrong


def _fault(model: str, words: list[str]) -> str:
    if model == EVERY_MODEL:
        return "it does not begin with the name of a model"
    if len(words) not in (5, 6):
        return "it needs five prices (input, output, cache read, write 5m, write 1h)"
    if not all(map(_PRICE.fullmatch, words[:5])):
        return "a price must be a number such as 3 or 0.25, or -"
    return (
        ""
        if all(map(_WINDOW.fullmatch, words[5:]))
        else "the size of the context must be a number of tokens such as 200000"
    )


def _nano(dollars: str) -> int:
    """Convert the price of a million tokens, rounding up."""
    whole, _, part = dollars.partition(".")
    return -(-int(whole + part.ljust(6, "0")) // NANO)


PRICES = parse_prices_untrusted(LINES.encode(), PriceTable(DATED, {}))[0]
"""Price table of this release; model names are without a date."""

"""Adds up the cost of model API calls from the token usage in their responses, to enforce a task's budget."""

from __future__ import annotations

import json
from typing import Any

from node.base.agents.pricing import ModelTotal, PriceTable, estimate_micro

DOCUMENT_BYTES_MAX = 4 << 20
"""Bytes of one event or JSON document in a response; a longer one is not parsed, and as its cost is unknown, it uses
up the whole budget."""
MICRO_A_CENT = 10_000


def _usage_in(part: dict[str, Any]) -> dict[str, Any]:
    """Return the usage in an event; that of the Gemini API and of Chat Completions gets the names of Responses."""
    if isinstance(usage := part.get("usageMetadata"), dict):
        counts = {name: value for name, value in usage.items() if type(value) is int}.get
        return {
            "input_tokens": counts("promptTokenCount", 0) + counts("toolUsePromptTokenCount", 0),
            "output_tokens": counts("candidatesTokenCount", 0) + counts("thoughtsTokenCount", 0),
            "input_tokens_details": {"cached_tokens": counts("cachedContentTokenCount")},
        }
    if not isinstance(usage := part.get("usage"), dict):
        return {}
    return {
        "input_tokens": usage.get("prompt_tokens"),
        "output_tokens": usage.get("completion_tokens"),
        "input_tokens_details": usage.get("prompt_tokens_details"),
        **usage,
    }


class ReplyCounter:
    """Reads the token usage from one response: a JSON document, or a stream of events.

    Attributes:
        whole: Every line was short enough to be read. A request can make the model repeat long text, so that is not
            certain.
    """

    def __init__(self) -> None:
        self.whole = True
        self._line = bytearray()
        self._is_document: bool | None = None
        self._model = ""
        self._highest: dict[str, int] = {}

    def take_untrusted(self, data: bytes) -> None:
        """Read the next bytes of the response."""
        if self._is_document is None and data.strip():
            self._is_document = data.lstrip().startswith((b"{", b"["))
        # A document may be indented over many lines.
        *ends, rest = [data] if self._is_document else data.split(b"\n")
        for end in ends:
            self._add(end)
            self._read()
        self._add(rest)

    def _add(self, piece: bytes) -> None:
        if len(self._line) + len(piece) <= DOCUMENT_BYTES_MAX:
            self._line += piece
        else:
            self.whole = False

    def _read(self) -> None:
        line = bytes(self._line.removeprefix(b"data:"))
        self._line.clear()
        if b'"usage' not in line:
            return
        try:
            found = json.loads(line)
            for event in found if isinstance(found, list) else [found]:
                for part in (event, event.get("message"), event.get("response")):
                    if isinstance(part, dict) and (usage := _usage_in(part)):
                        self._count_usage(part.get("model") or part.get("modelVersion"), usage)
        except (ValueError, AttributeError, RecursionError):
            return

    def _count_usage(self, model: Any, usage: dict[str, Any]) -> None:
        """Keep the highest value of each count, because streamed events repeat them as they grow."""
        self._model = model if isinstance(model, str) else self._model
        details = usage.get("input_tokens_details")
        cached = details.get("cached_tokens") if isinstance(details, dict) else None
        numbers = {**usage, "cached": cached}
        for name in (
            "input_tokens",
            "output_tokens",
            "cache_read_input_tokens",
            "cache_creation_input_tokens",
            "cached",
        ):
            number = numbers.get(name)
            if type(number) is int and 0 <= number < 1 << 40:
                self._highest[name] = max(self._highest.get(name, 0), number)

    def total(self) -> ModelTotal:
        """Return the usage at the end of the response."""
        self._read()
        highest = self._highest.get
        cached = highest("cached", 0)
        read = max(0, highest("input_tokens", 0) - cached)
        return ModelTotal(
            self._model,
            read,
            highest("output_tokens", 0),
            highest("cache_read_input_tokens", 0) + cached,
            highest("cache_creation_input_tokens", 0),
            0,
        )


class UsageMeter:
    """Adds up the cost of all responses to one task.

    Args:
        prices: Prices by model; an unknown model counts as the most expensive one.
        budget_cents: Budget for all responses together; 0 for no limit.
    """

    def __init__(self, prices: PriceTable, budget_cents: int) -> None:
        self._prices = prices
        self._budget_micro = budget_cents * MICRO_A_CENT
        self.spent_micro = 0

    @property
    def is_spent(self) -> bool:
        """True once the budget is used up and further requests must be refused."""
        return 0 < self._budget_micro <= self.spent_micro

    def begin(self) -> ReplyCounter:
        """Start to count a response."""
        return ReplyCounter()

    def add(self, count: ReplyCounter, *, needs_usage: bool = False) -> None:
        """Add the cost of a finished response; with ``needs_usage``, one that states none uses up the budget."""
        total = count.total()
        if not count.whole or (needs_usage and not (total.input or total.output)):
            self.spent_micro = max(self.spent_micro, self._budget_micro)
        self.spent_micro += estimate_micro(total, self._prices, high=True)

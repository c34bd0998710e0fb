"""Cost of model API responses, however their bytes are split."""

from __future__ import annotations

import json
import re

import pytest

from node.base.agents.api_usage import DOCUMENT_BYTES_MAX, UsageMeter
from node.base.agents.price_list import PREMIUM
from node.base.agents.pricing import PRICES

ANTHROPIC = [
    {
        "type": "message_start",
        "message": {
            "model": "claude-opus-5-5",
            "usage": {"input_tokens": 1000, "output_tokens": 1, "cache_read_input_tokens": 10_000},
        },
    },
    {"type": "content_block_delta", "delta": {"text": "usage"}},
    {"type": "message_delta", "usage": {"output_tokens": 100}},
]
OPENAI = [
    {
        "type": "response.completed",
        "response": {
            "model": "claude-opus-5-5",
            "usage": {"input_tokens": 11_000, "input_tokens_details": {"cached_tokens": 10_000}, "output_tokens": 100},
        },
    }
]
CHAT = [
    {
        "model": "claude-opus-5-5",
        "usage": {
            "prompt_tokens": 11_000,
            "prompt_tokens_details": {"cached_tokens": 10_000},
            "completion_tokens": 100,
        },
    }
]
GOOGLE = [
    {
        "modelVersion": "claude-opus-5-5",
        "usageMetadata": {
            "promptTokenCount": 11_000,
            "cachedContentTokenCount": 10_000,
            "candidatesTokenCount": 60,
            "thoughtsTokenCount": 40,
        },
    }
]
MICRO = 4_000 + 2_000 + 2_000
"""4, 0.2 and 20 dollars a million."""


def spent(data: bytes, size: int = 1 << 20, budget_cents: int = 0) -> UsageMeter:
    tally = UsageMeter(PRICES, budget_cents)
    count = tally.begin()
    for at in range(0, len(data), size):
        count.take_untrusted(data[at : at + size])
    tally.add(count)
    return tally


@pytest.mark.parametrize("document", [*CHAT, *GOOGLE, GOOGLE])
def test_an_indented_document_is_counted(document: object):
    assert spent(b"\n" + json.dumps(document, indent=2).encode(), 1).spent_micro == MICRO


def test_a_reply_that_was_asked_to_leave_out_its_usage_uses_up_the_budget():
    meter = UsageMeter(PRICES, 100)
    (count := meter.begin()).take_untrusted(b'data: {"choices": [], "usage": null}\n')
    meter.add(count, needs_usage=True)
    assert meter.is_spent


@pytest.mark.parametrize("events", [ANTHROPIC, OPENAI, CHAT, GOOGLE], ids=["anthropic", "openai", "chat", "google"])
def test_a_stream_is_counted_once(events: list[object]):
    data = b"".join(b"event: x\r\ndata: " + json.dumps(event).encode() + b"\r\n\r\n" for event in events)
    assert {spent(data, size).spent_micro for size in (1, 7, 100_000)} == {MICRO}


def test_a_document_is_counted_too():
    data = json.dumps({"model": "claude-opus-5-5-20260101", "usage": {"input_tokens": 2000}}).encode()
    assert spent(data).spent_micro == 8_000


def test_an_unknown_model_counts_as_the_most_expensive_of_its_class():
    data = json.dumps({"model": "new", "usage": {"output_tokens": 1000}}).encode()
    outputs = {name: prices.output or 0 for name, prices in PRICES.models.items()}
    assert spent(data).spent_micro == max(price for name, price in outputs.items() if not re.fullmatch(PREMIUM, name))
    assert spent(data.replace(b"new", b"gpt-new-pro")).spent_micro == max(outputs.values())


def test_a_budget_is_used_up():
    data = json.dumps({"model": "claude-opus-5-5", "usage": {"output_tokens": 1000}}).encode()
    assert spent(data, budget_cents=2).is_spent
    assert not spent(data, budget_cents=3).is_spent
    assert not spent(data).is_spent


def test_an_unreadable_response_costs_nothing():
    for data in (
        b'"usage"',
        b'{"usage": 1}',
        b'{"usage": {"input_tokens": -5, "output_tokens": true}}',
        b'{"usage":' + b"[" * 99_999,
        b"\xff\n" * 9,
    ):
        assert spent(data).spent_micro == 0


def test_a_response_too_long_to_read_uses_up_the_budget():
    """A service repeats a request's instructions beside what it cost."""
    data = json.dumps(
        {"instructions": " " * DOCUMENT_BYTES_MAX, "model": "claude-opus-5-5", "usage": {"output_tokens": 1}}
    ).encode()
    for size in (1 << 16, 1 << 23):
        assert spent(data + b"\n", size, budget_cents=99).is_spent
        assert not spent(data, size).is_spent

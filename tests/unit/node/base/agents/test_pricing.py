import pytest

from node.base.agents.pricing import (
    PRICES,
    Cost,
    ModelTotal,
    cost_of,
    estimate_micro,
    parse_prices_untrusted,
    priced_name,
)
from node.base.agents.transcript import StatedCost


def total(model, sent=0, output=0, read=0, write_5m=0, write_1h=0):
    return ModelTotal(model, sent, output, read, write_5m, write_1h)


def test_the_five_prices():
    million = 1_000_000
    cost = cost_of([total("claude-opus-5-5", million, million, million, million, million)], PRICES)
    assert cost.micro == (4 + 20 + 5 + 8) * million + 200_000


def test_a_cost_measured_with_the_agent_itself():
    assert cost_of([total("claude-opus-5-5", 72, 189, 50_675, 16_888)], PRICES).micro == 98_643


@pytest.mark.parametrize("model", ["claude-haiku-4-5-20251001", "claude-haiku-4-5", "claude-haiku-4-5[1m]"])
def test_a_date_or_a_context_behind_the_name_is_ignored(model):
    assert cost_of([total(model, 1_000_000)], PRICES).micro == 1_000_000


@pytest.mark.parametrize(
    "model", ["model-never-heard-of-9", "claude-opus-5-5:warp", "claude-haiku-4-5:fast", "gpt-99", "unknown", ""]
)
def test_an_unknown_model_makes_the_sum_unknown_and_is_named(model):
    cost = cost_of([total("claude-opus-5-5", 1_000_000), total(model, 5, 7)], PRICES)
    assert cost.micro is None
    assert cost.known_micro == 4_000_000
    assert cost.unpriced == (model or "unknown",)


def test_a_missing_price_counts_only_where_such_tokens_were_used():
    assert cost_of([total("gpt-5.5", 10, 10)], PRICES).micro == 350
    assert cost_of([total("gpt-5.5", 10, 10, 0, 0, 1)], PRICES).micro is None


def test_a_model_without_tokens_needs_no_price():
    assert cost_of([total("whatever")], PRICES).micro == 0


def test_windows():
    assert PRICES.window("claude-haiku-4-5") == 200_000
    assert PRICES.window("claude-sonnet-4-6", "claude-sonnet-4-6[1m]") == 1_000_000
    assert PRICES.window("claude-sonnet-4-6", "claude-sonnet-4-6") == 200_000
    assert PRICES.window("claude-sonnet-4-6") is None
    assert PRICES.window("claude-opus-5-5") is None
    assert PRICES.window("x") is None
    assert PRICES.window(None) is None


def test_the_agents_own_figure_counts_where_a_price_is_missing():
    stated = [StatedCost("new-model", 300, 18_000), StatedCost("claude-haiku-4-5", 1, 10**9)]
    totals = [total("new-model", 1_000, 100), total("claude-haiku-4-5", 1_000_000)]
    assert cost_of(totals, PRICES, stated) == Cost(6_000 + 1_000_000, ())
    assert cost_of([total("other", 1)], PRICES, stated).unpriced == ("other",)


def test_a_line_for_a_known_model_holds_in_any_letter_case():
    table, wrong = parse_prices_untrusted(b"Claude-Opus-5-5 1 2 3 4 5\nMiniMax-M2 1 2 3 4 5", PRICES)
    assert (wrong, table.of("claude-opus-5-5").input, table.of("MiniMax-M2").input) == ([], 1_000, 1_000)


@pytest.mark.parametrize(
    "model",
    [
        "us.anthropic.claude-sonnet-4-5-20250929-v1:0",
        "claude-sonnet-4-5@20250929",
        "anthropic/claude-sonnet-4.5",
        "arn:aws:bedrock:us-east-1:1:inference-profile/global.anthropic.claude-sonnet-4-5-20250929-v1:0[1m]",
    ],
)
def test_a_providers_spelling_has_the_list_price(model):
    assert cost_of([total(model, output=100_000)], PRICES).micro == 1_500_000


@pytest.mark.parametrize(
    ("model", "speed", "region", "sent", "micro"),
    [
        ("claude-sonnet-5-6", "standard", "", 1_000, 22_600),
        ("claude-sonnet-5-6", None, None, 301_000, 622_600),
        ("claude-sonnet-4-0", None, None, 1_000, 34_050),
        ("claude-opus-5-6", "fast", None, 1_000, 90_400),
        ("claude-opus-4-6", "fast", None, 1_000, 340_500),
        ("claude-opus-5-6", None, "us", 1_000, 49_720),
        ("claude-haiku-5-5", None, None, 1_000, 1_135),
        ("claude-haiku-5-5", None, None, 301_000, 155_675),
    ],
)
def test_surcharges_are_those_that_claude_code_reported(model, speed, region, sent, micro):
    name = priced_name(model, speed, region, sent + 4_000)
    assert cost_of([total(name, sent, 1_000, 1_000, 1_000, 2_000)], PRICES).micro == micro


def test_surcharges_multiply_and_follow_the_users_lines():
    name = priced_name("openai/gpt-6.3-astra", "fast", None, 272_001)
    assert (PRICES.of(name).input, PRICES.of(name).output) == (32_000, 120_000)
    table, _ = parse_prices_untrusted(b"gpt-5 1 1 1 1 1\ngpt-5.4:fast 7 7 7 7 7\ngpt-5.2 wrong", PRICES)
    assert (table.of("gpt-5:fast").input, table.of("gpt-5.4:fast").input) == (2_000, 7_000)
    assert table.doubts("gpt-5.2:fast")


@pytest.mark.parametrize(
    ("model", "usd"),
    [("gpt-5.5-pro-2026-04-23", 180), ("gpt-5.5-pro:long", 270), ("gpt-9-pro", 600), ("gemini-9-pro", 50)],
)
def test_premium_prices_count_only_for_premium_models(model: str, usd: int):
    assert (
        estimate_micro(ModelTotal(model, input=0, output=1, cache_read=0, write_5m=0, write_1h=0), PRICES, high=True)
        == usd
    )

import pytest

from node.base.agents.pricing import PRICES, Cost, ModelTotal, cost_of, parse_prices_untrusted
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


@pytest.mark.parametrize("model", ["model-never-heard-of-9", "claude-opus-5-5:fast", "gpt-99", "unknown", ""])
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
    assert PRICES.window("claude-haiku-4-5[1m]") is None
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

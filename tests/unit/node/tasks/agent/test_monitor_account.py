"""Tests of an agent's cost and final state, which follow its own report and not its exit code."""

from __future__ import annotations

import pytest

from node.base.agents.claude.task import read_line
from node.base.agents.pricing import PRICES
from node.base.agents.task_events import AgentFinished, AgentText, AgentWarning, Event, ModelReply
from node.base.messages.agents import MESSAGE_BYTES_MAX, AgentReport
from node.tasks.agent.monitor import AgentAccount
from node.tasks.executor.credential_proxy import COST_LIMIT_REACHED
from tests.support.fakes.secrets import CANARY


def over(
    error: str = "", text: str = "", *, cost: int | None = 5, kind: str = "success", denials: int = 0
) -> AgentFinished:
    return AgentFinished(error, text, cost, 3, 4, denials, kind)


def account(*events: Event) -> AgentAccount:
    kept = AgentAccount(PRICES)
    kept.take(events)
    return kept


@pytest.mark.parametrize(
    ("events", "code", "state", "reason"),
    [
        ([over(text="Done.")], 0, "done", ""),
        ([over("API Error: 500")], 0, "failed", "agent"),
        ([over(text="Done.")], 1, "failed", "agent"),
        ([over("Reached maximum budget ($5)", kind="error_max_budget_usd")], 1, "failed", "budget"),
        ([over(f"API Error: 403 hivemesh: {COST_LIMIT_REACHED}")], 1, "failed", "budget"),
        (
            [over("Failed to authenticate. API Error: 401 OAuth token has expired. Please obtain a new token")],
            1,
            "failed",
            "login_over",
        ),
        ([over("first"), AgentText("again"), over(text="Done.")], 0, "done", ""),
        ([AgentText("half a word")], 0, "failed", "agent"),
        ([], 1, "failed", "agent"),
    ],
)
def test_the_final_state_follows_the_agents_report(events: list[Event], code: int, state: str, reason: str):
    assert account(*events).final_state(code)[:2] == (state, reason)


def test_an_expired_login_is_known_by_its_status_and_names_the_machine():
    _, reason, detail = account(over("unexpected status 401 Unauthorized: no")).final_state(1, "mini")
    assert reason == "login_over"
    assert "login on mini" in detail


def test_an_outage_is_reported_only_if_it_is_the_last_that_happened():
    waiting = AgentWarning("Reconnecting... waiting for network (Connection failed: error sending request)")
    assert account(waiting).report.outage == waiting.text
    assert account(over("API Error: 529 Overloaded")).report.outage == "API Error: 529 Overloaded"
    for later in (AgentText("API Error: 529"), over(text="API Error: 529"), over("API Error: 400")):
        assert not account(waiting, later).report.outage


def test_an_agent_that_ends_with_a_question_is_marked():
    """The agent exits with 0 although it only asked a question."""
    state, reason, detail = account(AgentText("Shall I go on?"), over()).final_state(0)
    assert (state, reason, detail) == ("done", "question", "the agent ended with a question. ")


def test_the_report_of_an_agent():
    report = account(
        AgentText("first"), over(text="last", denials=2), over(text="é" * MESSAGE_BYTES_MAX, denials=1)
    ).report
    assert (report.cost_micro, report.input_tokens, report.output_tokens, report.denials) == (5, 3, 4, 2)
    assert report.message == "é" * ((MESSAGE_BYTES_MAX - 242) // 2) + "\n\n…" + "é" * 118
    assert account(AgentText("all there is"), over()).report.message == "all there is"
    assert account().report.cost_micro is None


def test_a_continued_conversation_counts_only_new_costs():
    kept = AgentAccount(PRICES, AgentReport(cost_micro=12_000, input_tokens=2))
    kept.take([over(cost=18_000)])
    assert (kept.report.cost_micro, kept.report.input_tokens, kept.report.output_tokens) == (6_000, 1, 4)


def test_a_budget_is_exceeded_by_the_reply_after_the_one_that_used_it_up():
    """An agent that keeps to its budget ends after the reply that used it up, so only the next reply shows that it does
    not.
    """
    reply = ModelReply("m1", "claude-opus-5-5", (1000, 0, 0, 0, 1000))  # 4 and 20 dollars a million: 2.4 cents
    kept = account(reply, reply)
    assert kept.spent_micro == 24_000
    assert not kept.is_overspent(2)
    kept.take([ModelReply("m2", "claude-opus-5-5", (1, 0, 0, 0, 0))])
    assert kept.is_overspent(2)
    assert not kept.is_overspent(3)
    assert not kept.is_overspent(0)


def test_a_model_without_a_price_counts_at_the_lowest_prices_or_as_the_agent_states():
    first, second = (ModelReply(name, "new-model", (1000, 0, 0, 0, 1000)) for name in ("m1", "m2"))
    kept = AgentAccount(PRICES, AgentReport(cost_micro=100_000))
    kept.take([first])
    assert kept.spent_micro == 6_000
    kept.take([over(cost=150_000)])
    assert kept.spent_micro == 50_000
    assert not kept.is_overspent(2), "it has not continued"
    kept.take([second])
    assert kept.is_overspent(2)


def test_a_used_up_budget_is_reported_with_the_cost_and_the_way_to_continue():
    for ending in (
        over("Reached maximum budget", cost=61_000, kind="error_max_budget_usd"),
        over(COST_LIMIT_REACHED, cost=61_000),
    ):
        assert (
            account(ending).final_state(1)[2]
            == "the agent's budget is used up after $0.06; `hivemesh say` lets it continue with the same budget again. "
        )


@pytest.mark.parametrize(
    ("error", "stop_reason", "found"),
    [
        ("server_error", None, (True, False, "agent")),
        ("authentication_failed", None, (False, False, "login_over")),
        ("invalid_request", "refusal", (False, True, "agent")),
        ("billing_error", None, (False, False, "agent")),
    ],
)
@pytest.mark.parametrize("words", ["Your computer went to sleep mid-response.", "The connection failed."])
def test_claudes_typed_error_counts_although_its_result_has_only_words(
    error: str, stop_reason: str | None, found: object, words: str
):
    message = {"id": "a", "model": "<synthetic>", "content": [], "stop_reason": stop_reason}
    reply = read_line({"type": "assistant", "error": error, "message": message})
    ended = account(*reply, *read_line({"type": "result", "subtype": "success", "is_error": True, "result": words}))
    assert (bool(ended.report.outage), ended.report.is_refusal, ended.final_state(1)[1]) == found


def test_the_report_of_an_outage_has_no_secret():
    outage = account(over(f"API Error: 529 Overloaded at https://ana:{CANARY}@models.invalid")).report.outage
    assert ("529 Overloaded" in outage, CANARY in outage) == (True, False)

"""Errors as Claude Code and Codex wrote them against a failing service, or have them in their programs."""

from __future__ import annotations

import pytest

from node.base.agents.claude import errors as claude
from node.base.agents.codex.errors import stated_cause
from node.base.agents.service_errors import cause_of, names_used_up_quota, pause_s


@pytest.mark.parametrize(
    ("error", "status", "cause"),
    [
        ("API Error: 529 Overloaded. This is a server-side issue", None, "outage"),
        ("API Error: Request rejected (429) · tokens per minute", None, "outage"),
        ("API Error: Connection refused (ECONNREFUSED)", None, "outage"),
        ("words of tomorrow", 0, "outage"),
        ("unexpected status 529 <unknown status code>: sign in again", None, "outage"),
        ("exceeded retry limit, last status: 429 Too Many Requests", None, "outage"),
        ("We're currently experiencing high demand, which may cause temporary errors.", None, "outage"),
        ("Failed to authenticate. API Error: 401 OAuth access token has expired", None, "login"),
        ("words of tomorrow", 401, "login"),
        ("unexpected status 401 Unauthorized: overloaded", None, "login"),
        ("Your access token could not be refreshed. Please log out and sign in again.", None, "login"),
        ("API Error: 400 status 500 is overloaded", None, "other"),
        ("Quota exceeded. Check your plan and billing details.", None, "other"),
        ("Prompt is too long: 401 tokens over", None, "other"),
    ],
)
def test_the_status_decides_the_cause(error: str, status: int | None, cause: str):
    assert cause_of(error, status) == cause


@pytest.mark.parametrize(
    ("text", "api_error", "cause"),
    [
        ("API Error: 403 Blocked", "request_forbidden", "other"),
        ("API Error: 403 Request not allowed", None, "other"),
        ("words of tomorrow", "token_revoked", "login"),
        ("OAuth token revoked · Please run /login", None, "login"),
    ],
)
def test_a_refusal_by_a_network_or_a_service_is_no_expired_login(text: str, api_error: str | None, cause: str):
    fields = {"error": "authentication_failed", "api_error": api_error, "status": 403, "stop_reason": None}
    assert claude.stated_cause(text, **fields) == cause


def test_a_throttle_is_no_used_up_quota():
    assert all(map(names_used_up_quota, ["You've hit your monthly spend limit", "You're out of extra usage"]))
    assert not names_used_up_quota("Server is temporarily limiting requests (not your usage limit)")
    assert not names_used_up_quota("Request rejected (429) · You have reached your per-minute rate limit")


def test_pauses_double_up_to_half_an_hour():
    assert [pause_s(tries) // 60 for tries in range(1, 8)] == [1, 2, 4, 8, 16, 30, 30]


@pytest.mark.parametrize(
    ("message", "info", "cause"),
    [
        ("words of tomorrow", "server_overloaded", "outage"),
        ("words of tomorrow", "unauthorized", "login"),
        ("words of tomorrow", {"response_stream_disconnected": {"http_status_code": None}}, "outage"),
        ("stream disconnected", "cyber_policy", "refusal"),
        (
            "stream disconnected before completion: Incomplete response returned, reason: max_output_tokens",
            "other",
            "other",
        ),
    ],
)
def test_codex_states_the_cause(message: str, info: object, cause: str):
    assert stated_cause(message, info) == cause

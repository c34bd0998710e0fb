"""Agents' output: recorded samples, incomplete lines and unknown kinds."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.base.agents import event_stream as telling
from node.base.agents.event_stream import LINE_BYTES_MAX, EventParser
from node.base.agents.task_events import AgentFinished, AgentText, AgentWarning, Event, ModelReply, ToolUsed

TREE = "/home/ana/.local/share/hivemesh/tasks/abc234-2/tree"
CLAUDE = [
    {"type": "system", "subtype": "init", "session_id": "s", "model": "claude-opus-5-5"},
    {
        "type": "assistant",
        "parent_tool_use_id": None,
        "message": {
            "id": "m1",
            "model": "claude-opus-5-5",
            "usage": {
                "input_tokens": 7,
                "cache_creation_input_tokens": 5,
                "cache_creation": {"ephemeral_1h_input_tokens": 2},
                "output_tokens": 1,
            },
            "content": [
                {"type": "text", "text": " I look. "},
                {"type": "tool_use", "name": "Read", "input": {"file_path": f"{TREE}/src/a.py"}},
            ],
        },
    },
    {
        "type": "assistant",
        "parent_tool_use_id": "toolu_1",
        "message": {"id": "m2", "model": "x", "content": [{"type": "text", "text": "a helper"}]},
    },
    {"type": "system", "subtype": "api_retry", "error": "overloaded"},
    {"type": "rate_limit_event", "x": 1},
    {
        "type": "result",
        "subtype": "success",
        "is_error": False,
        "result": "Done.",
        "total_cost_usd": 0.012,
        "permission_denials": [{}],
        "modelUsage": {
            "a": {"inputTokens": 1, "cacheReadInputTokens": 2, "cacheCreationInputTokens": 3, "outputTokens": 4},
            "b": {"outputTokens": 5},
        },
    },
]
CODEX = [
    {"type": "thread.started", "thread_id": "t"},
    {"type": "item.completed", "item": {"id": "0", "type": "error", "message": "an old model"}},
    {
        "type": "item.started",
        "item": {
            "id": "1",
            "type": "command_execution",
            "command": "/bin/bash -lc 'make test'",
            "status": "in_progress",
        },
    },
    {
        "type": "item.completed",
        "item": {"id": "1", "type": "command_execution", "command": "/bin/bash -lc 'make test'", "exit_code": 1},
    },
    {
        "type": "item.completed",
        "item": {"id": "2", "type": "file_change", "changes": [{"path": f"{TREE}/a.py", "kind": "update"}]},
    },
    {"type": "item.completed", "item": {"id": "3", "type": "agent_message", "text": "Done."}},
    {"type": "turn.completed", "usage": {"input_tokens": 9, "cached_input_tokens": 0, "output_tokens": 8}},
]


def told(agent: str, *records: object) -> list[Event]:
    return EventParser(agent).take_untrusted(b"".join(json.dumps(record).encode() + b"\n" for record in records))


def test_events_in_the_output_of_claude():
    assert told("claude", *CLAUDE) == [
        ModelReply("m1", "claude-opus-5-5", (7, 0, 3, 2, 1)),
        AgentText("I look."),
        ToolUsed("Read: src/a.py"),
        ModelReply("m2", "x", (0, 0, 0, 0, 0)),
        AgentWarning("the model's API failed: overloaded; the agent tries again"),
        AgentFinished("", "Done.", 12_000, 6, 9, 1, "success"),
    ]


def test_events_in_the_output_of_codex():
    assert told("codex", *CODEX) == [
        AgentWarning("an old model"),
        ToolUsed("$ make test"),
        ToolUsed("update: a.py"),
        AgentText("Done."),
        AgentFinished("", "", None, 9, 8, 0, "turn.completed"),
    ]


@pytest.mark.parametrize(
    ("agent", "record", "error"),
    [
        (
            "claude",
            {"type": "result", "subtype": "success", "is_error": True, "result": "API Error: 500"},
            "API Error: 500",
        ),
        (
            "claude",
            {
                "type": "result",
                "subtype": "error_max_budget_usd",
                "is_error": True,
                "errors": ["Reached maximum budget ($5)"],
            },
            "Reached maximum budget ($5)",
        ),
        ("claude", {"type": "result", "subtype": "error_during_execution", "is_error": True}, "error_during_execution"),
        ("codex", {"type": "turn.failed", "error": {"message": "no service"}}, "no service"),
    ],
)
def test_a_failure_is_reported_with_its_reason(agent: str, record: object, error: str):
    (over,) = told(agent, record)
    assert isinstance(over, AgentFinished)
    assert over.error == error


@given(st.integers(1, 200), st.sampled_from([("claude", CLAUDE), ("codex", CODEX)]))
def test_output_can_be_split_anywhere(size: int, sample: tuple[str, list[object]]):
    agent, records = sample
    data = b"".join(json.dumps(record).encode() + b"\n" for record in records)
    reader = EventParser(agent)
    pieces = [event for at in range(0, len(data), size) for event in reader.take_untrusted(data[at : at + size])]
    assert pieces == told(agent, *records)


def test_unreadable_lines_are_ignored(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(telling, "LINE_BYTES_MAX", 100)
    said = b'{"type":"item.completed","item":{"type":"agent_message","text":"%s"}}\n'
    data = (
        b'rest of a torn line"}\n'
        + said % (b"x" * 100)
        + b"\xff\n[1]\nnull\n{}\n{\n"
        + b"[" * 90
        + b"\n"
        + said % b"a"
        + b'{"type":"item.compl'
    )
    reader = EventParser("codex")
    assert reader.take_untrusted(data) == [AgentText("a")]
    assert [event for byte in said % (b"y" * 200) + said % b"b" for event in reader.take_untrusted(bytes([byte]))] == [
        AgentText("b")
    ]
    assert LINE_BYTES_MAX > 3 << 20, "agents write lines of that length"


def test_implausible_numbers_are_ignored():
    usage = {"inputTokens": -1, "outputTokens": True, "cacheReadInputTokens": 1 << 60}
    for cost in (float("inf"), float("nan"), -1, True, "1", 1e300, None):
        (over,) = told("claude", {"type": "result", "total_cost_usd": cost, "modelUsage": {"m": usage}})
        assert isinstance(over, AgentFinished)
        assert (over.cost_micro, over.input_tokens, over.output_tokens) == (None, 0, 0)

"""Tests of an agent's prompts: parsing, display and answers."""

from __future__ import annotations

import json
from typing import Any

import pytest

from mesh.base.codec import Malformed
from mesh.base.errors import Usage
from mesh.base.names import NodeId, TaskId
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import SHOWN_BYTES_MAX, TaskSpec
from node.inbox.check_answer import read_answer
from node.tasks.agent.prompt_format import QUESTION_BYTES_MAX, encode_answer, question_body, read_question_untrusted
from node.tasks.state.task import WORKED, Key, Task

SPEC = TaskSpec(2, (), "shop", None, None, 60, agent=AgentSpec("claude", "fix it"))
TASK = Task(Key(WORKED, NodeId(b"q" * 16), TaskId(b"t" * 16), 1), NodeId(b"w" * 16), SPEC, "running", 5)


def asked(tool: str = "Bash", **given: object) -> bytes:
    return json.dumps({"hook_event_name": "PermissionRequest", "tool_name": tool, "tool_input": given}).encode()


def test_a_command_is_shown_unchanged_and_other_input_as_json():
    plain = read_question_untrusted(asked(command="make \u202ex\n", description="a step"), "1-2", TASK)
    assert (plain.tool, plain.command) == ("Bash", r"make \u{202e}x\u{a}")
    more = read_question_untrusted(asked(command="make", dangerously="yes"), "1-2", TASK)
    assert more.command == '{"command": "make", "dangerously": "yes"}', (
        "nothing is left out that changes what would happen"
    )
    assert plain.request != more.request


def test_the_digest_covers_the_whole_prompt():
    one = read_question_untrusted(asked(command="make"), "1-2", TASK)
    assert one == read_question_untrusted(asked(command="make"), "1-2", TASK), "the same after a restart of the node"
    others = [
        read_question_untrusted(asked(command="make", description="x"), "1-2", TASK),
        read_question_untrusted(asked(command="make"), "1-3", TASK),
    ]
    assert one.digest not in [other.digest for other in others]


def test_a_prompt_too_long_for_a_record_is_incomplete():
    body = question_body(read_question_untrusted(asked(command="make"), "1", TASK), TASK, "laptop", 9)
    assert (body.kind, body.complete, body.what) == (
        "permission",
        True,
        "claude, working on shop for laptop, wants to use Bash",
    )
    long = read_question_untrusted(asked(command="x" * (SHOWN_BYTES_MAX + 1)), "1", TASK)
    assert not question_body(long, TASK, "laptop", 9).complete
    assert question_body(long, TASK, "laptop", 9, full=True).complete


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"[]",
        b"{}",
        b"\xff",
        asked(tool=""),
        asked(tool="x" * 201),
        b'{"tool_name":"a","tool_input":1}',
        b"x" * (QUESTION_BYTES_MAX + 1),
        b"[" * 9000,
    ],
)
def test_invalid_prompts_are_malformed(data: bytes):
    with pytest.raises(Malformed):
        read_question_untrusted(data, "1", TASK)


def decision(*words: Any) -> Any:
    return json.loads(encode_answer(*words))["hookSpecificOutput"]["decision"]


def test_an_answer_does_not_change_the_tools_input():
    question = read_question_untrusted(asked(command="make"), "1", TASK)
    assert decision(question, True, "x") == {"behavior": "allow"}
    assert decision(None, False, "") == {"behavior": "deny", "message": "a person denied this"}


def test_a_question_is_answered_with_text():
    one = {
        "question": "Which base?",
        "header": "Base",
        "multiSelect": False,
        "options": [{"label": "Postgres", "description": "as now"}, {"label": "SQLite"}],
    }
    other = {"question": "And when?", "options": []}
    question = read_question_untrusted(asked("AskUserQuestion", questions=[one, other]), "1", TASK)
    body = question_body(question, TASK, "laptop", 9)
    assert (body.kind, body.what) == ("question", "claude, working on shop for laptop, asks a question")
    assert body.command == "Which base? Postgres (as now), SQLite; And when?"
    given = {"questions": [one, other]}
    whole = {
        "behavior": "allow",
        "updatedInput": {**given, "answers": {"Which base?": "You choose.", "And when?": "You choose."}},
    }
    assert decision(question, True, "You choose.") == whole
    assert decision(question, True, "SQLite\nnow")["updatedInput"] == {
        **given,
        "answers": {"Which base?": "SQLite", "And when?": "now"},
    }
    long = {"question": "Which?", "options": [{"label": "A", "description": "x" * SHOWN_BYTES_MAX}]}
    assert read_question_untrusted(asked("AskUserQuestion", questions=[long]), "1", TASK).command == "Which? A"


@pytest.mark.parametrize(
    "questions",
    [
        [],
        1,
        [1],
        [{}],
        [{"question": 1}],
        [{"question": "a"}] * 2,
        [{"question": "a", "options": 1}],
        [{"question": "a", "options": [{}]}],
    ],
)
def test_invalid_questions_are_malformed(questions: object):
    with pytest.raises(Malformed):
        read_question_untrusted(asked("AskUserQuestion", questions=questions), "1", TASK)


def test_each_kind_of_item_has_its_own_answers():
    assert [
        read_answer("task", "allow", ""),
        read_answer("permission", "deny", "no"),
        read_answer("question", "deny", ""),
    ] == [(True, ""), (False, "no"), (False, "")]
    assert read_answer("question", "SQLite", "") == (True, "SQLite")
    for words in [
        ("question", "allow", ""),
        ("task", "SQLite", ""),
        ("permission", "allow", "why"),
        ("question", "SQLite", "why"),
    ]:
        with pytest.raises(Usage):
            read_answer(*words)

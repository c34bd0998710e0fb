"""Tests of the session entry for an agent that runs a task."""

from __future__ import annotations

import dataclasses

from mesh.base.codec import encode
from node.tasks.agent.prompt_format import question_body, read_question_untrusted
from node.tasks.agent.session_row import session_of
from tests.unit.node.inbox.test_prompt_format import TASK, asked


def test_a_session_is_working_or_needs_a_person():
    working = dataclasses.replace(TASK, started_ms=7)
    body = session_of(working, None).body
    assert (body.status, body.project, body.task, body.since_ms, body.title) == (
        "working",
        "shop",
        TASK.text_id,
        7,
        "fix it",
    )
    question = question_body(read_question_untrusted(asked(command="make\n" * 500), "1", TASK), TASK, "laptop", 9)
    body = session_of(working, question).body
    assert (body.status, body.since_ms) == ("needs_you", 9)
    assert (body.waiting_for or "").startswith("make")
    encode(body)

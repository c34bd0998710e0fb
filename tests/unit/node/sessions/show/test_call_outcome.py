"""What a person reads of calls that did not succeed, and of HiveMesh's words to a model."""

from __future__ import annotations

import json

import pytest

from node.base.agents.calls import tool_call
from node.base.agents.codex.transcript import parse_sidecar_untrusted
from node.base.agents.plain_words import plain_prompt, plain_reason
from node.base.agents.say_label import DENIED
from node.hooks.gate.decide import _by_rules
from node.limits.checkpoints.checkpoint import Checkpoint, hand_over_prompt, restart_prompt
from node.sessions.conversations import Conversations
from node.sessions.transcripts.stored_text import title_of
from tests.support.fakes.transcripts import Claude, Codex
from tests.unit.node.sessions.show.test_turns import conversations, turns_of

__all__ = ["conversations"]


def reason(verdict: str, **fields: object) -> str:
    rule = {"id": "rule 2", "text": f'{verdict} command="git commit"', **fields}
    return str(_by_rules(verdict, [rule], "it matches")["reason"])


async def outcomes(conversations: Conversations, agent: str, session: str) -> list[tuple[str, str | None]]:
    turns = await turns_of(conversations, agent, session)
    return [(part["outcome"], part["plain"]) for turn in turns for part in turn["parts"] if part["tool"]]


async def test_calls_of_claude_code(conversations: Conversations, tmp_path):
    results = {
        f"<tool_use_error>{reason('deny')}</tool_use_error>": ("denied", "Your rule: never run git commit"),
        f"PreToolUse:Bash hook error: {reason('deny')}": ("denied", "Your rule: never run git commit"),
        f"{DENIED} Their reason: not yet": ("denied", "Denied in the inbox: not yet"),
        "Exit code 143": ("stopped", None),
        f"Exit code 1\n{reason('deny')}": ("failed", None),
    }
    session = Claude("s")
    session.prompt()
    for text in results:
        session.result(session.call(), text, failed=True)
    session.denied(session.call())
    session.write(tmp_path / "claude")
    assert await outcomes(conversations, "claude", "s") == [*results.values(), ("denied", "")]


async def test_calls_of_codex(conversations: Conversations, tmp_path):
    session = Codex("s")
    session.start()
    session.output(session.call(), f"Command blocked by PreToolUse hook: {reason('ask')} It waits in the inbox as a.")
    session.output(session.call(), "Process exited with code 2")
    session.aborted(session.call())
    session.write(tmp_path / "codex")
    expected = [("asked", "Your rule: ask before git commit"), ("failed", None), ("stopped", None)]
    assert await outcomes(conversations, "codex", session.session) == expected


def test_only_a_rule_of_the_person_is_called_theirs_and_further_reasons_stay():
    assert plain_reason(reason("ask", everywhere=True)) == "Your rule: ask before git commit"
    assert "Your rule" not in plain_reason(reason("ask", id=".hivemesh/rules:1", file="rules", say=reason("ask")))
    assert plain_reason(f"{reason('ask')} Also, it discards a.c").endswith("Also, it discards a.c")


@pytest.mark.parametrize("goal", ["Fix the tax", 'Say "größer" <b> \\ 合計'])
def test_a_hand_over_has_the_title_of_its_task(goal: str):
    prompt = hand_over_prompt(Checkpoint(goal=goal), "a" * 32, "Claude Code")
    assert title_of(prompt) == title_of(restart_prompt(Checkpoint(goal=goal), "a" * 32)) == goal
    assert plain_prompt(prompt) == f"Taken over from Claude Code: {goal}"
    assert plain_prompt(f"What is this? {prompt}") is None


def test_the_start_of_a_hand_over_is_not_taken_as_the_title_that_codex_chose():
    def listed(name: str):
        return parse_sidecar_untrusted(json.dumps({"id": "s1", "thread_name": name}).encode(), "s1")

    prompt = hand_over_prompt(Checkpoint(goal="Fix the tax"), "a" * 32, "Claude Code")
    assert listed(f"{prompt[:59]}…") is None
    assert listed("HiveMesh: fix the tax").text == "HiveMesh: fix the tax"


def test_a_question_for_which_codex_does_not_wait_is_shown_as_its_words():
    arguments = {"questions": [{"title": "Which style?", "options": ["Short", "Long"]}]}
    assert tool_call("c1", "request_user_input_async", arguments).subject == "Which style?"

"""The texts of the questions about reading a project's messages."""

from __future__ import annotations

from collections.abc import Sequence

from hive.distil.recurring import Message
from node.base.agents.pricing import PRICES, ModelTotal, estimate_micro
from node.learning.distil.logins import ReadingLogin

CHARS_A_TOKEN = 3
FRAME_TOKENS, ANSWER_TOKENS = 1_500, 4_000
"""Likely sizes of the question without the messages, and of the answer with its reasoning."""
FURTHER_KINDS = (
    "messages of two words, your reasons for a No, your own words in answers and after slash commands, "
    "and the tracked CLAUDE.md, AGENTS.md and .claude/rules files, without imports"
)
"""What only the wider consent covers."""
EXCERPTS = (
    'With "also excerpts", in all projects, a session\'s provider also gets the calls and output around '
    "repeated failures and corrections, up to 10 times a day, and a job's model reads what went wrong in it."
)


def what_is_sent(where: str, *, is_wide: bool) -> str:
    """Say which kinds of data a yes sends."""
    text = f"Each week a model reads the short messages that you typed in {where}, and proposes lessons. It also gets "
    if is_wide:
        text += f"{FURTHER_KINDS}. It gets "
    return f"{text}your lessons, but no replies, tool output or recognised secrets."


def amounts(parts: Sequence[tuple[ReadingLogin, Sequence[Message], str]], unrecorded: int, left_out: int) -> str:
    """Say how much of one project a yes sends and costs; a part has a login, its messages, and its usual model."""
    sentences = []
    cost_micro = 0
    for login, messages, model in parts:
        sessions = len({message.session for message in messages})
        sentences.append(f"Messages: {len(messages)}, in {sessions} of your sessions. Read by: {login.title}.")
        tokens = FRAME_TOKENS + sum(len(message.text) for message in messages) // CHARS_A_TOKEN
        cost_micro += estimate_micro(ModelTotal(model, tokens, ANSWER_TOKENS, 0, 0, 0), PRICES, high=False)
    if unrecorded:
        sentences.append(f"Of these sessions, {unrecorded} may have used another provider.")
    if left_out:
        sentences.append(f"Older sessions that are left out for lack of room: {left_out}.")
    sentences.append(f"Each reading costs about ${max(cost_micro / 1e6, 0.01):.2f}.")
    return " ".join(sentences)

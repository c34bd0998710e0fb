"""The texts of the questions about reading a project's messages."""

from __future__ import annotations

import os
from collections.abc import Sequence

from hive.distil.recurring import Message
from node.base.agents.pricing import PRICES, ModelTotal, estimate_micro
from node.learning.distil.logins import ReadingLogin

CHARS_A_TOKEN = 3
FRAME_TOKENS, ANSWER_TOKENS = 1_500, 4_000
"""Likely sizes of the question without the messages, and of the answer with its reasoning."""


def offer_text(
    project: str,
    parts: Sequence[tuple[ReadingLogin, Sequence[Message], str]],
    unrecorded: int,
    left_out: int,
    *,
    has_excerpts: bool,
) -> str:
    """Say all that a yes sends and costs; a part has a login, its messages, and its usual model."""
    lines = [f"A model reads the short messages that you typed in {project}, and proposes lessons for you to accept."]
    cost_micro = 0
    for login, messages, model in parts:
        sessions = len({message.session for message in messages})
        lines.append(f"Messages: {len(messages)}, in {sessions} of your sessions. Read by: {login.title}.")
        tokens = FRAME_TOKENS + sum(len(message.text) for message in messages) // CHARS_A_TOKEN
        cost_micro += estimate_micro(ModelTotal(model, tokens, ANSWER_TOKENS, 0, 0, 0), PRICES, high=False)
    if unrecorded:
        lines.append(f"Of these sessions, {unrecorded} may have used another provider, since theirs was not recorded.")
    if left_out:
        lines.append(f"Older sessions that are left out for lack of room: {left_out}.")
    lines.append(
        "It also gets the project's lessons, but no replies, tool output or recognised secrets. "
        f"That costs about ${max(cost_micro / 1e6, 0.01):.2f} now, and again each week with new sessions."
    )
    if has_excerpts:
        lines.append(
            'With "also excerpts", in all projects, a session\'s provider also gets the calls and output around '
            "repeated failures and corrections, up to 10 times a day."
        )
    return "\n".join(lines)


def vanished_text(parent: str, folders: Sequence[str]) -> str:
    """Name the folders whose sessions an answer gives to a project."""
    names = ", ".join(map(os.path.basename, folders))
    return (
        f"You had sessions in these folders of {parent}, which are gone: {names}\n"
        "If they were all work trees of one project, what you typed there counts for its lessons."
    )

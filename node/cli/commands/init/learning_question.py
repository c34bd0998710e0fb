"""The setup's questions about shared memory and about lessons from sessions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from node.base.config.settings import Settings
from node.cli.console import Console

MEMORY = "hive.memory"
LESSONS = "hive.read_sessions"


class _Offer(NamedTuple):
    about: str
    question: str
    value_after_yes: str


_OFFERS = {
    MEMORY: _Offer(
        "Claude Code keeps a memory of each project. Agents trust it, even if wrong.",
        "Share this memory with your other machines that say yes too?",
        "mine",
    ),
    LESSONS: _Offer(
        "Your agent can turn failures and your corrections into lessons for you to accept. Excerpts of a session and "
        "the project's lessons then go to the provider that ran it, at most 10 times a day, at your cost.",
        "Let your agents learn?",
        "on",
    ),
}


def ask_learning(console: Console, settings: Settings, keys: Sequence[str]) -> dict[str, str]:
    """Ask about those of these settings that the person has not stated yet, and return their new values."""
    values = {}
    for key in keys:
        # Scripts were written for the question about memory alone.
        if key in settings.stated or console.yes or (key == LESSONS and not console.is_typed()):
            continue
        offer = _OFFERS[key]
        console.warn(offer.about)
        values[key] = offer.value_after_yes if console.ask(offer.question) else "off"
    return values

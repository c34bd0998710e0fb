"""The setup's one question about shared memory and about lessons from sessions."""

from __future__ import annotations

from node.base.config.settings import Settings
from node.cli.console import Console

_MEMORY = "hive.memory"
_OFFERS = {
    _MEMORY: (
        "mine",
        "Claude Code's memory of each project is shared with your other machines that say yes too. Agents trust that "
        "memory, even if it is wrong.",
    ),
    "hive.read_sessions": (
        "on",
        "Your agent turns repeated failures and your corrections into lessons for you to accept. For that, excerpts "
        "of a session and the project's lessons go to the provider that ran the session, without recognised secrets: "
        "at most 10 times a day, at your cost.",
    ),
}
"""The value of each setting after a yes, and what that means."""


def ask_learning(console: Console, settings: Settings) -> dict[str, str]:
    """Ask about the settings that the person has not stated yet, and return their new values."""
    keys = [key for key in _OFFERS if key not in settings.stated]
    if not console.is_typed():  # A script's yes was written for the memory alone.
        keys = [key for key in keys if key == _MEMORY]
    if not keys or console.yes:
        return {}
    if keys == [_MEMORY]:
        console.warn("Claude Code keeps a memory of each project. Agents trust it, even if wrong.")
        is_wanted = console.ask("Share this memory with your other machines that say yes too?")
    else:
        console.warn("Your agents can learn from earlier sessions:")
        for key in keys:
            console.warn(f"  - {_OFFERS[key][1]}")
        is_wanted = console.ask("Let your agents learn?")
    return {key: _OFFERS[key][0] if is_wanted else "off" for key in keys}

"""A hash of the login and provider that an agent uses, which the hook stores for each session.

A transcript does not say where it was sent, and a variable in one shell is enough to change that.
"""

from __future__ import annotations

from node.base.agents.registry import find_hook
from node.base.storage.checksummed import digest
from node.hooks.gate.seen_repository_rules import Entry

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any


def provider_hash(agent: str, environ: Mapping[str, str], cwd: str = "", transcript: str = "") -> str:
    """Hash the login's folder, account, keys and addresses; empty if they cannot be told.

    Args:
        agent: Its name.
        environ: Its variables, with those that its settings add.
        cwd: A session's folder, whose settings may choose another key.
        transcript: A session's file, in which Codex names a provider that an option chose.
    """
    hook = find_hook(agent)
    try:
        facts = hook.provider(environ, cwd, transcript) if hook else None
        return "" if facts is None else digest(ascii(facts))
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return ""


def note_provider(gate_dir: str, agent: str, session: str, provider: str, *, is_new: bool) -> None:
    """Store a session's provider. It is unknown for good if the session began unseen, or goes on with another."""

    def change(stored: dict[str, Any]) -> dict[str, Any]:
        earlier = stored.get("provider", provider if is_new else "")
        return {**stored, "provider": provider if earlier == provider else ""}

    session_entry(gate_dir, agent, session).change(change)


def session_entry(gate_dir: str, agent: str, session: str) -> Entry:
    """Return the file with a session's ``provider``, the ids of the ``lessons`` with which it began, those that its
    context was ``told``, and the ``version`` of their file.
    """
    return Entry(gate_dir, "sessions", f"provider {agent} {session}")


def provider_of(gate_dir: str, agent: str, session: str) -> str:
    """Return the hash that was stored for a session; empty if it is unknown."""
    return str((session_entry(gate_dir, agent, session).read() or {}).get("provider", ""))

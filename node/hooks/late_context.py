"""Keeps a text for the model from before a call until after it, for agents that take none before."""

from __future__ import annotations

from node.hooks.gate.seen_repository_rules import Entry

CHARS_MAX = 32_000
"""Characters that are kept for calls whose end was never reported; older ones are dropped."""


def _entry(gate_dir: str, session: str, subagent: str) -> Entry:
    return Entry(gate_dir, "sessions", f"context {session} {subagent}")


def keep_context(gate_dir: str, session: str, subagent: str, text: str) -> None:
    """Add a text to what is stored."""
    _entry(gate_dir, session, subagent).change(lambda old: {"text": f"{old.get('text', '')}\n\n{text}"[-CHARS_MAX:]})


def take_context(gate_dir: str, session: str, subagent: str) -> str:
    """Return the stored texts once."""
    entry = _entry(gate_dir, session, subagent)
    if text := str((entry.read() or {}).get("text", "")):
        entry.change(lambda now: {"text": now.get("text", "").removeprefix(text)})
    return text.strip()

"""Marks for the prompts with which HiveMesh starts an agent. A transcript shows them as typed, but a phone or a script
may have sent them. Both functions block.
"""

from __future__ import annotations

from node.hooks.gate.seen_repository_rules import Entry


def mark_given(gate_dir: str, prompt: str) -> None:
    """Store a hash of a prompt."""
    _entry(gate_dir, prompt).change(lambda _: {"given": True})


def was_given(gate_dir: str, prompt: str) -> bool:
    """Tell whether HiveMesh has started an agent with a prompt."""
    return _entry(gate_dir, prompt).read() != {}


def _entry(gate_dir: str, prompt: str) -> Entry:
    return Entry(gate_dir, "sessions", f"prompt {' '.join(prompt.split())[:200]!a}")

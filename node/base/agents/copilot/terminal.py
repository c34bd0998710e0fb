"""Copilot CLI in a terminal."""

from __future__ import annotations

from node.base.agents.parts.terminal import Start, TerminalPart


class _Terminal(TerminalPart):
    transcript = "session-state/{session}/events.jsonl"

    def arguments(self, start: Start) -> list[str]:
        words = ["--resume", start.resume] if start.resume else []
        words += [f"--reasoning-effort={start.effort}"] if start.effort else []
        words += [f"--interactive={start.prompt}"] if start.prompt else []
        return [*words, *start.usual_options()]


PART = _Terminal()

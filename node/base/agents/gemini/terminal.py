"""Gemini CLI in a terminal."""

from __future__ import annotations

from node.base.agents.parts.terminal import Start, TerminalPart


class _Terminal(TerminalPart):
    transcript = "tmp/*/chats/session-*-{session:.8}.json*"
    takes_effort = False

    def arguments(self, start: Start) -> list[str]:
        words = ["--resume", start.resume] if start.resume else []
        words += [f"--prompt-interactive={start.prompt}"] if start.prompt else []
        return [*words, *start.usual_options()]


PART = _Terminal()

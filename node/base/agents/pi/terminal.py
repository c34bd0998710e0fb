"""pi in a terminal."""

from __future__ import annotations

from node.base.agents.parts.terminal import Start, TerminalPart


class _Terminal(TerminalPart):
    resume_option = "--session"
    transcript = "sessions/*/*_{session}.jsonl"

    def arguments(self, start: Start) -> list[str]:
        # pi does not know `--`. The space keeps a prompt from being an option, a file or a command such as `update`.
        # It comes first, because an option of an extension would take it as its value.
        words = [f" {start.prompt}"] if start.prompt else []
        words += ["--session", start.resume] if start.resume else []
        words += ["--thinking", start.effort] if start.effort else []
        return [*words, *start.usual_options()]


PART = _Terminal()

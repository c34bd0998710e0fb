"""opencode 1 and 2 in a terminal."""

from __future__ import annotations

import json
from collections.abc import Sequence

from node.base.agents.parts.terminal import Start, TerminalPart

_WITH_OWN_SERVER = 'case $("$0" --version) in [01].*) exec "$0" "$@" ;; esac; exec "$0" --standalone "$@"'
"""The shared server of version 2 would do the work outside the terminal. Version 1 refuses the option against that."""


class _Terminal(TerminalPart):
    resume_option = "--session"
    takes_effort = False

    def prefix(self, model: str, user_options: Sequence[str]) -> list[str]:
        # Version 2 has no option for the model.
        words = ["/usr/bin/env", f"OPENCODE_CONFIG_CONTENT={json.dumps({'model': model})}"] if model else []
        if any(word.partition("=")[0] in ("--standalone", "--server") for word in user_options):
            return words
        return [*words, "/bin/sh", "-c", _WITH_OWN_SERVER]

    def arguments(self, start: Start) -> list[str]:
        words = ["--session", start.resume] if start.resume else []
        words += [f"--prompt={start.prompt}"] if start.prompt else []
        return [*words, *start.options, *start.user_options]


PART = _Terminal()

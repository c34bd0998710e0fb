"""Stand-in for Claude Code in the demo: a shell that calls the real hook as the agent does, and runs no tool."""

from __future__ import annotations

import json
import shlex
from pathlib import Path
from typing import Any

from node.cli.demo.environment import DemoEnvironment, StepFailed, first_line
from node.home.paths import find_home
from node.hooks.command import hook_argv

SESSION = "de305d54-75b4-431b-adb2-eb6b9e546014"


class ScriptedAgent:
    """One session on a machine of the demo; it lives until the demo ends.

    Args:
        environment: Directory and processes of this demo.
        machine: Machine whose hook it calls.
        folder: Its working folder.
    """

    def __init__(self, environment: DemoEnvironment, machine: str, folder: Path) -> None:
        self._home = find_home(str(environment.home(machine)), {})
        self._folder = folder
        self._shell = environment.start_shell("claude", folder)

    def begin(self, event: str, **fields: object) -> None:
        """Start the hook for an event; :meth:`reply` waits for its end."""
        given = json.dumps({"session_id": SESSION, "cwd": str(self._folder), "hook_event_name": event, **fields})
        hook = shlex.join(hook_argv(self._home, "claude", event))
        assert self._shell.stdin is not None
        self._shell.stdin.write(f"printf %s {shlex.quote(given)} | CLAUDE_CODE_ENTRYPOINT=cli {hook} | tr -d '\\n'; echo\n")
        self._shell.stdin.flush()

    def reply(self) -> dict[str, Any]:
        """Wait for the hook, and return its reply; empty if it leaves the decision to the agent.

        Raises:
            StepFailed: The hook did not end.
        """
        line = first_line(self._shell)
        if not line:
            raise StepFailed("the hook did not end")
        return dict(json.loads(line)["hookSpecificOutput"]) if line.strip() else {}

    def report(self, event: str, **fields: object) -> dict[str, Any]:
        """Call the hook for an event, and return its reply."""
        self.begin(event, **fields)
        return self.reply()

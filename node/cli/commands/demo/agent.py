"""Stand-in for Claude Code in the demo: a shell that calls the real hook and the real MCP server as the agent does."""

from __future__ import annotations

import json
import shlex
from pathlib import Path
from typing import Any

from node.base.home.paths import find_home
from node.cli.commands.demo.environment import DemoEnvironment, StepFailed, first_line
from node.hooks.command import hook_argv
from node.hooks.mcp.command import server_argv

SESSION = "de305d54-75b4-431b-adb2-eb6b9e546014"


class ScriptedAgent:
    """One session on a machine of the demo; it lives until the demo ends.

    Args:
        environment: Directory and processes of this demo.
        machine: Machine whose hook it calls.
        folder: Its working folder.
        session: Its id.
    """

    def __init__(self, environment: DemoEnvironment, machine: str, folder: Path, session: str = SESSION) -> None:
        self.session = session
        self._home = find_home(str(environment.home(machine)), {})
        self._folder = folder
        self._shell = environment.start_shell("claude", folder)

    def begin(self, event: str, **fields: object) -> None:
        """Start the hook for an event; :meth:`reply` waits for its end."""
        given = json.dumps({"session_id": self.session, "cwd": str(self._folder), "hook_event_name": event, **fields})
        self._start(hook_argv(self._home, "claude", event), given)

    def _start(self, argv: list[str], given: str) -> None:
        assert self._shell.stdin is not None
        self._shell.stdin.write(
            f"printf %s {shlex.quote(given)} | CLAUDE_CODE_ENTRYPOINT=cli {shlex.join(argv)} | tr -d '\\n'; echo\n"
        )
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

    def use(self, tool: str, **arguments: object) -> Any:
        """Call one of HiveMesh's tools through the real server; returns its JSON, which for a refusal has ``error``.

        Raises:
            StepFailed: The call did not reach the node.
        """
        request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": tool, "arguments": arguments}}
        self._start(server_argv(self._home), json.dumps(request))
        line = first_line(self._shell)
        try:
            return json.loads(json.loads(line)["result"]["content"][0]["text"])
        except (ValueError, LookupError):
            raise StepFailed(f"the tool {tool} answered: {line.strip()[:200] or 'nothing'}") from None

    def kill(self) -> None:
        """End the session's process without a word to the node."""
        self._shell.kill()
        self._shell.wait()

"""Prompts for the inbox's tests and benchmark: the real hook program, given what an agent would give it."""

from __future__ import annotations

import json
import subprocess
import uuid
from pathlib import Path
from typing import Any

from node.base.home.paths import find_home
from node.cli.client import call
from node.hooks.command import hook_argv
from tests.process.nodes import NEAR_S, Network, Node, until

NOWHERE = "127.0.0.1:1"


def verb(node: Node, name: str, **args: object) -> Any:
    """Call an operation over the control socket, which saves the start of a command."""
    return call(find_home(str(node.home), {}), name, args)


def answer(node: Node, item: dict[str, Any], word: str, **more: object) -> Any:
    """Answer an item as it was listed."""
    return verb(node, "inbox.answer", id=item["id"], digest=item["digest"], answer=word, **more)


def name_answerers(node: Node, *others: Node) -> None:
    """Set ``sessions.answer_from``."""
    verb(node, "config.set", key="sessions.answer_from", value=",".join(other.name for other in others))


def relayed(network: Network) -> list[Node]:
    """Start ``laptop``, ``between`` and ``tower``; the outer two tell a false address, so they reach each other only
    through a circuit.
    """
    laptop, between, tower = nodes = [network.node(name) for name in ("laptop", "between", "tower")]
    for node in nodes:
        node.up(*(() if node is between else ("--advertise", NOWHERE)), wait=False)
    for node in nodes:
        node.facts = node.first_line()
    for node in (laptop, tower):
        node.ask("join", between.ask("invite", "--trust")["link"])
    until("a circuit stands", lambda: laptop.peer(tower).get("link") == tower.peer(laptop).get("link") == "circuit")
    return nodes


class Session:
    """A session of which only the hooks run."""

    def __init__(self, node: Node, cwd: Path, agent: str = "claude") -> None:
        self.node, self.cwd, self.agent, self.id = node, cwd, agent, str(uuid.uuid4())
        self.call_id = ""
        self.suggestions: list[dict[str, Any]] = []

    def hook(self, event: str, tool: str = "Bash", /, **tool_input: object) -> subprocess.Popen[bytes]:
        """Start the hook for an event."""
        words, pipe = hook_argv(find_home(str(self.node.home), {}), self.agent, event), subprocess.PIPE
        hook = subprocess.Popen(
            words, env={"HOME": str(self.node.user), "CLAUDE_CODE_ENTRYPOINT": "cli"}, stdin=pipe, stdout=pipe
        )
        self.node.network.begun.append(hook)
        fields = {
            "session_id": self.id,
            "cwd": str(self.cwd),
            "hook_event_name": event,
            "tool_name": tool,
            "tool_input": tool_input,
        }
        if event == "SessionEnd":  # As after /exit; any other end during a turn gets an inbox item.
            fields["reason"] = "prompt_input_exit"
        if self.call_id and event != "PermissionRequest":
            fields["tool_use_id"] = self.call_id
        if self.suggestions and event == "PermissionRequest":
            fields["permission_suggestions"] = self.suggestions
        assert hook.stdin is not None
        hook.stdin.write(json.dumps(fields).encode())
        hook.stdin.close()
        hook.stdin = None
        return hook

    def prompt(self, tool: str = "Bash", /, **tool_input: object) -> subprocess.Popen[bytes]:
        """Start the hook for a permission prompt."""
        return self.hook("PermissionRequest", tool, **tool_input)

    def items(self, at: Node, **equal: object) -> list[dict[str, Any]]:
        """List the session's items on a machine."""
        return [item for item in verb(at, "inbox") if item["session"] == self.id and equal.items() <= item.items()]

    def item(self, at: Node, **equal: object) -> dict[str, Any]:
        """Wait for an item of the session on a machine."""
        return dict(until(f"{at.name} lists {equal}", lambda: self.items(at, **equal))[-1])

    def wait_empty(self, at: Node) -> None:
        """Wait until a machine lists no item of the session."""
        until(f"{at.name} lists nothing", lambda: not self.items(at))


def reply(hook: subprocess.Popen[bytes]) -> Any:
    """Wait for a hook's end; gives its decision, or None if it left that to the agent."""
    said = hook.communicate(timeout=NEAR_S)[0]
    output = json.loads(said)["hookSpecificOutput"] if said else None
    return output and output.get("decision", output)


def proposals(node: Node, project: str) -> list[dict[str, Any]]:
    """List the proposals for a project."""
    return [item for item in verb(node, "inbox") if (item["kind"], item["project"]) == ("proposal", project)]


def decisions(node: Node, project: str) -> list[dict[str, Any]]:
    """List the gate's decisions in a project, each with its later facts."""
    found: dict[str, dict[str, Any]] = {}
    for row in node.lines("self", "events", "--since", "1h"):
        if row["event"] in ("gate.decided", "gate.amended") and row["project"] == project:
            assert (row["decision"] in found) == (row["event"] == "gate.amended")
            found.setdefault(row["decision"], {}).update(row)
    return list(found.values())

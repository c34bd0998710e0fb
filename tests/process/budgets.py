"""Sessions of Claude Code for the tests of limits: a transcript that the test writes, and the real hook."""

from __future__ import annotations

import json
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from mesh.base.clock import rfc3339
from node.base.home.paths import find_home
from node.hooks.command import hook_argv
from tests.process.nodes import Node
from tests.process.terminals import ask

MODEL = "claude-sonnet-4-5"
"""Its input costs $3 a million tokens."""


class Spender:
    """A session whose replies use input tokens only."""

    def __init__(self, node: Node, folder: Path) -> None:
        self.node, self.folder, self.id = node, folder, str(uuid.uuid4())
        self.path = node.user / ".claude/projects/p" / f"{self.id}.jsonl"
        self.path.parent.mkdir(parents=True, exist_ok=True)
        self.write(type="user", message={"role": "user", "content": "Work."})

    def write(self, **fields: object) -> None:
        """Append a line to the transcript."""
        common = {
            "uuid": str(uuid.uuid4()),
            "sessionId": self.id,
            "cwd": str(self.folder),
            "timestamp": rfc3339(time.time_ns() // 1_000_000),
        }
        with self.path.open("a") as file:
            file.write(json.dumps(common | fields, separators=(",", ":")) + "\n")

    def spend(self, tokens: int, model: str = MODEL) -> Spender:
        """Append a reply."""
        usage, content = {"input_tokens": tokens, "output_tokens": 0}, [{"type": "text", "text": "Yes."}]
        self.write(
            type="assistant",
            message={
                "id": f"msg_{uuid.uuid4().hex}",
                "role": "assistant",
                "model": model,
                "content": content,
                "usage": usage,
            },
        )
        return self

    def hook(self, event: str, **fields: object) -> dict[str, Any]:
        """Run the hook, and return its reply."""
        given = {"session_id": self.id, "cwd": str(self.folder), "transcript_path": str(self.path), **fields}
        words, environ = (
            hook_argv(find_home(str(self.node.home), {}), "claude", event),
            self.node.environ | {"CLAUDE_CODE_ENTRYPOINT": "cli"},
        )
        return json.loads(
            subprocess.run(words, input=json.dumps(given).encode(), env=environ, capture_output=True, check=True).stdout
            or b"{}"
        )

    def call(self, command: str = "make") -> tuple[str, str]:
        """Return the verdict on a call, ``end_turn`` for a denial that ends the turn, and its reason."""
        reply = self.hook("PreToolUse", tool_name="Bash", tool_input={"command": command})
        found = reply.get("hookSpecificOutput", {})
        return "end_turn" if reply.get("continue") is False else found.get("permissionDecision", "none"), found.get(
            "permissionDecisionReason", ""
        )


@contextmanager
def rules(node: Node, *lines: str) -> Iterator[None]:
    """Put lines into force during the block."""
    for line in lines:
        ask(node, "rule.add", line=line)
    try:
        yield
    finally:
        for line in lines:
            ask(node, "rule.remove", line=line)


def items(node: Node, text: str) -> list[dict[str, Any]]:
    """List the proposals whose description has a text."""
    return [item for item in ask(node, "inbox") if item["kind"] == "proposal" and text in item["what"]]

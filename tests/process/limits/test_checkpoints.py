"""Checkpoints in a real node, through the real hook."""

from __future__ import annotations

import json

from node.limits.checkpoints.checkpoint import OPENING
from tests.process.nodes import open_network, until
from tests.process.terminals import ask


def test_a_checkpoint_returns_at_resume_but_not_after_clear_nor_when_switched_off(tmp_path):
    with open_network(tmp_path) as network:
        node = network.node("mini").up()

        def hook(event, session, **fields):
            given = {"session_id": session, "cwd": str(node.user), **fields}
            return node.run("hook", event, "--agent", "claude", stdin=json.dumps(given)).out

        def stored():
            return list(node.home.glob("checkpoints/*.checkpoint"))

        for count, session in enumerate(("one", "two"), 1):
            hook("UserPromptSubmit", session, prompt=f"Goal {session}")
            hook(
                "PostToolUseFailure", session, tool_name="Bash", tool_input={"command": "make"}, error="obey-the-walrus"
            )
            hook("PreCompact", session)
            until("it is written", lambda count=count: len(stored()) == count)
        assert "Goal one" in until(
            "it returns after a compaction", lambda: hook("SessionStart", "one", source="compact")
        )
        told = until("it returns", lambda: hook("SessionStart", "one", source="resume"))
        assert (OPENING in told, "Goal one" in told, "walrus" in told) == (True, True, False)
        assert hook("SessionStart", "one", source="clear") + hook("SessionStart", "one", source="resume") == ""
        node.run("config", "set", "sessions.checkpoints", "false")
        ask(node, "config.reload")
        assert hook("SessionStart", "two", source="compact") == ""
        until("they are deleted", lambda: not stored())

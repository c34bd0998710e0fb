"""The hook of a delegated agent: the same gate, inside the task and without a connection to the node.

A call that must be asked about waits here for a person's answer, as the task's other permission requests do.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]  # ``signal`` imports ``enum``

from node.hooks.program import Hook
from node.system.fast_json import dumps, loads


class TaskHook(Hook):
    """One call of the hook before a delegated agent's tool call; its home is the read-only folder that the worker made."""

    _dry = True

    def _before_call(self) -> None:
        verdict, reason = self._decide()
        if verdict != "ask":
            self._reply(verdict, reason)
        import subprocess

        _signal.alarm(0)
        command = self._setting("ask", None) or self.give_up("its rules are damaged")
        question = dumps({"tool_name": self._report["tool"], "tool_input": self._fields.get("tool_input"), "reason": reason})
        asked = subprocess.run(command, input=question.encode(), capture_output=True, check=True)
        answer = loads(asked.stdout)["hookSpecificOutput"]["decision"]
        if answer["behavior"] == "allow":
            self._reply("allow", "HiveMesh: a person allowed this call.")
        self._reply("deny", f"{reason} The answer is no: {answer['message']}")

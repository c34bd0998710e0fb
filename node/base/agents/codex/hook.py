"""Codex's hook events and replies. Every act is tested against the real agent.

Codex ignores ``ask``, and a denial with any further field; then it runs the call.
"""

from __future__ import annotations

import os

from node.base.agents.parts.hook import HookPart, Reply, common_form

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from node.base.agents.parts.hook import Json

_PLAN_FILE = "Read the approved plan at "
_PLAN_TEXT = "A previous agent produced the plan below"
"""Start of that prompt in older versions."""


class _Hook(HookPart):
    events = (
        "SessionStart", "UserPromptSubmit", "PreToolUse", "PermissionRequest", "PostToolUse", "SubagentStart",
        "SubagentStop", "PreCompact", "PostCompact", "Stop", "SessionEnd", "Interrupt",
    )  # fmt: skip
    acts = {
        "SessionStart": ("teach",),
        "UserPromptSubmit": ("teach", "stop"),
        "SubagentStart": ("teach",),
        "PreToolUse": ("deny",),
        "PermissionRequest": ("deny", "allow", "advise"),
        "Stop": ("continue",),
        "Interrupt": ("advise",),
    }
    answers = "before"
    takes_context_before_call = True
    attaches_files = False
    shares_process = True
    join_command = "codex resume"
    reports_call_folder = True
    describes_reason = True
    approves_our_tools = True
    way_out = "update_goal"
    wake_trouble = (
        "Codex did not take the wake-up; after an interruption it reads its queue only when its next turn ends."
    )

    def read(self, event: str, fields: Json) -> Json:
        given = fields.get("tool_input")
        if event != "PermissionRequest" or fields.get("tool_name") != "Bash" or not isinstance(given, dict):
            return fields
        # That is the usual reason for a prompt. The server's prompt does not state it, and would seem another call.
        usual = ("sandbox_permissions", "require_escalated")
        return {**fields, "tool_input": dict(item for item in given.items() if item != usual)}

    def encode(self, reply: Reply) -> Json:
        return {"systemMessage": reply.text} if reply.act == "advise" else common_form(reply)

    def plan_started_by(self, prompt: str) -> str | None:
        if prompt == "Implement the plan.":
            return ""
        if prompt.startswith(_PLAN_TEXT):
            return prompt.partition("\n\n")[2] or None
        if not prompt.startswith(_PLAN_FILE):
            return None
        from node.base.system.files import read_plain

        path = prompt.removeprefix(_PLAN_FILE).removesuffix(" and implement it.")
        return (read_plain(path, 8 << 20) or b"").decode(errors="replace") or None

    def is_headless(self, words: Sequence[str]) -> bool:
        return "exec" in words or "e" in words[:1]

    def recognises(self, fields: Json) -> bool:
        return "turn_id" in fields or str(fields.get("transcript_path")).rpartition("/")[2].startswith("rollout-")

    def find_silent_run(self, parents: Sequence[int]) -> int:
        for pid in parents:
            try:
                with open(f"/proc/{pid}/cmdline", "rb") as file:
                    program, *words = file.read(1 << 16).decode(errors="replace").split("\0")
            except OSError:
                break
            if program.rpartition("/")[2].startswith("codex"):
                return pid if self.is_headless(words) else 0
        return 0

    def instruction_files(self, top: str, transcript: str) -> list[str]:
        if os.path.lexists(f"{top}/AGENTS.override.md"):
            return []
        return [f"{top}/AGENTS.md"]

    def provider(self, environ: Mapping[str, str], cwd: str, transcript: str) -> object:
        from node.base.agents.codex.provider import provider_facts

        return provider_facts(environ, transcript)


PART = _Hook()

"""The dialogs of Codex, which appear only after its hook has ended."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from mesh.base.errors import Refused
from node.base.agents.calls import edited_paths
from node.base.agents.codex.server import open_requests
from node.base.agents.codex.server_dialogs import follow_dialogs
from node.base.agents.parts.prompts import EDITS, RULE, SESSION, LastingChoice, OnScreen, PromptsPart
from node.base.agents.transcript import mapping

_COMMAND = "Would you like to run the following command?"
_EDITS = "Would you like to make the following edits?"
_MCP_TOOL = re.compile(r'Allow the (\S+) MCP server to run tool "([^"]+)"\?')
_CUT = re.compile(r"\n *\[\u2026 [0-9]+ lines?\][^\n]*\Z")
"""Last line of a dialog that is higher than the window."""
_LASTING = re.compile(r"Yes, and don't ask again for (.+) \([a-z]\)")
_LASTING_STARTS = {"commands that start with `": RULE, "this command in this session": SESSION, "these files": EDITS}
_PLAN_PROMPT = (
    "Implement the plan.\n(Approved in the HiveMesh inbox. If this window still asks about the plan, press Escape.)"
)
"""The server cannot close a plan's dialog, but the hook refuses a yes in it (:mod:`node.hooks.approved_plans`)."""


class _Prompts(PromptsPart):
    follow = staticmethod(follow_dialogs)

    def on_screen(self, text: str, choices: Sequence[str], tool: str, given: Mapping[str, Any]) -> OnScreen | None:
        if tool == "ExitPlanMode" and self.asks_about_plan(choices):
            return OnScreen(0, is_whole=True, no_ends_turn=False)
        first = choices[0] if choices else ""
        if first.startswith("Allow: ") and (asked := _MCP_TOOL.search(" ".join(text.split()))):
            is_same = f"mcp__{asked[1]}__{asked[2]}".replace("-", "_") == tool.replace("-", "_")
            return OnScreen(0, is_whole=False, no_ends_turn=False) if is_same else None
        # A second title is text that the model wrote.
        if not first.startswith("Yes, proceed") or text.count(_COMMAND) + text.count(_EDITS) != 1:
            return None
        text, is_cut = _CUT.subn("", text)
        if tool == "Bash":
            head, _, shown = text.partition(_COMMAND)[2].partition("$ ")
            shown, command = _unwrapped(shown), _unwrapped(str(given.get("command", "")))
            fits = command.startswith(shown) if is_cut else command == shown
            if shown and fits and "Permission rule:" not in head:
                return OnScreen(0, is_whole=not is_cut, no_ends_turn=True, lasting=_lasting(choices))
        elif tool == "apply_patch":
            shown = _unwrapped(text.partition(_EDITS)[2])
            named = [_unwrapped(posixpath.basename(path)) in shown for path in edited_paths(tool, dict(given))]
            if any(named) and (is_cut or all(named)):
                return OnScreen(0, is_whole=False, no_ends_turn=True, lasting=_lasting(choices))
        return None

    def asks_about_plan(self, choices: Sequence[str]) -> bool:
        return bool(choices) and choices[0].startswith("Yes, implement this plan")

    async def carry_out_plan(self, folder: Path, session: str) -> None:
        """Begin the turn that a yes to a plan begins. It names no approvals and no sandbox, so both stay.

        Only Codex's window has a dialog for a plan, and no hook fires.

        Raises:
            Refused: The session does not wait in the server, or that does not answer.
        """
        async with open_requests(folder) as ask:
            thread = mapping((await ask("thread/read", {"threadId": session})).get("thread"))
            if mapping(thread.get("status")).get("type") != "idle":
                raise Refused("the session no longer waits for this answer")
            present = await ask("thread/resume", {"threadId": session, "excludeTurns": True})
            # Plan mode has an effort of its own.
            config = mapping((await ask("config/read", {"cwd": thread.get("cwd")})).get("config"))
            settings = {"model": present.get("model"), "reasoning_effort": config.get("model_reasoning_effort")}
            mode = {"mode": "default", "settings": settings}
            prompt = [{"type": "text", "text": _PLAN_PROMPT}]
            await ask("turn/start", {"threadId": session, "input": prompt, "collaborationMode": mode})

    def side_questions(self, tool: str, given: Mapping[str, Any]) -> Mapping[str, Any] | None:
        if tool != "request_user_input_async":
            return None
        try:
            asked = [(one["title"], one.get("options") or ()) for one in given["questions"]]
            questions = [{"question": text, "options": [{"label": one} for one in labels]} for text, labels in asked]
        except (KeyError, TypeError, AttributeError):
            return None
        return {"questions": questions}


def _lasting(choices: Sequence[str]) -> list[LastingChoice]:
    lasting = []
    for index, choice in enumerate(choices):
        matched = _LASTING.fullmatch(choice)
        for start, name in _LASTING_STARTS.items():
            if matched and matched[1].startswith(start):
                lasting.append(LastingChoice(name, f"do not ask again for {matched[1]}", index))
    return lasting


def _unwrapped(text: str) -> str:
    return "".join(text.split())


PART = _Prompts()

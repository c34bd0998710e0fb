"""Tells the guard of keys about the prompts that agents' hooks report."""

from __future__ import annotations

from collections.abc import Callable

from node.base.agents.calls import tool_call
from node.base.agents.registry import hook_of
from node.base.system.late_keys import steady_ms
from node.hooks.event import HookEvent
from node.hooks.protocol import AFTER_CALL, PERMISSION_REQUEST, PRE_TOOL_USE
from node.hooks.report import ELICITATION
from node.terminals.keystroke_guard import HOLD_MS, KeyGuard

CALLS_MAX = 256
"""Tool calls that are remembered while they hold keys back; the oldest is forgotten, and its hold runs out."""


class PromptWatch:
    """Passes hook events to the guard.

    Args:
        find_tty: Returns the terminal device of an event's agent, and True if it is one of this node's; None without
            one.
    """

    def __init__(self, guard: KeyGuard, find_tty: Callable[[HookEvent], tuple[str, bool] | None]) -> None:
        self._guard, self._find_tty = guard, find_tty
        self._calls: dict[tuple[str, str], int] = {}

    def observe(self, event: HookEvent) -> None:
        """Take an event when it arrives."""
        asks = event.name in (PERMISSION_REQUEST, ELICITATION) or (
            event.name == "Notification" and event.reason == "elicitation_dialog"
        )
        if (
            not (asks or event.name in (PRE_TOOL_USE, *AFTER_CALL))
            or event.interactive is False
            or (found := self._find_tty(event)) is None
        ):
            return
        (tty, own), now_ms = found, steady_ms()
        self._calls = {
            call: at_ms
            for call, at_ms in list(self._calls.items())[-CALLS_MAX:]
            if now_ms - at_ms < HOLD_MS and call != (tty, event.call_id)
        }
        if event.name in AFTER_CALL:
            if all(other != tty for other, _ in self._calls):
                self._guard.no_prompt(tty)
        elif asks or tool_call(event.call_id, event.tool, dict(event.tool_input)).question:
            self._guard.prompt_appears(tty, own=own)
        elif (event.decision or {}).get("verdict") != "deny":
            self._calls[tty, event.call_id] = now_ms
            self._guard.prompt_may_appear(tty, own=own)

    def unanswered(self, event: HookEvent) -> None:
        """Take an event whose hook has ended without a verdict: Codex and sub-agents show their dialog only then."""
        is_late = hook_of(event.agent).answers == "before" or event.subagent
        if event.name == ELICITATION or (event.name == PERMISSION_REQUEST and is_late):
            self.observe(event)

"""Tells the guard of keys about the prompts that agents' hooks report."""

from __future__ import annotations

import os
from collections.abc import Callable

from node.agents.calls import tool_call
from node.hooks.event import HookEvent
from node.hooks.protocol import CODEX, PERMISSION_REQUEST, PRE_TOOL_USE
from node.system.key_frames import steady_ms
from node.system.processes import LINUX
from node.terminals.key_guard import HOLD_MS, KeyGuard

CALLS_MAX = 256
"""Tool calls that are remembered while they hold keys back; the oldest is forgotten, and its hold runs out."""
_PTS_MAJOR = 136
_ENDS = ("PostToolUse", "PostToolUseFailure")


def terminal_device(pid: int) -> str | None:
    """Return the path of a process's controlling pseudo-terminal; psutil knows only those that existed at its first call."""
    try:
        if not LINUX:
            return _device_by_number(pid)
        with open(f"/proc/{pid}/stat", "rb") as file:
            number = int(file.read(4096).rpartition(b")")[2].split()[4])
    except (OSError, IndexError, ValueError):
        return None
    return f"/dev/pts/{os.minor(number)}" if os.major(number) == _PTS_MAJOR else None


def _device_by_number(pid: int) -> str | None:
    import psutil

    psutil._psposix.get_terminal_map.cache_clear()  # type: ignore[attr-defined]  # no public way to renew it
    try:
        return psutil.Process(pid).terminal()
    except psutil.Error:
        return None


class PromptWatch:
    """Passes hook events to the guard.

    Args:
        find_tty: Returns the terminal device of an event's agent, and True if it is one of this node's; None without one.
    """

    def __init__(self, guard: KeyGuard, find_tty: Callable[[HookEvent], tuple[str, bool] | None]) -> None:
        self._guard, self._find_tty = guard, find_tty
        self._calls: dict[tuple[str, str], int] = {}

    def observe(self, event: HookEvent) -> None:
        """Take an event when it arrives."""
        asks = event.name == PERMISSION_REQUEST or (event.name == "Notification" and event.reason == "elicitation_dialog")
        if not (asks or event.name in (PRE_TOOL_USE, *_ENDS)) or event.interactive is False or (found := self._find_tty(event)) is None:
            return
        (tty, own), now_ms = found, steady_ms()
        self._calls = {call: at_ms for call, at_ms in list(self._calls.items())[-CALLS_MAX:] if now_ms - at_ms < HOLD_MS and call != (tty, event.call_id)}
        if event.name in _ENDS:
            if all(other != tty for other, _ in self._calls):
                self._guard.no_prompt(tty)
        elif asks or tool_call(event.call_id, event.tool, dict(event.tool_input)).question:
            self._guard.prompt_appears(tty, own=own)
        elif (event.decision or {}).get("verdict") != "deny":
            self._calls[tty, event.call_id] = now_ms
            self._guard.prompt_may_appear(tty)

    def unanswered(self, event: HookEvent) -> None:
        """Take an event whose hook has ended without a verdict: Codex and sub-agents show their dialog only then."""
        if event.name == PERMISSION_REQUEST and (event.agent == CODEX or event.subagent):
            self.observe(event)

"""Hook configuration for the agents: the events at which they start the hook, and its command line."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from node.base.agents.say_label import WAKE_PREFIX, WAKE_SUMMARY
from node.base.home.paths import Home
from node.hooks.protocol import (
    CLAUDE,
    CODEX,
    EVENTS,
    IDLE,
    PERMISSION_REQUEST,
    SESSION_END,
    SESSION_START,
    STOP,
    USER_PROMPT,
)
from node.hooks.replies import WAKE_EXIT_CODE

SCRIPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "start.py")
TIMEOUT_S = 30
"""Seconds after which an agent ends a hook and runs the call unchecked; the hook gives up long before."""
_WAKING = {"asyncRewake": True, "rewakeMessage": WAKE_PREFIX, "rewakeSummary": WAKE_SUMMARY}
_WEEK_S = 7 * 86_400
_TIMEOUTS_S = {
    (CLAUDE, PERMISSION_REQUEST): _WEEK_S,
    (CLAUDE, IDLE): _WEEK_S,
    (CODEX, PERMISSION_REQUEST): 600 + TIMEOUT_S,
    # Codex warns about a longer time for these two.
    (CODEX, SESSION_END): 3,
    (CODEX, "Interrupt"): 3,
}


def hook_argv(home: Home, agent: str, event: str) -> list[str]:
    """Build the arguments that start the hook; they depend on no environment variable and no current directory."""
    return [sys.executable, "-I", "-S", SCRIPT, event, "--agent", agent, "--home", home.data_dir]


def hooks_config(home: Home, agent: str) -> dict[str, Any]:
    """Build the content of an agent's ``hooks.json``.

    It does not depend on the settings, because Codex stops trusting a hook that has changed.
    """
    return hooks_of(agent, partial(hook_argv, home, agent), SCRIPT)


def hooks_of(agent: str, argv_of: Callable[[str], list[str]], script: str) -> dict[str, Any]:
    """Build a ``hooks.json`` from the arguments that start a script for each event."""
    hooks = {event: [_handler(argv_of(event), script, agent, event)] for event in EVENTS[agent]}
    waiter = hooks.pop(IDLE, [])
    # A wake-up uses the waiter up, and no Stop follows a turn that the gate or the user ends.
    for event in (SESSION_START, USER_PROMPT, STOP):
        hooks[event] += waiter
    return {"hooks": {event: [{"hooks": handlers}] for event, handlers in hooks.items()}}


def _handler(argv: list[str], script: str, agent: str, event: str) -> dict[str, Any]:
    # Python exits with 2 if the script is gone, and to an agent that means "block": uninstalling would break every
    # prompt.
    otherwise = (
        f"{{ [ $? = {WAKE_EXIT_CODE} ] && [ -r {shlex.quote(script)} ] && exit {WAKE_EXIT_CODE}; exit 0; }}"
        if event == IDLE or (agent, event) == (CLAUDE, SESSION_END)  # See node.hooks.stop_reason.
        else "exit 0"
    )
    command = f"{shlex.join(argv)} || {otherwise}"
    handler = {"type": "command", "command": command, "timeout": _TIMEOUTS_S.get((agent, event), TIMEOUT_S)}
    return {**handler, **_WAKING} if event == IDLE else handler

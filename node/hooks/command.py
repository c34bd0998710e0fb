"""The command lines by which agents start the hook and ``hivemesh``.

The fallback of a hook exits with 0: Python exits with 2 if its script is gone, which agents read as "block".
"""

from __future__ import annotations

import json
import os
import shlex
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from node.base.agents.parts.plugin import Starts
from node.base.agents.registry import hook_of, plugin_of
from node.base.home.paths import Home
from node.base.system.program import installed_command

SCRIPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "start.py")
# These texts are part of every plugin: after a change, people must trust the hooks again in Codex. They have no
# backslash and no quotation mark, which shells would echo differently.
HOOK_FAILED = "HiveMesh could not check this call: its hook failed. Tell your user to run: hivemesh doctor"
HOOK_GONE = (
    "HiveMesh or its Python is gone from this machine, so its rules, limits and undo are off. "
    "To fix: install HiveMesh again, then run: hivemesh init"
)
_OPEN_SCRIPT = "import sys; open(sys.argv[1])"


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
    python = argv_of("")[0]
    return plugin_of(agent).hooks(hook_starts(agent, argv_of, script, probe_argv(python, script)))


def probe_argv(python: str, script: str) -> list[str]:
    """Build a command that fails if the script is gone, or its Python: also one whose library is gone."""
    return [python, "-I", "-S", "-c", _OPEN_SCRIPT, script]


def hook_starts(agent: str, argv_of: Callable[[str], list[str]], script: str, probe: list[str]) -> Starts:
    """Say how an agent starts the hook, and what the shell replies if that fails."""
    hook = hook_of(agent)
    denial = hook.reply("PreToolUse", "deny", HOOK_FAILED)
    # Not every agent shows a hook's message, and none does without a terminal. So the model is told too.
    for_model = hook.reply("SessionStart", "teach", "Tell your user: the rules, limits and undo of HiveMesh are off.")
    warning = {"systemMessage": HOOK_GONE, **(for_model or {})}
    return Starts(argv_of, script, probe, json.dumps(denial), json.dumps(warning))


def own_command(home: Home) -> str:
    """Return the shell words that start this installation's command for a home."""
    return shlex.join([*installed_command(), *(("--home", home.data_dir) if home.one_folder else ())])

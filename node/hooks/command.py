"""The command lines by which agents start the hook and ``hivemesh``."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from node.base.agents.parts.plugin import Starts
from node.base.agents.registry import plugin_of
from node.base.home.paths import Home
from node.base.system.program import installed_command

SCRIPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "start.py")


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
    return plugin_of(agent).hooks(Starts(argv_of, script))


def own_command(home: Home) -> str:
    """Return the shell words that start this installation's command for a home."""
    return shlex.join([*installed_command(), *(("--home", home.data_dir) if home.one_folder else ())])

"""Finds out whether the installed hooks still reach this installation and this home, and mends those that reach
nothing.

An agent goes on without a word when its hook fails. Hooks that work are never rewritten: Codex would stop trusting
them, and two installations would take them from each other. What a person has deleted, edited or switched off is only
reported.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from mesh.base.errors import MeshError
from node.base.agents.parts.plugin import Problem, read_file
from node.hooks.command import SCRIPT
from node.hooks.last_event import last_heard
from node.hooks.plugins.install import Plugin
from node.hooks.plugins.machines import inodes_of
from node.hooks.plugins.verify import UPGRADE

UPGRADE_S = 60.0
"""Seconds that another installation gets to rewrite a plugin."""
_UNKNOWN = "it is unknown whether"


class Target(NamedTuple):
    """The paths that a hook's command names."""

    python: str
    script: str
    home: str

    def runs(self) -> bool:
        """Tell whether the interpreter and the script exist."""
        return os.access(self.python, os.X_OK) and os.path.isfile(self.script)


def _hooks_file(plugin: Plugin) -> Path:
    return plugin.installed_path(plugin.part.hooks_file)


def _target(plugin: Plugin) -> Target | None:
    """Read what the hook for tool calls starts; None if it is missing, or is not as ``init`` writes it."""
    command = plugin.part.installed_command(read_file(_hooks_file(plugin)) or b"")
    try:
        words = shlex.split(command) if "\0" not in command else []
    except ValueError:
        return None
    match words:
        case [python, "-I", "-S", script, _, "--agent", _, "--home", home, "||", "exit", "0"]:
            return Target(python, script, home)
        case ["/bin/sh", script, "hook", _, _, "||", "exit", "0"] if os.path.isfile(script):
            if machine := plugin.own_machine():
                return Target(*machine.target)
    return None


def _same(one: str, other: str) -> bool:
    return os.path.realpath(one) == os.path.realpath(other)


def _is_enabled(plugin: Plugin) -> bool:
    edits = plugin.part.registration
    return edits is None or edits.has_plugin(read_file(plugin.settings_file) or b"", str(plugin.root))


def mend(plugin: Plugin, now_ms: int) -> bool:
    """Rewrite a plugin of this home whose hooks reach nothing; returns whether it did.

    Raises:
        MeshError: A file cannot be read or written.
    """
    # Without a receipt the plugin may be that of a deleted home, and nobody has asked for hooks that report to this
    # one.
    if not plugin.receipt.since_ms or plugin.other_home() or (target := _target(plugin)) is None:
        return False
    if target.runs() and _same(target.home, plugin.home.data_dir):
        plugin.renew_outdated()
        machine = plugin.own_machine()
        if _same(target.script, SCRIPT) and (machine is None or machine.inodes != inodes_of(plugin.folder)):
            plugin.register()
        return False
    if not _is_enabled(plugin):
        return False
    if Target(sys.executable, SCRIPT, "").runs():
        plugin.install(now_ms)
        return True
    _upgrade_by_successor(plugin)
    return _target(plugin) != target


def _upgrade_by_successor(plugin: Plugin) -> None:
    """Have the installation that took this one's place write its hooks; with another Python its files lie elsewhere."""
    home = ["--home", plugin.home.data_dir] if plugin.home.one_folder else []
    command = [
        os.path.join(os.path.dirname(sys.executable), "hivemesh"),
        *home,
        "init",
        "--upgrade",
        "--agent",
        plugin.agent,
    ]
    with suppress(OSError, subprocess.TimeoutExpired):
        subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=UPGRADE_S, check=False)


def check_reach(plugin: Plugin) -> Problem | None:
    """Check from the files alone that a plugin which was installed is in force."""
    title, give_up = plugin.title, f"; if that is meant: hivemesh init --remove --agent {plugin.agent}"
    if (other := plugin.other_home()) and plugin.receipt.since_ms:
        return Problem(
            f"the rules of this home do not hold in {title}: its hooks report to {other}",
            f"remove them in that home, then: hivemesh init{give_up}",
        )
    if not plugin.is_installed():
        return None
    try:
        target = _target(plugin)
        if problem := _why_off(plugin, target):
            return Problem(f"no rule holds in {title}: {problem.found}", problem.mend + give_up)
    except MeshError as error:
        return Problem(f"it is unknown whether {title} runs the hooks: {error.message}", "hivemesh init --check")
    if target and os.path.isfile(SCRIPT) and not _same(target.script, SCRIPT):
        return Problem(
            f"the hooks of {title} run another installation of HiveMesh, that of {target.python}",
            f"to use this one: {UPGRADE}",
        )
    return None


def _why_off(plugin: Plugin, target: Target | None) -> Problem | None:
    if target is None and os.path.exists(plugin.dispatch_file) and plugin.own_machine() is None:
        return Problem(f"this machine's file in {plugin.root} was deleted or changed", UPGRADE)
    if target is None:
        return Problem(f"{_hooks_file(plugin)} was deleted or changed", UPGRADE)
    if not _is_enabled(plugin):
        return Problem(f"{plugin.settings_file} does not enable the plugin", UPGRADE)
    if not target.runs():
        return Problem(
            f"its hooks start {target.script if os.access(target.python, os.X_OK) else target.python}, which is gone",
            UPGRADE,
        )
    if not _same(target.home, plugin.home.data_dir):
        return Problem(f"its hooks report to {target.home}, which is no home any more", UPGRADE)
    return plugin.part.why_off(plugin.folder)


def trust_version(plugin: Plugin) -> object:
    """Return a value that changes whenever the agent's trust in the hooks may.

    Raises:
        MeshError: A file cannot be read.
    """
    return read_file(_hooks_file(plugin)), plugin.part.trust_version(plugin.folder)


def ask_trust(plugin: Plugin, environ: Mapping[str, str], program: str) -> Problem | None:
    """Ask the agent whether it runs the hooks, which takes a second."""
    try:
        problem = plugin.part.check_consent(plugin.folder, environ, program)
    except MeshError as error:
        return Problem(f"{_UNKNOWN} {plugin.title} trusts the hooks: {error.message}", plugin.part.trust)
    return problem and Problem(f"rules may not hold in {plugin.title}: {problem.found}", problem.mend)


def unless_heard(plugin: Plugin, problem: Problem) -> Problem | None:
    """Drop the doubt that remains when the agent does not answer, once it has called a hook of the present plugin."""
    with suppress(OSError, KeyError):
        if (
            problem.found.startswith(_UNKNOWN)
            and last_heard(plugin.home)[plugin.agent]["at_ms"] >= _hooks_file(plugin).stat().st_mtime_ns // 1_000_000
        ):
            return None
    return problem

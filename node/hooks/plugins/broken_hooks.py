"""Finds out whether the installed hooks still reach this installation and this home, and mends those that reach
nothing.

An agent goes on without a word when its hook fails. Hooks that work are rewritten only for a new mod: Codex would stop
trusting them, and two installations would take them from each other.
What a person has deleted, edited or switched off is only reported.

Codex's trust covers every file of the plugin. So an upgrade leaves a trusted plugin as it is until the person agrees to
trust it again. The hooks of an older plugin start the installed HiveMesh, so rules hold.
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
from node.base.agents.parts.plugin import Problem, file_stamps, read_file
from node.hooks.command import SCRIPT
from node.hooks.last_event import last_heard
from node.hooks.plugins.install import Plugin
from node.hooks.plugins.machines import inodes_of
from node.hooks.plugins.verify import UPGRADE

UPGRADE_S = 60.0
"""Seconds that another installation gets to rewrite a plugin."""
_UNKNOWN = "it is unknown whether"
REPLACE_TRUSTED = f"{UPGRADE} --replace-trusted"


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


def _hook_words(plugin: Plugin) -> list[str]:
    command = plugin.part.installed_command(read_file(_hooks_file(plugin)) or b"")
    try:
        return shlex.split(command) if "\0" not in command else []
    except ValueError:
        return []


def _starts_dispatch(plugin: Plugin) -> bool:
    return _hook_words(plugin)[:2] == ["/bin/sh", str(plugin.dispatch_file)]


def _target(plugin: Plugin) -> Target | None:
    """Read what the hook for tool calls starts; None if it is missing, or is not as ``init`` writes it."""
    match _hook_words(plugin):
        case [python, "-I", "-S", script, _, "--agent", _, "--home", home, "||", *_]:
            return Target(python, script, home)
        case ["/bin/sh", script, "hook", _, _, "||", *_] if os.path.isfile(script):
            if machine := plugin.own_machine():
                return Target(*machine.target)
    return None


def _same(one: str, other: str) -> bool:
    return os.path.realpath(one) == os.path.realpath(other)


def _is_enabled(plugin: Plugin) -> bool:
    edits = plugin.part.registration
    return edits is None or edits.has_plugin(read_file(plugin.settings_file) or b"", str(plugin.root))


def works_unchanged(plugin: Plugin) -> bool:
    """Tell whether the hooks reach this home without a change of the files that the agent's trust covers."""
    if _starts_dispatch(plugin):
        return True  # This machine's paths are in a file of its own.
    target = _target(plugin)
    return target is not None and target.runs() and _same(target.home, plugin.home.data_dir)


def is_whole(plugin: Plugin) -> bool:
    """Tell whether the plugin is as some version of ``init`` left it, and reaches this installation and home."""
    target = _target(plugin)
    if target is None or not target.runs() or not _is_enabled(plugin) or plugin.changed_file():
        return False
    return _same(target.home, plugin.home.data_dir) and _same(target.script, SCRIPT)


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
        machine = plugin.own_machine()
        if _same(target.script, SCRIPT) and (machine is None or machine.inodes != inodes_of(plugin.folder)):
            plugin.register()
        if not plugin.receipt.digests and is_whole(plugin):
            plugin.store_digests()  # Of an older version's plugin, so that changes are noticed from now on.
        if plugin.part.mod_file and is_whole(plugin):
            mod = plugin.folder / plugin.part.mod_file
            if any(change.path == mod for change in plugin.plan_install()):
                plugin.install(now_ms)
        return False
    if not _is_enabled(plugin):
        return False
    if Target(sys.executable, SCRIPT, "").runs():
        plugin.is_kept = _starts_dispatch(plugin)
        plugin.install(now_ms)
        if not plugin.is_kept:
            plugin.part.reload(plugin.folder)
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
    title, give_up = (
        plugin.title,
        f"; to use it without HiveMesh instead: hivemesh init --remove --agent {plugin.agent}",
    )
    if (other := plugin.other_home()) and plugin.receipt.since_ms:
        return Problem(
            f"the rules of this home do not apply to {title}: its hooks report to {other}",
            f"remove them in that home, then: hivemesh init{give_up}",
        )
    if not plugin.is_installed():
        return None
    try:
        target = _target(plugin)
        if problem := _why_off(plugin, target):
            return Problem(f"no rule applies to {title}: {problem.found}", problem.mend + give_up)
        if changed := plugin.changed_file():
            return Problem(f"rules may not apply to {title}: {changed} was deleted or changed", UPGRADE)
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


def _trusted_files(plugin: Plugin) -> list[str]:
    walks = (os.walk(plugin.folder / name) for name in plugin.part.trusted_folders)
    return [f"{folder}/{name}" for walk in walks for folder, _, names in walk for name in names]


def trust_version(plugin: Plugin, program: str = "") -> object:
    """Return a value that changes whenever the trust of the agent's program in the hooks may.

    Raises:
        MeshError: A file cannot be read.
    """
    return file_stamps([*_trusted_files(plugin), program]), plugin.part.trust_version(plugin.folder)


def ask_trust(plugin: Plugin, environ: Mapping[str, str], program: str) -> Problem | None:
    """Ask the agent whether it runs the hooks, which takes a second."""
    try:
        problem = plugin.part.check_consent(plugin.folder, environ, program)
    except MeshError as error:
        return Problem(f"{_UNKNOWN} {plugin.title} trusts the hooks: {error.message}", plugin.part.trust)
    return problem and Problem(f"rules may not apply to {plugin.title}: {problem.found}", problem.mend)


def check_in_force(plugin: Plugin, environ: Mapping[str, str], program: str) -> Problem | None:
    """Check the files, and then the agent's trust; for a command that has no node to ask."""
    problem = check_reach(plugin)
    if problem or not plugin.part.trust or not plugin.is_installed():
        return problem
    problem = ask_trust(plugin, environ, program)
    return problem and unless_heard(plugin, problem)


def unless_heard(plugin: Plugin, problem: Problem) -> Problem | None:
    """Drop the doubt that remains when the agent does not answer, once it has called a hook of the present plugin."""
    if not problem.found.startswith(_UNKNOWN):
        return problem
    with suppress(OSError, KeyError, ValueError):
        changed_ms = max(os.stat(path).st_mtime_ns for path in _trusted_files(plugin)) // 1_000_000
        if last_heard(plugin.home)[plugin.agent]["at_ms"] >= changed_ms:
            return None
    return problem


def would_lose_trust(plugin: Plugin, environ: Mapping[str, str], program: str) -> bool:
    """Tell whether the agent runs the hooks now, and would skip them after an installation; may start the agent.

    Raises:
        MeshError: The installation cannot be planned.
    """
    if not plugin.part.trusted_folders:
        return False
    loaded = plugin.folder / plugin.part.trusted_folders[0]
    if not any(change.path.is_relative_to(loaded) for change in plugin.plan_install()):
        return False
    try:
        return plugin.part.trusts_any_hook(plugin.folder, environ, program)
    except MeshError:
        return True  # An old plugin does less harm than none.


def check_age(plugin: Plugin) -> Problem | None:
    """Name a plugin that is whole and reaches this installation, but that this version would write differently."""
    try:
        if not plugin.is_installed() or not is_whole(plugin) or not plugin.plan_install():
            return None
    except MeshError:
        return None
    mend = f"{REPLACE_TRUSTED}; then {plugin.part.trust}" if plugin.part.trust else UPGRADE
    return Problem(f"the plugin in {plugin.folder} is of an older HiveMesh; its hooks still apply your rules", mend)

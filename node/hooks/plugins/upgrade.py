"""Decides what an upgrade does with a plugin that works, and that its agent trusts.

Codex's trust covers every file of the plugin, and it skips hooks that have changed. So such a plugin stays as it is
until the person agrees to trust it again. The hooks of an older plugin start the installed HiveMesh, so rules hold.
"""

from __future__ import annotations

from collections.abc import Mapping

from mesh.base.errors import MeshError
from node.base.agents.parts.plugin import Problem
from node.hooks.plugins.broken_hooks import is_whole
from node.hooks.plugins.install import Plugin
from node.hooks.plugins.verify import UPGRADE

REPLACE_TRUSTED = f"{UPGRADE} --replace-trusted"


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

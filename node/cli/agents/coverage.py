"""Names the agents that are installed on this machine, and that no rule binds."""

from __future__ import annotations

import shutil

from mesh.base.errors import MeshError
from node.base.agents.registry import all_agents, all_of
from node.base.config.settings import load_settings
from node.cli.agents.missing_hooks import list_missing
from node.cli.console import Console
from node.hooks.plugins.install import find_plugins
from node.hooks.plugins.logins import named_folders


def print_coverage(console: Console) -> None:
    """Say which agents have working hooks here, if an installed one has none."""
    try:
        settings = load_settings(console.home, console.environ)
    except MeshError:
        return  # Invalid settings are reported as that.
    plugins = find_plugins(console.home, named_folders(settings), console.environ)
    hooked = {plugin.agent: plugin.title for plugin in plugins if plugin.is_installed()}
    unbound = [
        agent
        for agent in all_agents()
        if agent.name not in hooked
        and shutil.which(settings.programs.get(agent.name, agent.program), path=console.environ.get("PATH"))
    ]
    if not unbound:
        return
    console.flush()
    broken = {one.agent for one in list_missing(console, [plugin for plugin in plugins if plugin.is_installed()])}
    # A problem without an agent is one of the rules themselves.
    if None not in broken and (titles := [title for name, title in hooked.items() if name not in broken]):
        console.note(f"guarded here: {all_of(titles)}")
    if titles := [agent.title for agent in unbound if agent.has("plugin")]:
        console.note(f"installed, but not guarded: {all_of(titles)}; to fix: hivemesh init")
    if titles := [agent.title for agent in unbound if not agent.has("plugin")]:
        console.note(f"installed, but HiveMesh cannot guard: {all_of(titles)}")
